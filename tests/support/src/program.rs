//! Files that a test executes.
//!
//! If one thread forks while another has a file open for writing, the child holds it open
//! until its own exec, and executing the file fails with ETXTBSY. So only a separate process writes these files.

use std::{
    fs,
    io::Write as _,
    os::unix::fs::MetadataExt as _,
    path::Path,
    process::{Command, Stdio},
};

/// Copies a program, so that everybody may execute the copy.
pub fn copy_program(from: impl AsRef<Path>, to: impl AsRef<Path>) {
    install(from.as_ref(), to.as_ref(), "");
}

/// The same for a large program whose copy nobody changes: a hard link, where that is possible.
pub fn link_program(from: impl AsRef<Path>, to: impl AsRef<Path>) {
    let is_open =
        from.as_ref().symlink_metadata().is_ok_and(|it| it.is_file() && it.mode() & 0o005 == 0o005);
    if !is_open || fs::hard_link(&from, &to).is_err() {
        copy_program(from, to);
    }
}

/// Writes a script that everybody may execute.
pub fn write_script(path: impl AsRef<Path>, text: &str) {
    install(Path::new("/dev/stdin"), path.as_ref(), text);
}

fn install(from: &Path, to: &Path, input: &str) {
    let mut command = Command::new("sh");
    command.args(["-c", r#"rm -f "$1"; cat "$0" > "$1" && chmod 755 "$1""#]).args([from, to]);
    let mut child = command.stdin(Stdio::piped()).spawn().expect("sh starts");
    child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("sh reads");
    assert!(child.wait().expect("sh ends").success(), "cannot write {}", to.display());
}
