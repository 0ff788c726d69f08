//! Splits a command that is written as one text. No shell reads it.

/// Compose reads a command up to the first of these. A shell would do something with the rest.
const ENDS: [char; 5] = [';', '&', '|', '<', '>'];

/// The words, and the rest that is no part of them; `None` if a quote stays open.
pub(super) fn split(text: &str) -> Option<(Vec<String>, &str)> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    let (mut quote, mut escaped) = (None, false);
    for (at, c) in text.char_indices() {
        let in_quotes = quote.is_some();
        match c {
            _ if escaped => {
                let c = match c {
                    'n' => '\n',
                    't' => '\t',
                    _ => c,
                };
                word.get_or_insert_default().push(c);
                escaped = false;
            }
            '\\' if quote != Some('\'') => escaped = true,
            _ if quote == Some(c) => quote = None,
            '"' | '\'' if !in_quotes => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            ' ' | '\t' | '\r' | '\n' if !in_quotes => words.extend(word.take()),
            _ if !in_quotes && ENDS.contains(&c) => {
                // `2>` names an output; it is no word.
                let is_output =
                    |word: &String| c == '>' && word.chars().all(|c| c.is_ascii_digit());
                words.extend(word.take().filter(|word| !is_output(word)));
                return Some((words, text[at..].trim_end()));
            }
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    (quote.is_none() && !escaped).then_some((words, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words() {
        for (text, expected) in [
            ("sh -c \"a && b\"", &["sh", "-c", "a && b"][..]),
            ("a 'b\\n' c\\ d \"\" e=\"f g\"", &["a", "b\\n", "c d", "", "e=f g"]),
            ("run \"a\";", &["run", "a"]),
            ("run 2>log", &["run"]),
            (" \n", &[]),
        ] {
            assert_eq!(split(text).expect("words").0, expected, "{text}");
        }
        assert_eq!(split("run && rest "), Some((vec!["run".to_owned()], "&& rest")));
        assert_eq!(split("a 'b"), None);
    }
}
