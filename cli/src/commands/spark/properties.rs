//! The settings that Spark reads from files. They decide the size of the driver's job, and which files it needs.

use std::fs;
use std::path::{Path, PathBuf};

use super::arguments::{Properties, Submission};
use super::error::SparkError;

/// `settings_dir`: the one of the driver's Spark, if this machine has it too.
pub(super) fn read(
    submission: &Submission,
    settings_dir: Option<&Path>,
) -> Result<Properties, SparkError> {
    let named = submission.value("--properties-file");
    let loads_defaults = named.is_none() || submission.has("--load-spark-defaults");
    let defaults = if loads_defaults { settings_dir.and_then(defaults_in) } else { None };
    let named = named.into_iter().chain(submission.values("--extra-properties-file"));
    let mut properties = Properties::new();
    for file in defaults.into_iter().chain(named.map(PathBuf::from)) {
        let bytes = fs::read(&file).map_err(SparkError::file("read", &file))?;
        properties.extend(parse(&String::from_utf8_lossy(&bytes)));
    }
    Ok(properties)
}

pub(super) fn defaults_in(settings_dir: &Path) -> Option<PathBuf> {
    Some(settings_dir.join("spark-defaults.conf")).filter(|file| file.is_file())
}

/// Java's format, apart from the escapes of control characters and of Unicode.
fn parse(text: &str) -> Properties {
    let mut properties = Properties::new();
    let mut lines = text.lines().map(str::trim_start);
    while let Some(first) = lines.find(|line| !line.starts_with(['#', '!'])) {
        let mut line = first.to_owned();
        while (line.len() - line.trim_end_matches('\\').len()) % 2 == 1 {
            line.pop();
            line.push_str(lines.next().unwrap_or_default());
        }
        let is_separator = |letter: char| "=:".contains(letter) || letter.is_whitespace();
        if let Some((name, value)) = line.split_once(is_separator) {
            let parts = value.trim_start_matches(is_separator).trim_end().split("\\\\");
            let parts: Vec<_> = parts.map(|part| part.replace('\\', "")).collect();
            properties.insert(name.to_owned(), parts.join("\\"));
        }
    }
    properties
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_java_reads_it() {
        let text = "a 3\r\n# c 5\n! d 6\n\n b = x,\\\n   y \ne:file\\:/p\\\\q\na=4";
        let expected = [("a", "4"), ("b", "x,y"), ("e", "file:/p\\q")];
        assert_eq!(parse(text), expected.map(|(name, value)| (name.into(), value.into())).into());
    }
}
