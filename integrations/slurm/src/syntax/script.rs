//! A batch script, and the options in its `#SBATCH` lines.

use crate::error::Error;
use std::{ffi::OsString, os::unix::ffi::OsStringExt as _};

/// Refuses what no node could execute, as Slurm does.
pub(crate) fn check(script: &[u8]) -> Result<(), Error> {
    let problem = match script {
        _ if script.trim_ascii().is_empty() => "Batch script is empty!",
        [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
            "Batch script begins with a byte order mark; save it as UTF-8 without one"
        }
        _ if !script.starts_with(b"#!") => {
            "This does not look like a batch script: its first line must name an interpreter, such as #!/bin/sh"
        }
        _ if script.contains(&0) => "Batch script contains a NUL byte",
        _ if script.windows(2).any(|pair| pair == b"\r\n") => {
            "Batch script contains DOS line breaks (\\r\\n); convert it with dos2unix"
        }
        _ if header(script).any(|line| line.contains(&b'\r')) => {
            "Batch script contains line breaks of old Macs (\\r); convert it with mac2unix"
        }
        _ => return Ok(()),
    };
    Err(Error::Failed(problem.into()))
}

/// The lines before the first command.
pub(super) fn header(script: &[u8]) -> impl Iterator<Item = &[u8]> {
    script
        .split(|byte| *byte == b'\n')
        .take_while(|line| line.trim_ascii().first().is_none_or(|first| *first == b'#'))
}

/// The words of all `#SBATCH` lines before the first command.
pub(crate) fn directives(script: &[u8]) -> Result<Vec<OsString>, Error> {
    let mut all = Vec::new();
    for (number, line) in (1..).zip(header(script)) {
        if let Some(line) = line.strip_prefix(b"#SBATCH") {
            let unmatched =
                || Error::Failed(format!("line {number} of the script has an unmatched quote"));
            all.extend(words(line).ok_or_else(unmatched)?);
        }
    }
    Ok(all)
}

/// Quotes and backslashes work as in a shell, and `#` begins a comment.
pub(super) fn words(line: &[u8]) -> Option<Vec<OsString>> {
    let mut words: Vec<Vec<u8>> = Vec::new();
    let mut word: Option<Vec<u8>> = None;
    let mut quote = None;
    let mut bytes = line.iter().copied();
    while let Some(byte) = bytes.next() {
        match (byte, quote) {
            (b'\\', _) => word.get_or_insert_default().extend(bytes.next()),
            (_, Some(open)) if byte == open => quote = None,
            (b'"' | b'\'', None) => {
                quote = Some(byte);
                word.get_or_insert_default();
            }
            (b'#', None) if !ends_with_registry(words.last(), word.as_deref()) => break,
            (_, None) if byte.is_ascii_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(byte),
        }
    }
    quote.is_none().then(|| words.into_iter().chain(word).map(OsString::from_vec).collect())
}

/// Whether a `#` behind `word` is that of `--container-image REGISTRY#IMAGE`.
fn ends_with_registry(previous: Option<&Vec<u8>>, word: Option<&[u8]>) -> bool {
    let word = String::from_utf8_lossy(word.unwrap_or_default());
    let value = match word.strip_prefix("--container-image=") {
        Some(value) => value,
        None if previous.is_some_and(|it| it == b"--container-image") => &word,
        None => return false,
    };
    let address = value.split_once("://").map_or(value, |(_, rest)| rest);
    let (host, port) = address.split_once(':').unwrap_or((address, ""));
    let is_host = host.contains('.') || host == "localhost" || value.starts_with("http");
    is_host && !host.contains('/') && port.bytes().all(|it| it.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_directives_before_the_first_command_count() {
        let script = b"#!/bin/sh\n#SBATCH -J 'a #b'\t# it's \xe9\n\n # x\n##SBATCH -c1\n#SBATCH -o \"\" -e a\\ b\nls\n#SBATCH -n2";
        assert_eq!(directives(script).expect("words"), ["-J", "a #b", "-o", "", "-e", "a b"]);
        assert!(
            directives(b"#!/bin/sh\n#SBATCH -J 'a")
                .is_err_and(|it| it.to_string().contains("line 2"))
        );
    }

    #[test]
    fn the_registry_of_an_image_begins_no_comment() {
        for (line, last) in [
            ("--container-image=nvcr.io#nvidia/a:1 # b", "--container-image=nvcr.io#nvidia/a:1"),
            ("--container-image http://reg:5000#a#b", "http://reg:5000#a"),
            ("--container-image ubuntu:22.04#b", "ubuntu:22.04"),
            ("--container-image nvcr.io/a#b", "nvcr.io/a"),
            ("--comment nvcr.io#b", "nvcr.io"),
        ] {
            assert_eq!(words(line.as_bytes()).expect("words").last().expect("a word"), last);
        }
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (script, cause) in [
            (&b"\xef\xbb\xbf#!/bin/sh\n"[..], "byte order mark"),
            (b"\xff\xfe#\0!\0", "byte order mark"),
            (b"#!/bin/sh\r\n", "DOS"),
            (b"#!/bin/sh\r#SBATCH -c2\rls\r", "mac2unix"),
            (b"ls\n", "#!/bin/sh"),
            (b"\n", "empty"),
        ] {
            assert!(check(script).is_err_and(|error| error.to_string().contains(cause)), "{cause}");
        }
    }
}
