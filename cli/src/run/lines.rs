//! `headroom run --each-line`: one task for each line of a file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use headroom_jobs::indices::MAX_TASKS;

use crate::failure::Failure;

/// As the allocator has them.
const MAX_BYTES: usize = 8 << 20;
const MAX_LINE_BYTES: usize = 16 << 10;
const PLACEHOLDER: &str = "{}";
const VARIABLE: &str = "HEADROOM_LINE";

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
    to_text(bytes)
}

/// Without a byte order mark, and with `\n` at the end of each line.
fn to_text(bytes: Vec<u8>) -> Result<String, String> {
    Ok(decode(bytes)?.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
}

/// UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes.
fn decode(bytes: Vec<u8>) -> Result<String, String> {
    let unit = match bytes[..] {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => {
            return String::from_utf8(bytes).map_err(|error| {
                let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
                format!(
                    "line {} is not UTF-8; save the file as UTF-8",
                    valid.split(|byte| *byte == b'\n').count()
                )
            });
        }
    };
    let units: Vec<_> = bytes.as_chunks().0.iter().copied().map(unit).collect();
    String::from_utf16(&units)
        .map_err(|_| "it is not valid UTF-16; save the file as UTF-8".to_owned())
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
    if words.iter().any(|word| word == PLACEHOLDER || word.contains(VARIABLE)) {
        return Ok(words);
    }
    if let Some(word) = words.iter().find(|word| word.contains(PLACEHOLDER)) {
        let text = format!(
            "in {word:?}, {{}} is not a whole argument; use sh -c '... \"${VARIABLE}\"', or --each-row"
        );
        return Err(Failure::Usage(text));
    }
    words.push(PLACEHOLDER.to_owned());
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_gives_the_same_lines_however_it_was_saved() {
        let text = "\u{feff}echo ä\r\n\r\n  \r\n b c \r\n";
        let utf16 = |to: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to).collect();
        for bytes in [
            text.into(),
            "echo ä\n b c ".into(),
            "echo ä\r b c \r".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(
                to_text(bytes).and_then(|text| split(&text)).expect("lines"),
                ["echo ä", " b c "]
            );
        }
        assert!(
            decode(b"a\n\xe4\n".into()).is_err_and(|why| why.starts_with("line 2 is not UTF-8"))
        );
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
}
