//! A running YARN, as other commands find it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::{Deserialize, Serialize};

use crate::manager::Manager;
use crate::team::ManagerAddress;

/// A YARN that has been started, and not ended since.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Running {
    pub framework_id: String,
    /// The ResourceManager's address, for its page and its REST interface.
    pub url: String,
    /// The home of Java.
    pub java: PathBuf,
    /// For daemons and clients: the configuration, then the jars.
    pub classpath: String,
    /// Set if the NodeManagers have joined a team's YARN. `java` and `classpath` are empty then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<JoinedTeam>,
}

/// The YARN that NodeManagers have joined.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinedTeam {
    /// The team's own folder.
    pub configuration: PathBuf,
    pub managers: Vec<ManagerAddress>,
    /// The user of the NodeManagers.
    pub user: String,
    /// As in `NodeFiles`.
    #[serde(default)]
    pub software: Vec<String>,
}

impl Running {
    pub(crate) fn manager(&self) -> Manager {
        match &self.team {
            Some(team) => Manager::of_team(team.managers.clone(), &team.user),
            None => Manager::new(&self.url),
        }
    }

    pub(crate) fn software(&self) -> Option<&[String]> {
        self.team.as_ref().map(|team| team.software.as_slice())
    }

    /// The command that runs a jar with this YARN, as `hadoop jar` does.
    #[must_use]
    pub fn jar(&self, jar: &Path) -> Command {
        let mut java = Command::new(self.java.join("bin/java"));
        java.args(["-cp", &self.classpath, "org.apache.hadoop.util.RunJar"]).arg(self.find(jar));
        java
    }

    /// A jar of Hadoop can be named without its folder and version.
    fn find(&self, jar: &Path) -> PathBuf {
        let name = jar.display().to_string();
        if jar.is_file() || name.contains('/') {
            return jar.into();
        }
        let folders = self.classpath.split(':').filter_map(|part| part.strip_suffix("/*"));
        let jars = folders.flat_map(|folder| fs::read_dir(folder).into_iter().flatten().flatten());
        let prefix = format!("{name}-");
        let is_it = |path: &PathBuf| {
            let file = path.file_name().unwrap_or_default().to_string_lossy();
            file == name
                || file.strip_prefix(&prefix).is_some_and(|rest| {
                    rest.starts_with(|c: char| c.is_ascii_digit()) && rest.ends_with(".jar")
                })
        };
        jars.map(|entry| entry.path()).find(is_it).unwrap_or_else(|| jar.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jar_is_found_without_its_version() {
        let root = tempfile::tempdir().expect("a directory");
        let jar = root.path().join("examples-3.4.2.jar");
        for name in ["examples-3.4.2.jar", "examples-old.jar", "examples-3.4.2.txt"] {
            fs::write(root.path().join(name), "").expect("a file");
        }
        let running = Running {
            classpath: format!("/conf:{}/*", root.path().display()),
            ..Running::default()
        };
        assert_eq!(running.find(Path::new("examples")), jar);
        assert_eq!(running.find(Path::new("examples-3.4.2.jar")), jar);
        assert_eq!(running.find(Path::new("other")), Path::new("other"));
    }
}
