//! Files with variables: `.env`, and those that `env_file` names.

use super::{
    error::Problem,
    variables::{Replacer, Variables},
};
use std::collections::BTreeSet;

/// What a value may come from: variables that stand outside of the file.
pub(super) type Outside<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Adds the variables of a file to those of earlier files, which its values may use. `blank` gets
/// the names that have no value. An error names its line.
pub(super) fn parse(
    text: &str,
    outside: Outside<'_>,
    known: &mut Variables,
    blank: &mut BTreeSet<String>,
) -> Result<(), (usize, Problem)> {
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    // With classic Mac line ends, a comment in the first line would hide all variables.
    let text = if text.contains('\n') { text } else { text.replace('\r', "\n") };
    let mut rest = text.as_str();
    let (mut line, mut counted) = (1, text.len());
    loop {
        rest = rest.trim_start();
        let start = text.len() - counted;
        line += text[start..text.len() - rest.len()].matches('\n').count();
        counted = rest.len();
        if rest.is_empty() {
            return Ok(());
        }
        let error = |error| (line, error);
        let end = rest.find('\n').unwrap_or(rest.len());
        if rest.starts_with('#') {
            rest = &rest[end..];
            continue;
        }
        let (name, after) = name(rest, end).map_err(error)?;
        let Some(after) = after else {
            // Without a value, it is taken over from outside.
            known.extend(outside(name).map(|value| (name.to_owned(), value)));
            rest = &rest[end..];
            continue;
        };
        let (value, after) = value(after, known, outside, blank).map_err(error)?;
        known.insert(name.to_owned(), value);
        rest = after;
    }
}

/// As [`parse`], for `format: raw`: all that follows `=` is the value.
pub(super) fn parse_raw(text: &str, outside: Outside<'_>, known: &mut Variables) {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim_start);
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.split_once('=') {
            Some((name, value)) => known.extend([(name.to_owned(), value.to_owned())]),
            None => known.extend(outside(line).map(|value| (line.to_owned(), value))),
        }
    }
}

/// The name at the start, and what follows `=`. `end` is the end of the line.
fn name(text: &str, end: usize) -> Result<(&str, Option<&str>), Problem> {
    let line = &text[..end];
    let (name, after) = match line.find(['=', ':']) {
        Some(at) => (&line[..at], Some(&text[at + 1..])),
        None => (line, None),
    };
    let name = name.trim();
    let name = name.strip_prefix("export ").unwrap_or(name).trim_start();
    let is_name = |c: char| c.is_alphanumeric() || "_.-[]".contains(c);
    if name.is_empty() || !name.chars().all(is_name) {
        return Err(Problem::NoVariable);
    }
    Ok((name, after))
}

/// The value at the start, and the text behind it.
fn value<'a>(
    text: &'a str,
    known: &Variables,
    outside: Outside<'_>,
    blank: &mut BTreeSet<String>,
) -> Result<(String, &'a str), Problem> {
    let value_of = |name: &str| outside(name).or_else(|| known.get(name).cloned());
    let mut replacer = Replacer { value_of: &value_of, blank };
    let text = text.trim_start_matches([' ', '\t']);
    let Some(quote) = text.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
        let (line, after) = text.split_once('\n').unwrap_or((text, ""));
        let value = line.split(" #").next().unwrap_or_default().trim_end();
        return Ok((replacer.text(value)?, after));
    };
    let inner = &text[1..];
    let (mut value, mut escaped) = (String::new(), false);
    for (at, c) in inner.char_indices() {
        match c {
            _ if escaped => {
                value.push_str(&unescape(c, quote));
                escaped = false;
            }
            '\\' => escaped = true,
            _ if c == quote => {
                let value = if quote == '"' { replacer.text(&value)? } else { value };
                return Ok((value, &inner[at + 1..]));
            }
            _ => value.push(c),
        }
    }
    Err(Problem::OpenQuote)
}

/// What a letter behind a backslash stands for.
fn unescape(c: char, quote: char) -> String {
    match c {
        _ if c == quote => c.to_string(),
        'n' if quote == '"' => "\n".to_owned(),
        'r' if quote == '"' => "\r".to_owned(),
        't' if quote == '"' => "\t".to_owned(),
        // The variables are replaced later.
        '$' if quote == '"' => "$$".to_owned(),
        '\\' if quote == '"' => "\\".to_owned(),
        _ => format!("\\{c}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, outside: Outside<'_>) -> Result<Variables, (usize, Problem)> {
        let mut known = Variables::new();
        super::parse(text, outside, &mut known, &mut BTreeSet::new()).map(|()| known)
    }

    #[test]
    fn variables_of_a_file() {
        let text = "# note\r\nA=1 # one\r\nexport B = \"x\\n$A ${C:-c}\"\nC='$A'\nD: d#d\nHOME\nNO\n\
                    E=\"two\nlines\"\nF=\nG=$OUT";
        let outside = |name: &str| match name {
            "HOME" => Some("/root".to_owned()),
            "OUT" => Some("out".to_owned()),
            _ => None,
        };
        let expected = [
            ("A", "1"),
            ("B", "x\n1 c"),
            ("C", "$A"),
            ("D", "d#d"),
            ("E", "two\nlines"),
            ("F", ""),
            ("G", "out"),
            ("HOME", "/root"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(parse(text, &outside), Ok(expected.into()));
    }

    #[test]
    fn a_carriage_return_alone_ends_a_line() {
        let expected = [("A".to_owned(), "1".to_owned())].into();
        assert_eq!(parse("# note\rA=1\r", &|_| None), Ok(expected));
    }

    #[test]
    fn faults_name_their_lines() {
        for (text, line) in [("A=1\n\n a b=2", 3), ("A='x\n", 1), ("A=1\nB=${", 2)] {
            assert_eq!(parse(text, &|_| None).map_err(|(line, _)| line), Err(line), "{text}");
        }
    }
}
