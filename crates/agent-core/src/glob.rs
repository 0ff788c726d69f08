//! Patterns in the paths of results: `*`, `?` and `[..]`, within one name.
//!
//! They decide what is not deleted. So a name also matches where shells differ: a leading dot needs no dot in the
//! pattern, a class such as `[[:digit:]]` is any character, and a pattern matches its own text.

/// Whether `name`, one component of a path, matches a component of a pattern.
#[must_use]
pub fn matches(pattern: &str, name: &str) -> bool {
    if pattern == name {
        return true;
    }
    let (mut pattern, mut name) = (pattern, name);
    // What follows the last `*`, and the text that it has not taken yet.
    let mut star = None;
    while let Some(next) = name.chars().next() {
        if let Some(rest) = pattern.strip_prefix('*') {
            (pattern, star) = (rest, Some((rest, name.chars())));
        } else if let Some(rest) = after_one(pattern, next) {
            (pattern, name) = (rest, &name[next.len_utf8()..]);
        } else if let Some((rest, left)) = &mut star {
            left.next();
            (pattern, name) = (*rest, left.as_str());
        } else {
            return false;
        }
    }
    pattern.bytes().all(|byte| byte == b'*')
}

/// The rest of the pattern, if its beginning matches this character.
fn after_one(pattern: &str, wanted: char) -> Option<&str> {
    let mut rest = pattern.chars();
    let is_match = match rest.next()? {
        '?' => true,
        '[' => match after_set(rest.as_str(), wanted) {
            Some((is_match, rest)) => return is_match.then_some(rest),
            None => wanted == '[',
        },
        '\\' => rest.next().unwrap_or('\\') == wanted,
        plain => plain == wanted,
    };
    is_match.then_some(rest.as_str())
}

/// Whether the set that begins after a `[` has this character, and what follows it. `None`: it is not closed.
fn after_set(text: &str, wanted: char) -> Option<(bool, &str)> {
    let negated = text.strip_prefix(['!', '^']);
    let (mut rest, mut is_member, mut has_class) = (negated.unwrap_or(text), false, false);
    loop {
        let mut chars = rest.chars();
        let first = chars.next()?;
        let range = chars.as_str().strip_prefix('-').filter(|after| !after.starts_with(']'));
        if let Some((_, after)) = rest.strip_prefix("[:").and_then(|it| it.split_once(":]")) {
            (has_class, chars) = (true, after.chars());
        } else if let Some(after) = range {
            chars = after.chars();
            is_member |= (first..=chars.next()?).contains(&wanted);
        } else {
            is_member |= first == wanted;
        }
        rest = chars.as_str();
        if let Some(after) = rest.strip_prefix(']') {
            return Some((has_class || is_member != negated.is_some(), after));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn names_match_as_in_a_shell() {
        for (pattern, matching, other) in [
            ("*.csv", "a.b.csv", "a.csv.tmp"),
            ("a*b*c", "abbcbc", "abcb"),
            ("r?", "ré", "r"),
            ("[a-c]1", "b1", "d1"),
            ("[!a-c]", "d", "b"),
            ("[]-]", "-", "a"),
            ("[[:digit:]]x", "7x", "7y"),
            ("a[1]", "a[1]", "a[2]"),
            ("a[*", "a[b", "ab"),
            (r"\**", "*a", "a"),
        ] {
            assert!(matches(pattern, matching) && !matches(pattern, other), "{pattern}");
        }
    }
}
