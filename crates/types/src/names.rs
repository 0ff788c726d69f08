//! The rule for names that become directories: those of tasks, executors, frameworks and containers.

/// The most that a file system takes.
pub const MAX_NAME_BYTES: usize = 255;

/// Why `name` breaks Mesos' rule for ids, if it does.
#[must_use]
pub fn name_error(name: &str) -> Option<&'static str> {
    match name {
        "" => Some("is empty"),
        "." | ".." => Some("is \".\" or \"..\""),
        _ if name.len() > MAX_NAME_BYTES => Some("is longer than 255 bytes"),
        _ if name.contains(char::is_control) => Some("has a control character"),
        _ if name.contains(['/', '\\']) => Some("has a slash or a backslash"),
        _ => None,
    }
}

/// `text` as it has to be typed into a shell.
#[must_use]
pub fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_./:=,+@%{}".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}
