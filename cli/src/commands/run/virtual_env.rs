//! Python's virtual environments. A node has neither this machine's PATH nor its packages, unless they are uploaded.

use std::env;
use std::path::{Path, PathBuf};

use super::args::TaskArgs;
use crate::inputs::upload::Upload;

/// The exit code for a program that does not exist.
const NOT_FOUND: u8 = 127;

/// The environment that a command's program is in on this machine: by its relative path, or as the active one.
fn of_program(program: &str) -> Option<PathBuf> {
    let path = match program.contains('/') {
        true => Some(PathBuf::from(program)).filter(|path| path.is_relative())?,
        false => Path::new(&env::var_os("VIRTUAL_ENV")?).join("bin").join(program),
    };
    let root = path.parent()?.parent()?.canonicalize().ok()?;
    (path.is_file() && root.join("pyvenv.cfg").is_file()).then_some(root)
}

/// The words that start a program in the sandbox, if its environment is one of the uploads.
pub(super) fn uploaded_program(program: &str, uploads: &[Upload]) -> Option<Vec<String>> {
    let root = of_program(program)?;
    let bin = uploads.iter().find_map(|upload| upload.path_in_sandbox(&root))?.join("bin");
    let name = Path::new(program).file_name()?;
    // The first line of a script such as `pytest` names the interpreter by its path on this machine.
    let is_script = std::fs::read_to_string(root.join("bin").join(name)).is_ok_and(|text| {
        text.starts_with("#!") && text.lines().take(2).any(|line| line.contains("/bin/python"))
    });
    let words = is_script.then(|| bin.join("python")).into_iter().chain([bin.join(name)]);
    Some(words.map(|path| path.display().to_string()).collect())
}

/// What to do if the task may lack the environment that its program has here.
pub(super) fn hint(args: &TaskArgs, uploads: &[Upload], exit_code: u8) -> Option<String> {
    if args.here || args.is_in_image() || args.requirements.is_some() {
        return None;
    }
    let program = args.command.first()?;
    let root = of_program(program)?;
    if uploaded_program(program, uploads).is_some() {
        let python =
            root.join("bin/python").canonicalize().ok().filter(|_| exit_code == NOT_FOUND)?;
        return Some(format!(
            "the virtual environment needs {} on the node; create it with a Python that the nodes have",
            python.display()
        ));
    }
    let shown = env::current_dir()
        .ok()
        .and_then(|here| root.strip_prefix(here).ok())
        .unwrap_or(&root)
        .display();
    Some(format!(
        "{program} is from a virtual environment, which is not sent along; add --upload {shown}, or --requirements FILE"
    ))
}
