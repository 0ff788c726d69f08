//! Tells the owner of a failed task when isolation is the likely cause.

use crate::containers::Isolation;
use std::path::Path;

/// The kernel's errors for what is hidden, as C, Python, Go and Java print them, in lower case.
const MISSING: [&str; 5] =
    ["no such file", "not found", "nonexistent", "permission denied", "can't cd"];
const UNREACHABLE: [&str; 3] = ["refused", "timed out", "not permitted"];
const LOOPBACK: [&str; 3] = ["127.0.0.1", "localhost", "::1"];

/// A sentence about `errors`, the last output of the task, if they fit its isolation.
pub(in crate::supervisor) fn hint(errors: &str, isolation: &Isolation) -> Option<String> {
    let cause = errors.lines().rev().find_map(|line| cause(line, isolation))?;
    Some(format!("this node isolates lent tasks from other machines: {cause}"))
}

fn cause(line: &str, isolation: &Isolation) -> Option<String> {
    let lower = line.to_lowercase();
    let has = |words: &[&str]| words.iter().any(|word| lower.contains(word));
    if has(&["read-only file system"]) {
        let shared = isolation.shared().map(|path| format!(", {}", path.display()));
        return Some(format!(
            "they can write only to $HOME, /tmp, /var/tmp, /dev/shm{}; its operator can add to \
             writable_paths",
            shared.collect::<String>()
        ));
    }
    if has(&UNREACHABLE) && has(&LOOPBACK) {
        return Some("they cannot reach its local services".to_owned());
    }
    let words = line.split(|c: char| c.is_whitespace() || "'\"`‘’:(),".contains(c));
    let mut paths = words.filter(|_| has(&MISSING)).map(Path::new);
    paths.find_map(|path| {
        let hidden = isolation.hidden_paths.iter().find(|hidden| path.starts_with(hidden))?;
        let is_shared = isolation.shared().any(|shared| path.starts_with(shared));
        (!is_shared).then(|| {
            format!("{} is hidden from them; send files with --dir or --uri", hidden.display())
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_that_fit_get_a_hint() {
        let (hidden_paths, writable_paths) = (vec!["/home".into()], vec!["/home/shared".into()]);
        let isolation = Isolation { hidden_paths, writable_paths, granted_dir: None };
        let hint = |errors| hint(errors, &isolation).unwrap_or_default();
        assert!(
            hint("touch: cannot touch '/srv/x': Read-only file system").contains("/home/shared")
        );
        assert!(
            hint("[Errno 2] No such file or directory: '/home/a/b'\n").contains("/home is hidden")
        );
        assert!(hint("connect to 127.0.0.1:6379: Connection timed out").contains("local services"));
        for other in [
            "cat: /homework: No such file or directory",
            "cat: /home/shared/x: No such file or directory",
            "wrote /home/a",
            "",
        ] {
            assert_eq!(hint(other), "", "{other}");
        }
    }
}
