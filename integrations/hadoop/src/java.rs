//! Finds the Java that runs Hadoop.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::error::YarnError;
use crate::versions;

/// The home of the Java in `JAVA_HOME` or `PATH`.
pub(crate) fn find() -> Result<PathBuf, YarnError> {
    let home = env::var_os("JAVA_HOME").filter(|home| !home.is_empty());
    let program = home.map_or_else(|| "java".into(), |home| Path::new(&home).join("bin/java"));
    let name = program.display().to_string();
    let output = Command::new(program).args(["-XshowSettings:properties", "-version"]).output();
    let output = output.map_err(|source| YarnError::NoJava { program: name.clone(), source })?;
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    let version = property(&text, "java.specification.version").unwrap_or("of an unknown version");
    match property(&text, "java.home") {
        Some(home) if version.parse().is_ok_and(|version| versions::JAVA.contains(&version)) => {
            Ok(home.into())
        }
        _ => Err(YarnError::JavaVersion { program: name, found: version.into() }),
    }
}

/// A line such as `    java.home = /usr/lib/jvm/java-17`.
fn property<'a>(said: &'a str, name: &str) -> Option<&'a str> {
    said.lines()
        .find_map(|line| Some(line.trim().strip_prefix(name)?.trim().strip_prefix('=')?.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_read() {
        let said = "Property settings:\n    java.home = /opt/a b\n    java.homer = x\n";
        assert_eq!(property(said, "java.home"), Some("/opt/a b"));
        assert_eq!(property(said, "java.version"), None);
    }
}
