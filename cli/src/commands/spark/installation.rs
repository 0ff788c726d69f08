//! Finds Spark and Java where this process runs: on the user's machine, on a node, or in an image.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::error::SparkError;

const FIND_PYSPARK: &str =
    "import importlib.util as u; print(u.find_spec('pyspark').submodule_search_locations[0])";
/// Where Spark's own images have it.
const USUAL_HOME: &str = "/opt/spark";

#[derive(Debug)]
pub(super) struct Spark {
    pub(super) home: PathBuf,
    /// Such as `4.0.0 (Scala 2.13)`.
    pub(super) version: String,
}

impl Spark {
    /// A Spark that can run here, and that the plug-in supports.
    pub(super) fn find() -> Result<Self, SparkError> {
        let spark = match variable("SPARK_HOME") {
            Some(home) => Self::at(&home).ok_or(SparkError::NotSpark(home))?,
            None => Self::search().ok_or(SparkError::NoSpark)?,
        };
        if !["3.5.", "4."].iter().any(|release| spark.version.starts_with(release)) {
            return Err(SparkError::Unsupported { home: spark.home, version: spark.version });
        }
        spark.check_java()?;
        Ok(spark)
    }

    fn search() -> Option<Self> {
        let script = on_path("spark-submit").and_then(|path| path.canonicalize().ok());
        let bin = script.as_deref().and_then(Path::parent);
        // pip puts the scripts beside its Python, and the rest into the package.
        let pythons = [variable("PYSPARK_PYTHON"), bin.map(|bin| bin.join("python3"))];
        let mut pythons = pythons.into_iter().flatten().chain(["python3".into()]);
        bin.and_then(|bin| Self::at(bin.parent()?))
            .or_else(|| pythons.find_map(|python| Self::of_python(&python)))
            .or_else(|| Self::at(Path::new(USUAL_HOME)))
    }

    fn of_python(python: &Path) -> Option<Self> {
        let output = Command::new(python).args(["-c", FIND_PYSPARK]).output().ok()?;
        Self::at(Path::new(str::from_utf8(&output.stdout).ok()?.lines().next()?))
    }

    fn at(home: &Path) -> Option<Self> {
        let mut jars = fs::read_dir(home.join("jars")).ok()?.flatten();
        let version = jars.find_map(|jar| version_of(jar.file_name().to_str()?))?;
        Some(Self { home: std::path::absolute(home).ok()?, version })
    }

    pub(super) fn settings_dir(&self) -> PathBuf {
        variable("SPARK_CONF_DIR").unwrap_or_else(|| self.home.join("conf"))
    }

    /// Looks where Spark's scripts do.
    fn check_java(&self) -> Result<(), SparkError> {
        let script =
            fs::read_to_string(self.settings_dir().join("spark-env.sh")).unwrap_or_default();
        let problem = match variable("JAVA_HOME") {
            _ if script.contains("JAVA_HOME=") => return Ok(()),
            Some(home) if !home.join("bin/java").is_file() => {
                format!("JAVA_HOME is {}, which has no bin/java", home.display())
            }
            None if on_path("java").is_none() => "JAVA_HOME and the PATH have none".to_owned(),
            _ => return Ok(()),
        };
        Err(SparkError::NoJava(problem))
    }

    /// One of the scripts in `bin`.
    pub(super) fn command(&self, name: &str) -> Command {
        let mut command = Command::new(self.home.join("bin").join(name));
        command.env("SPARK_HOME", &self.home);
        command
    }
}

fn version_of(jar: &str) -> Option<String> {
    let (scala, spark) = jar.strip_prefix("spark-core_")?.strip_suffix(".jar")?.split_once('-')?;
    Some(format!("{spark} (Scala {scala})"))
}

/// `None`: it is unset or empty.
pub(super) fn variable(name: &str) -> Option<PathBuf> {
    env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// `None`: this process is in no task.
pub(super) fn sandbox() -> Option<PathBuf> {
    variable("MESOS_SANDBOX")
}

fn on_path(program: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?).map(|dir| dir.join(program)).find(|path| path.is_file())
}
