//! Files of this directory that a failed task named in its arguments and did not have.

use std::path::{Component, Path};

use super::args::TaskArgs;
use crate::inputs::upload::Upload;

/// Maximum number of files in a hint.
const MAX_NAMED: usize = 3;

/// How to send the files along, if there are any.
pub(super) fn hint(args: &TaskArgs, uploads: &[Upload]) -> Option<String> {
    if !args.folders.is_empty() {
        return None;
    }
    let words = args.command.iter().skip(usize::from(!args.is_in_image()));
    let missing = words.filter(|word| is_here(word) && uploads.iter().all(|it| !it.is_at(word)));
    let mut flags: Vec<_> = missing.map(|word| flag(word)).collect();
    flags.dedup();
    let flags = flags.get(..MAX_NAMED.min(flags.len()))?.join(" ");
    (!flags.is_empty()).then(|| format!("it had no files of this directory; send them: {flags}"))
}

/// Whether an argument is the relative path of a file, which a task can only have if it is sent.
fn is_here(word: &str) -> bool {
    let path = Path::new(word);
    let is_below = |step| matches!(step, Component::Normal(_) | Component::CurDir);
    !word.starts_with('-') && path.components().all(is_below) && path.is_file()
}

/// The file keeps its path, so that the same argument finds it.
fn flag(word: &str) -> String {
    let name = word.trim_start_matches("./");
    if name.contains('/') { format!("--upload {name}:{name}") } else { format!("--upload {name}") }
}

#[cfg(test)]
mod tests {
    use super::super::{args::tests::parse, plan::Plan};
    use super::*;

    #[test]
    fn files_that_were_not_sent_are_named() {
        let dir = tempfile::tempdir_in(".").expect("a directory");
        let here = Path::new(dir.path().file_name().expect("a name")).display().to_string();
        std::fs::write(dir.path().join("train.py"), "").expect("a file");
        let file = format!("{here}/train.py");
        let hinted = |line: &[&str]| {
            let args = parse(line).expect("a line");
            let plan = Plan::of(&args).expect("a plan");
            hint(&args.task, &plan.uploads)
        };
        let said = hinted(&["--", "python3", &file, "--epochs", "3"]).expect("a hint");
        assert!(said.ends_with(&format!("--upload {file}:{file}")), "{said}");
        let sent = format!("--upload={file}:{file}");
        assert_eq!(hinted(&[&sent, "--", "python3", &file]), None);
        assert_eq!(hinted(&["--", "python3", "no-such.py", &here, "/etc/hostname"]), None);
    }
}
