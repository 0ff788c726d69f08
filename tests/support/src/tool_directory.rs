//! The directory that is a test's whole `PATH`, and the declarations that add tools to it.
//!
//! | path | content |
//! |---|---|
//! | `NAME` | a base program, a program of a declared tool, or a link to a stub |
//! | `.stubs/NAME` | a script that fails, for each program of a listed tool; the test runner sees who opens it |
//! | `.installed/NAME` | a link to the machine's program, if it has one |

use std::{
    env,
    ffi::OsStr,
    fs, io,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
};

use crate::{
    copy_program, report_skip,
    tools::{BASE_PROGRAMS, Tool},
};

const STUBS: &str = ".stubs";
const INSTALLED: &str = ".installed";
const STUB: &str = "#!/bin/sh\necho \"$0: the test has not declared this tool\" >&2\nexit 127\n";

/// Declares the tools that the current test uses, such as `needs!(Curl, Python)`. If the machine lacks one, this
/// reports a skip and returns from the calling function.
#[macro_export]
macro_rules! needs {
    ($($tool:ident),+) => {
        if !$crate::declare_tools(&[$($crate::Tool::$tool),+]) {
            return Default::default();
        }
    };
}

/// Whether the machine has all these tools. If not, this reports a skip.
#[must_use]
pub fn declare_tools(tools: &[Tool]) -> bool {
    let directory = env::var_os(ToolDirectory::VARIABLE).map(|path| ToolDirectory(path.into()));
    let is_available = |tool: Tool| match &directory {
        Some(directory) => directory.add(tool).expect("the directory of tools is writable"),
        // A plain `cargo test` hides nothing.
        None => tool.is_installed(),
    };
    let missing = tools.iter().filter(|tool| !is_available(**tool));
    let missing = Vec::from_iter(missing.map(Tool::to_string));
    if !missing.is_empty() {
        report_skip(&format!("needs {}; see `cargo xtask install-tools`", missing.join(", ")));
    }
    missing.is_empty()
}

#[derive(Debug)]
pub struct ToolDirectory(PathBuf);

impl ToolDirectory {
    /// The test runner passes the directory to the test in this variable.
    pub const VARIABLE: &str = "HEADROOM_TEST_TOOLS";

    /// All programs that a test can use, as the list of tools names them.
    pub fn known_programs() -> impl Iterator<Item = &'static str> {
        BASE_PROGRAMS.split(' ').chain(Tool::ALL.iter().flat_map(|tool| all_programs(*tool)))
    }

    /// Fills an empty directory. `installed` has the files of those known programs that the machine has.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn create(path: &Path, installed: &[(&str, PathBuf)]) -> io::Result<Self> {
        fs::create_dir(path.join(INSTALLED))?;
        for (program, file) in installed {
            let is_base = BASE_PROGRAMS.split(' ').any(|base| base == *program);
            let dir = if is_base { path.to_owned() } else { path.join(INSTALLED) };
            symlink(file, dir.join(name(program)))?;
        }
        fs::create_dir(path.join(STUBS))?;
        for program in Tool::ALL.iter().flat_map(|tool| tool.definition().programs) {
            let stub = Path::new(STUBS).join(name(program));
            fs::write(path.join(&stub), STUB)?;
            fs::set_permissions(path.join(&stub), fs::Permissions::from_mode(0o755))?;
            symlink(stub, path.join(name(program)))?;
        }
        Ok(Self(path.to_owned()))
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The directory of the stubs.
    #[must_use]
    pub fn stubs(&self) -> PathBuf {
        self.0.join(STUBS)
    }

    /// The tool whose program a stub replaces.
    #[must_use]
    pub fn tool_of_stub(stub: &str) -> Option<Tool> {
        let has_stub = |tool: &Tool| tool.definition().programs.iter().any(|it| name(it) == stub);
        Tool::ALL.iter().copied().find(has_stub)
    }

    /// Replaces a tool's stubs by its programs. Returns false if the machine lacks the tool.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn add(&self, tool: Tool) -> io::Result<bool> {
        let find = |program: &str| self.0.join(INSTALLED).join(name(program)).canonicalize().ok();
        if !tool.is_installed_with(find) {
            return Ok(false);
        }
        for program in all_programs(tool) {
            if let Some(file) = find(program) {
                self.add_program(name(program), file)?;
            }
        }
        Ok(true)
    }

    fn add_program(&self, name: &str, mut file: PathBuf) -> io::Result<()> {
        let link = self.remove_stub(name.as_ref())?;
        // The test runner has moved a system directory below this one. Python and GCC look for their libraries
        // relative to their own file, so a link into that directory would not work.
        if let Some(file_name) = file.strip_prefix(&self.0).ok().and_then(Path::file_name) {
            let copy = self.remove_stub(file_name)?;
            if !copy.exists() {
                copy_program(&file, &copy);
            }
            file = copy;
        }
        if link.exists() { Ok(()) } else { symlink(file, link) }
    }

    /// Returns the program's path in this directory.
    fn remove_stub(&self, name: &OsStr) -> io::Result<PathBuf> {
        let path = self.0.join(name);
        if path.read_link().is_ok_and(|target| target.starts_with(STUBS)) {
            fs::remove_file(&path)?;
        }
        Ok(path)
    }
}

fn all_programs(tool: Tool) -> impl Iterator<Item = &'static str> {
    let definition = tool.definition();
    definition.programs.iter().chain(definition.optional_programs).copied()
}

/// The last component of a program's path.
fn name(program: &str) -> &str {
    program.rsplit_once('/').map_or(program, |(_, name)| name)
}
