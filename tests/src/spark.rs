//! Apache Spark as published. `cargo xtask test spark` installs it and builds our libmesos.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use crate::{
    cluster::Cluster,
    command::{Done, Started},
};

/// Directory of the Python environment with PySpark, set by `cargo xtask test spark`.
const SPARK: &str = "HEADROOM_SPARK";
/// Much longer than any job takes, also on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Spark's directories.
#[derive(Debug)]
pub struct Spark {
    environment: PathBuf,
    /// `SPARK_HOME`
    pub home: PathBuf,
    /// How it names Headroom's allocator.
    scheme: &'static str,
}

impl Spark {
    /// Finds the installed Spark.
    ///
    /// # Panics
    /// It is not installed.
    #[must_use]
    pub fn find() -> Self {
        let spark = env::var_os(SPARK).expect("cargo xtask test spark sets it");
        let environment = PathBuf::from(spark).join("venv");
        let versions = fs::read_dir(environment.join("lib")).expect("the Python environment");
        let homes = versions.flatten().map(|entry| entry.path().join("site-packages/pyspark"));
        let home = homes.into_iter().find(|home| home.is_dir()).expect("PySpark");
        let has_plugin = home.join("jars/headroom-spark.jar").exists();
        let scheme = if has_plugin { "spark+headroom" } else { "mesos" };
        Self { environment, home, scheme }
    }

    /// The directory that has Spark's commands for a user of its Python environment.
    #[must_use]
    pub fn bin(&self) -> PathBuf {
        self.environment.join("bin")
    }

    /// One of Spark's commands, to run in this directory.
    #[must_use]
    pub fn command(&self, name: &str, dir: &Path) -> Command {
        let mut command = Command::new(self.home.join("bin").join(name));
        command.env("SPARK_HOME", &self.home).env("SPARK_LOCAL_IP", "127.0.0.1");
        command.env("PYSPARK_PYTHON", self.environment.join("bin/python"));
        command.env_remove(SPARK).current_dir(dir);
        command
    }

    /// Submits an application with one small executor, unless the settings say otherwise.
    #[must_use]
    pub fn submit(&self, cluster: &Cluster, settings: &[&str], application: &[&str]) -> Started {
        // Of several allocators, the first one is away.
        let allocators = format!("127.0.0.1:1,{}", cluster.address());
        let dir = cluster.workspace.path();
        Started::new(self.submission(&allocators, dir, settings, application), dir)
    }

    /// The command that does so.
    #[must_use]
    pub fn submission(
        &self,
        allocators: &str,
        dir: &Path,
        settings: &[&str],
        application: &[&str],
    ) -> Command {
        let mut command = self.command("spark-submit", dir);
        command.arg("--master").arg(format!("{}://{allocators}", self.scheme));
        let small = [
            "spark.executor.memory=512m",
            "spark.executor.instances=1",
            "spark.cores.max=1",
            "spark.ui.enabled=false",
        ];
        for setting in small.iter().chain(settings) {
            command.args(["--conf", setting]);
        }
        command.args(application);
        command
    }

    /// Waits until an application has ended well. Returns its output.
    ///
    /// # Panics
    /// It failed, or it does not end.
    pub fn passes(&self, cluster: &Cluster, application: Started) -> Done {
        let done = application.done_within(TIMEOUT);
        assert_eq!(done.code, 0, "{}{}{}", done.out, done.err, cluster.agent().log());
        done
    }
}
