//! A user of the reference cluster who has Spark, Java and Python: in their home, or in an image.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use crate::{Done, ReferenceCluster, Shell, Spark, Started, source};

/// Much longer than any application takes, also on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(900);

#[derive(Debug)]
pub struct SparkUser {
    name: &'static str,
    /// Spark, Java and Python's library on the real machine, each with its path in the user's home.
    tools: [(PathBuf, String); 3],
}

impl SparkUser {
    /// It needs a login, which `ann` has on the laptop with `DOCKER_CONFIG=~/login`.
    pub const IMAGE: &str = "http://allocator:5001/spark";
    /// Flags for the least memory that the tests' applications need.
    pub const SMALL: &str =
        "--driver-memory 512m --executor-memory 512m --conf spark.ui.enabled=false";

    /// With the Spark of [`Spark::find`].
    ///
    /// # Panics
    /// Spark, Java or Python is not installed.
    #[must_use]
    pub fn new(name: &'static str) -> Self {
        let java = fs::canonicalize("/usr/bin/java").expect("Java");
        let java = java.ancestors().nth(2).expect("Java's home").to_owned();
        let python = fs::canonicalize("/usr/bin/python3").expect("Python");
        let python = python.file_name().expect("a name").to_string_lossy();
        let in_home = |path: &str| format!("/home/{name}/tools/{path}");
        let tools = [
            (Spark::find().home, in_home("spark")),
            (java, in_home("java")),
            (format!("/usr/lib/{python}").into(), in_home(&format!("lib/{python}"))),
        ];
        Self { name, tools }
    }

    /// For [`ReferenceCluster::without_nodes`] or [`crate::ImageRegistries::start`].
    #[must_use]
    pub fn installed(&self) -> Vec<(&Path, &str)> {
        self.tools.iter().map(|(from, to)| (from.as_path(), to.as_str())).collect()
    }

    /// Puts the tools on the user's PATH on `machine`, and the applications of `tests/spark` into `~/project`.
    pub fn set_up(&self, machine: &crate::Machine) {
        let bin = format!("/home/{}/tools/bin", self.name);
        machine.shell("root").out(&format!("mkdir {bin}; cp -L /usr/bin/python3 {bin}"));
        let shell = machine.shell(self.name);
        shell.out("mkdir project; echo 'PATH=~/tools/bin:~/tools/java/bin:~/tools/spark/bin:$PATH' >> .profile");
        for name in ["etl.py", "held.py", "notebook.py", "shuffle.py"] {
            let text =
                fs::read_to_string(source(&format!("spark/{name}"))).expect("an application");
            shell.write_file(&format!("project/{name}"), &text);
        }
    }

    /// Pushes the images of `tests/spark/images.sh` to the registries of [`crate::ImageRegistries`].
    pub fn push_images(&self, cluster: &ReferenceCluster) {
        let [(_, spark), (java, _), (python, _)] = &self.tools;
        let line = format!(
            "bash /usr/local/src/tests/spark/images.sh {spark} {} {}",
            java.display(),
            python.display()
        );
        Self::succeeds(cluster.operator().spawn(&line));
    }

    /// Writes the input of `etl.py` into a new directory. Returns the checksum of its result with `local[*]`.
    #[must_use]
    pub fn make_input(shell: Shell<'_>, dir: &str, orders: u32) -> String {
        Self::checksum(&Self::succeeds(shell.spawn(&format!(
            "cd project; mkdir -p {dir}; export SPARK_HOME=~/tools/spark
             exec spark-submit --master 'local[*]' {} etl.py {dir} expected {orders}",
            Self::SMALL
        ))))
    }

    /// What `etl.py` has printed of its result.
    #[must_use]
    #[track_caller]
    pub fn checksum(done: &Done) -> String {
        let found = done.out.lines().find_map(|line| line.strip_prefix("checksum "));
        found.unwrap_or_else(|| panic!("no checksum: {}{}", done.out, done.err)).to_owned()
    }

    /// Waits for an application.
    #[must_use]
    pub fn finish(application: Started) -> Done {
        application.done_within(TIMEOUT)
    }

    #[track_caller]
    pub fn succeeds(application: Started) -> Done {
        let done = Self::finish(application);
        assert_eq!(done.code, 0, "{}{}", done.err, done.out);
        done
    }
}
