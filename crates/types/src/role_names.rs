//! Which names a role can have.

/// The bound on names between slashes.
pub const MAX_DEPTH: usize = 8;

/// Whether `name` may name a role (Mesos' rules, docs/roles.md there: names between slashes, none
/// empty, `.` or `..`, none with a leading `-` or white space; `*` stands alone), is at most 255
/// bytes and at most [`MAX_DEPTH`] deep.
#[must_use]
pub fn is_role_name(name: &str) -> bool {
    let is_part = |part: &str| {
        !part.is_empty()
            && part != "."
            && part != ".."
            && !part.starts_with('-')
            && !part.contains(|c: char| c.is_whitespace() || c.is_control() || c == '\\')
    };
    let nested = name.contains('/');
    name.len() <= 255
        && name.split('/').count() <= MAX_DEPTH
        && name.split('/').all(|part| is_part(part) && !(nested && part == "*"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_told_from_others() {
        for good in ["*", "web", "a/b/c", "a-b/c.d"] {
            assert!(is_role_name(good), "{good}");
        }
        for bad in ["", "/a", "a/", "a//b", ".", "a/..", "-a", "a/-b", "a b", "*/a", "a/*"] {
            assert!(!is_role_name(bad), "{bad}");
        }
        assert!(!is_role_name(&["a"; MAX_DEPTH + 1].join("/")));
    }
}
