//! The jars of Hadoop: fetched from Maven Central, or those of an unpacked distribution.

use std::fs;
use std::path::{Path, PathBuf};

use crate::error::YarnError;

/// Other versions have other jars and settings.
const SUPPORTED: &str = "3.4.";
const COMMON: &str = "hadoop-common";
/// Each daemon fails late and unclearly without one of these.
const NEEDED: [&str; 5] = [
    "hadoop-yarn-server-resourcemanager",
    "hadoop-yarn-server-nodemanager",
    "hadoop-yarn-server-timelineservice",
    "hadoop-mapreduce-client-app",
    "hadoop-mapreduce-client-shuffle",
];
/// Folders with jars: the home itself if it was fetched, or those of a distribution.
pub(crate) const FOLDERS: [&str; 10] = [
    "",
    "share/hadoop/common",
    "share/hadoop/common/lib",
    "share/hadoop/hdfs",
    "share/hadoop/hdfs/lib",
    "share/hadoop/yarn",
    "share/hadoop/yarn/lib",
    "share/hadoop/yarn/timelineservice",
    "share/hadoop/mapreduce",
    "share/hadoop/mapreduce/lib",
];

/// A complete set of jars.
#[derive(Debug, Clone)]
pub(crate) struct Hadoop {
    folders: Vec<PathBuf>,
}

impl Hadoop {
    /// The Hadoop in a folder, which is checked for its version and for what YARN needs.
    pub(crate) fn at(home: &Path) -> Result<Hadoop, YarnError> {
        let home = fs::canonicalize(home).map_err(YarnError::io("cannot read", home))?;
        // Joining "" would leave a slash at the end.
        let folder = |name: &&str| home.join(name).components().collect::<PathBuf>();
        let folders = FOLDERS.iter().map(folder).filter(|folder| !jars(folder).is_empty());
        let hadoop = Hadoop { folders: folders.collect() };
        let Some(found) = hadoop.version(COMMON) else {
            return Err(YarnError::NoHadoop { home });
        };
        if !found.starts_with(SUPPORTED) {
            return Err(YarnError::HadoopVersion { home, found });
        }
        match NEEDED.into_iter().find(|name| hadoop.version(name).is_none()) {
            Some(name) => Err(YarnError::Incomplete { home, name }),
            None => Ok(hadoop),
        }
    }

    /// The classpath of all jars.
    pub(crate) fn classpath(&self, separator: &str) -> String {
        let folders = self.folders.iter().map(|folder| format!("{}/*", folder.display()));
        folders.collect::<Vec<_>>().join(separator)
    }

    /// The version in the name of a jar, such as `hadoop-common-3.4.2.jar`.
    fn version(&self, name: &str) -> Option<String> {
        let version = |jar: &String| {
            let version = jar.strip_prefix(name)?.strip_prefix('-')?.strip_suffix(".jar")?;
            let is_version = version.chars().all(|c| c.is_ascii_digit() || c == '.');
            is_version.then(|| version.to_owned())
        };
        self.folders.iter().find_map(|folder| jars(folder).iter().find_map(version))
    }
}

fn jars(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.filter(|name| name.ends_with(".jar")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn home(folder: &str, version: &str, names: &[&str]) -> tempfile::TempDir {
        let home = tempfile::tempdir().expect("a directory");
        let folder = home.path().join(folder);
        fs::create_dir_all(&folder).expect("a folder");
        for name in names {
            fs::write(folder.join(format!("{name}-{version}.jar")), "").expect("a jar");
        }
        home
    }

    #[test]
    fn both_layouts_are_found() {
        for folder in ["", "share/hadoop/yarn"] {
            let home = home(folder, "3.4.1", &[&NEEDED[..], &[COMMON]].concat());
            let hadoop = Hadoop::at(home.path()).expect("a Hadoop");
            assert!(hadoop.classpath(":").ends_with(&format!("{folder}/*")), "{hadoop:?}");
        }
    }

    #[test]
    fn another_version_and_a_missing_jar_are_named() {
        let error = |version, names: &[&str]| {
            Hadoop::at(home("", version, names).path()).expect_err("refused").to_string()
        };
        assert!(error("3.3.6", &[COMMON]).contains("is Hadoop 3.3.6"));
        assert!(error("3.4.2", &["hadoop-common-tests"]).contains("is no Hadoop"));
        assert!(error("3.4.2", &[COMMON]).contains("has no hadoop-yarn-server-resourcemanager"));
        assert!(Hadoop::at(Path::new("/no/such")).is_err());
    }
}
