//! `headroom run --each-line`: one task for each line of a file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use headroom_types::indices::MAX_TASKS;

use crate::failure::Failure;

/// As the allocator has them.
const MAX_BYTES: usize = 8 << 20;
const MAX_LINE_BYTES: usize = 16 << 10;
const PLACEHOLDER: &str = "{}";
const VARIABLE: &str = "HEADROOM_LINE";
/// What xargs or GNU parallel would replace, also inside of an argument.
const FOREIGN_PLACEHOLDERS: [&str; 7] = ["{}", "{.}", "{/}", "{//}", "{/.}", "{#}", "{%}"];
/// These programs have their own meaning for those.
const USE_BRACES: [&str; 7] = ["find", "fd", "fdfind", "xargs", "parallel", "jq", "yq"];

pub(super) fn read(path: &Path) -> Result<Vec<String>, Failure> {
    let failure = |why: String| Failure::Usage(format!("--each-line {}: {why}", path.display()));
    read_text(path).and_then(|text| split(&text)).map_err(failure)
}

/// `-` is the standard input.
pub(super) fn read_text(path: &Path) -> Result<String, String> {
    let source: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(io::stdin()),
        false => Box::new(File::open(path).map_err(|error| error.to_string())?),
    };
    let mut bytes = Vec::new();
    source.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    if bytes.len() > MAX_BYTES {
        return Err(format!("it has more than {} MiB; split it", MAX_BYTES >> 20));
    }
    to_text(&bytes)
}

/// Without a byte order mark, and with `\n` at the end of each line.
fn to_text(bytes: &[u8]) -> Result<String, String> {
    // A byte order mark chooses UTF-16, which Windows PowerShell writes.
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    if is_malformed {
        let line =
            text.lines().take_while(|line| !line.contains(char::REPLACEMENT_CHARACTER)).count() + 1;
        return Err(format!("line {line} is not {}; save the file as UTF-8", encoding.name()));
    }
    Ok(text)
}

fn split(text: &str) -> Result<Vec<String>, String> {
    let mut lines = Vec::new();
    for (number, line) in (1..).zip(text.split('\n')).filter(|(_, line)| !line.trim().is_empty()) {
        if line.len() > MAX_LINE_BYTES {
            return Err(format!("line {number} has more than {MAX_LINE_BYTES} bytes"));
        } else if line.contains('\0') {
            return Err(format!("line {number} has a NUL byte; save the file as UTF-8"));
        }
        lines.push(line.to_owned());
    }
    match lines.len() {
        0 => Err("it has no lines".to_owned()),
        1..=MAX_TASKS => Ok(lines),
        count => {
            Err(format!("it has {count} lines, and an array at most {MAX_TASKS} tasks; split it"))
        }
    }
}

/// The command with a place for the line. A line never becomes a part of an argument, which might be shell code.
pub(super) fn command(mut words: Vec<String>) -> Result<Vec<String>, Failure> {
    if words.is_empty() {
        return Ok(["/bin/sh", "-c", PLACEHOLDER].map(str::to_owned).into());
    }
    let takes_line = words.iter().any(|word| word == PLACEHOLDER || word.contains(VARIABLE));
    let embedded = words.iter().find(|word| !takes_line && word.contains(PLACEHOLDER));
    if let Some(word) = embedded.or_else(|| meant_to_be_replaced(&words)) {
        return Err(Failure::Usage(format!(
            "{word:?} would be the same for all lines, because only a whole argument {{}} is replaced; \
             use sh -c '... \"${VARIABLE}\"', or --each-row"
        )));
    }
    if !takes_line {
        words.push(PLACEHOLDER.to_owned());
    }
    Ok(words)
}

/// Finds an argument such as `{}.bak`. Code and JSON have braces of their own, so there only a file name counts.
fn meant_to_be_replaced(words: &[String]) -> Option<&String> {
    let uses_braces =
        |word: &str| USE_BRACES.contains(&word.rsplit(['/', '(', '|', ';']).next().unwrap_or(word));
    let mut previous = "";
    for word in words.iter().take_while(|word| !uses_braces(word)) {
        if word != PLACEHOLDER
            && let Some(rest) = without_placeholders(word)
        {
            let is_code = ["-c", "-e"].contains(&previous) || rest.contains(['$', ';', '"', '{']);
            let mut parts = word.split_whitespace().take_while(|part| !uses_braces(part));
            if !is_code || parts.any(is_file_name_with_placeholder) {
                return Some(word);
            }
        }
        previous = word;
    }
    None
}

/// `None`: it has none.
fn without_placeholders(text: &str) -> Option<String> {
    let rest = FOREIGN_PLACEHOLDERS.iter().fold(text.to_owned(), |rest, it| rest.replace(it, ""));
    (rest.len() < text.len()).then_some(rest)
}

fn is_file_name_with_placeholder(text: &str) -> bool {
    without_placeholders(text.trim_matches(['"', '>', ';'])).is_some_and(|rest| {
        rest.contains(['.', '/'])
            && rest.chars().all(|it| it.is_alphanumeric() || "./_-".contains(it))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_gives_the_same_lines_however_it_was_saved() {
        let text = "\u{feff}echo ä\r\n\r\n  \r\n b c \r\n";
        let utf16 = |to: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to).collect::<Vec<u8>>();
        for bytes in [
            text.into(),
            "echo ä\n b c ".into(),
            "echo ä\r b c \r".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(
                to_text(&bytes).and_then(|text| split(&text)).expect("lines"),
                ["echo ä", " b c "]
            );
        }
        assert!(to_text(b"a\n\xe4\n").is_err_and(|why| why.starts_with("line 2 is not UTF-8")));
        assert!(split("\n \n").is_err() && split(&"a\n".repeat(MAX_TASKS + 1)).is_err());
    }

    #[test]
    fn the_line_is_a_whole_argument() {
        let of = |line: &str| {
            command(line.split_whitespace().map(str::to_owned).collect())
                .map(|words| words.join(" "))
                .ok()
        };
        assert_eq!(of("").as_deref(), Some("/bin/sh -c {}"));
        assert_eq!(of("gzip -9").as_deref(), Some("gzip -9 {}"));
        assert_eq!(of("cp {} out").as_deref(), Some("cp {} out"));
        assert_eq!(of("sh -c $HEADROOM_LINE").as_deref(), Some("sh -c $HEADROOM_LINE"));
        assert_eq!(of("cp {}.txt out"), None);
    }

    #[test]
    fn a_placeholder_that_would_stay_is_refused_and_other_braces_are_not() {
        let words = |line: &str| line.split('|').map(str::to_owned).collect::<Vec<_>>();
        for line in [
            "mv|{}|{}.bak",
            "mv|{}|{} (copy)",
            "convert|{}|{.}.png",
            "cp|{}|{#}",
            "sort|-o|out/{/}",
            "train|{}|--out={}",
            "gcc|-c|{}.c|-o|{}",
            r#"sh|-c|mv "$HEADROOM_LINE" "{}.bak""#,
        ] {
            assert!(command(words(line)).is_err(), "{line}");
        }
        for line in [
            "find|{}|-exec|touch|{}.seen|;",
            r#"sh|-c|find "$HEADROOM_LINE" -exec mv {} {}.bak ';'"#,
            "sh|-c|echo ${#} $1|sh|{}",
            "awk|/^#/{} {print}|{}",
            "jq|.a // {}|{}",
            "python3|-c|print('{}.txt'.format({}))|{}",
            r#"train|{"layers": {}}|{}"#,
        ] {
            assert_eq!(command(words(line)).ok(), Some(words(line)));
        }
    }
}
