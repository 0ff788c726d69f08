//! Gives a test only the programs of a minimal Debian and the tools that it declares, and notices if it starts another
//! tool of the list. So a test behaves the same on a developer's machine and on a fresh one.
//!
//! Tasks and the reference cluster set their own `PATH`, and scripts name absolute paths. So with root, the test's
//! directory of tools replaces `/usr/bin` in its mount namespace. Without root, only its `PATH` is replaced.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use headroom_test_support::{SYSTEM_DIRS, Tool, ToolDirectory, find_program};
use nix::{
    errno::Errno,
    mount::{MsFlags, mount},
    sys::inotify::{AddWatchFlags, InitFlags, Inotify},
};
use tempfile::TempDir;

use crate::workspace;

const USR_BIN: &str = "/usr/bin";
/// The machine's system directories move to this directory of `/usr/bin`, which isolated tasks see too.
const MOVED: &str = ".system";
const TEMPORARY_PREFIX: &str = "headroom-test-tools-";
/// Other programs start these by their absolute paths.
const IN_SBIN: [&str; 2] = ["ldconfig", "nologin"];
const NONE: Option<&str> = None;

pub(super) struct ToolCheck {
    directory: ToolDirectory,
    /// Reports each start of a stub, also one by another user or in another namespace.
    stub_events: Inotify,
    _temporary: Option<TempDir>,
}

impl ToolCheck {
    /// Replaces only the `PATH` of the test.
    pub(super) fn on_path(test: &mut Command) -> Result<Self> {
        let temporary = TempDir::with_prefix(TEMPORARY_PREFIX)?;
        let directory = ToolDirectory::create(temporary.path(), &installed_programs())?;
        test.env("PATH", directory.path());
        Self::watch(directory, Some(temporary), test)
    }

    /// Replaces the system directories. This process must have its own mount namespace.
    pub(super) fn in_system_dirs(test: &mut Command) -> Result<Self> {
        let dirs = SYSTEM_DIRS.iter().filter_map(|dir| Path::new(dir).canonicalize().ok());
        let dirs = BTreeSet::from_iter(dirs);
        let after_move = |path: PathBuf| {
            let is_moved = dirs.iter().any(|dir| path.starts_with(dir));
            if is_moved { Path::new(USR_BIN).join(moved(&path)) } else { path }
        };
        let installed = installed_programs().into_iter();
        let installed = Vec::from_iter(installed.map(|(name, file)| (name, after_move(file))));
        if let Ok(programs) = workspace::programs().canonicalize() {
            test.env(workspace::PROGRAMS, after_move(programs));
        }
        move_aside(&dirs).context("cannot hide the machine's programs")?;
        let directory = ToolDirectory::create(Path::new(USR_BIN), &installed)?;
        for name in IN_SBIN {
            let link = Path::new("/usr/sbin").join(name);
            // Some distributions have only one directory for both.
            if !link.exists() {
                symlink(directory.path().join(name), link)?;
            }
        }
        test.env("PATH", SYSTEM_DIRS.join(":"));
        Self::watch(directory, None, test)
    }

    fn watch(
        directory: ToolDirectory,
        temporary: Option<TempDir>,
        test: &mut Command,
    ) -> Result<Self> {
        let stub_events = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK)?;
        stub_events.add_watch(&directory.stubs(), AddWatchFlags::IN_OPEN)?;
        test.env(ToolDirectory::VARIABLE, directory.path());
        Ok(Self { directory, stub_events, _temporary: temporary })
    }

    /// Declares on the test's behalf those of these tools that the machine has.
    pub(super) fn declare(&self, tools: &[Tool]) -> Result<()> {
        for tool in tools {
            self.directory.add(*tool)?;
        }
        Ok(())
    }

    /// Fails if the test has started a stub. The test itself may have passed: perhaps it expected a failure.
    pub(super) fn finish(self) -> Result<()> {
        let mut undeclared = BTreeSet::new();
        loop {
            let events = match self.stub_events.read_events() {
                Err(Errno::EAGAIN) => break,
                events => events?,
            };
            let stubs = events.iter().filter_map(|event| event.name.as_ref()?.to_str());
            undeclared.extend(stubs.filter_map(ToolDirectory::tool_of_stub));
        }
        let names = Vec::from_iter(undeclared.iter().map(|tool| format!("{tool:?}")));
        ensure!(
            names.is_empty(),
            "the test has used a tool that it has not declared; add `needs!({})`",
            names.join(", ")
        );
        Ok(())
    }
}

/// The known programs that this machine has, each with its file.
fn installed_programs() -> Vec<(&'static str, PathBuf)> {
    let with_file = |program| Some((program, find_program(program)?.canonicalize().ok()?));
    ToolDirectory::known_programs().filter_map(with_file).collect()
}

/// Where a path of a system directory is after the move, relative to `/usr/bin`.
fn moved(path: &Path) -> PathBuf {
    Path::new(MOVED).join(path.strip_prefix("/").unwrap_or(path))
}

/// Covers each directory with an empty one, and mounts the original below the new `/usr/bin`.
fn move_aside(dirs: &BTreeSet<PathBuf>) -> Result<()> {
    let mount_empty =
        |dir| mount(Some("tmpfs"), dir, Some("tmpfs"), MsFlags::empty(), Some("mode=755"));
    // After an error, a `TempDir` would delete the machine's programs that are mounted in it.
    let new_usr_bin = TempDir::with_prefix(TEMPORARY_PREFIX)?.keep();
    mount_empty(&new_usr_bin)?;
    for dir in dirs {
        let target = new_usr_bin.join(moved(dir));
        fs::create_dir_all(&target)?;
        mount(Some(dir), &target, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)?;
    }
    for dir in dirs.iter().filter(|dir| *dir != USR_BIN) {
        mount_empty(dir)?;
    }
    mount(Some(&new_usr_bin), USR_BIN, NONE, MsFlags::MS_MOVE, NONE)?;
    Ok(fs::remove_dir(&new_usr_bin)?)
}
