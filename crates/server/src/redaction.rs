//! Removes secrets from messages that others than a task's owner read.

/// The text without the credentials, queries and fragments of its URLs.
#[must_use]
pub fn redact_urls(mut text: &str) -> String {
    let mut redacted = String::new();
    while let Some((before, rest)) = text.split_once("://") {
        let is_quoted = before.trim_end_matches(char::is_alphanumeric).ends_with('"');
        let is_end = |(at, letter): &(usize, char)| match is_quoted {
            true => *letter == '"' && !rest[..*at].ends_with('\\'),
            false => letter.is_whitespace(),
        };
        let (url, after) =
            rest.split_at(rest.char_indices().find(is_end).map_or(rest.len(), |(at, _)| at));
        let url = url.split(['?', '#']).next().unwrap_or_default();
        let (authority, path) = url.split_at(url.find('/').unwrap_or(url.len()));
        redacted.extend([before, "://", authority.rsplit('@').next().unwrap_or_default(), path]);
        text = after;
    }
    redacted + text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scheme_host_and_path_stay() {
        for (text, redacted) in [
            (r#"cannot fetch "http://h/x?a b\"c": 404"#, r#"cannot fetch "http://h/x": 404"#),
            ("ftp://ann:p@ss@h:1/a@b#key to https://h?key", "ftp://h:1/a@b to https://h"),
            ("is it cut? \"http://h/é?ke", "is it cut? \"http://h/é"),
        ] {
            assert_eq!(redact_urls(text), redacted);
        }
    }
}
