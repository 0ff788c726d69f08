//! A cluster of one node with Hadoop YARN on it.

use headroom_test_support::skip;
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use crate::{
    Json,
    cluster::{Cluster, Settings},
    command::{Done, Started},
    ports::free_ports,
    wait::{PAUSE, wait_until},
};

/// Names the directory that keeps the fetched Hadoop. `cargo xtask test yarn` sets it.
const DIRECTORY: &str = "HEADROOM_YARN_DIR";
/// The ResourceManager's ports.
const PORTS: u16 = 5;
/// Names the directory of PySpark's environment.
const SPARK: &str = "HEADROOM_SPARK";
/// `$0` is that environment's folder of programs.
const SUBMIT: &str = "\
export PYSPARK_PYTHON=$0/python SPARK_LOCAL_IP=127.0.0.1
exec $0/spark-submit --master yarn --conf spark.executor.instances=1 $1";
/// Far above what a download or a job takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(300);

/// A running YARN.
#[derive(Debug)]
pub struct Yarn {
    pub cluster: Cluster,
    /// `headroom yarn up`.
    pub up: Started,
}

impl Yarn {
    /// Starts the cluster, and YARN with these flags, and waits until the ResourceManager serves.
    #[must_use]
    pub fn start(settings: &Settings, flags: &[&str]) -> Self {
        // What a killed test has left.
        for name in ["running.json", "conf", "data"] {
            let path = directory().join(name);
            let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
        }
        let cluster = Cluster::up(settings);
        let port = free_ports(PORTS);
        let mut up = command(&cluster, &[&["up", "--port", &port.to_string()], flags].concat());
        up.wait_for_output("YARN serves", TIMEOUT);
        // Whoever reaches these ports can resize nodes and submit jobs.
        (port..port + PORTS).for_each(assert_only_loopback);
        Self { cluster, up }
    }

    /// `headroom yarn status --json`.
    #[must_use]
    pub fn status(&self) -> Json {
        command(&self.cluster, &["status", "--json"]).done().json()
    }

    /// The number of containers that run.
    #[must_use]
    pub fn containers(&self) -> u64 {
        self.status()["applications"]["containers_running"].as_u64().unwrap_or(0)
    }

    /// The memory that all NodeManagers together give to containers.
    #[must_use]
    pub fn memory_mib(&self) -> u64 {
        let status = self.status();
        let nodes = status["nodes"].as_array().into_iter().flatten();
        nodes.filter_map(|node| node["yarn"]["memory_mib"].as_u64()).sum()
    }

    /// The tasks of the NodeManagers, the oldest first.
    #[must_use]
    pub fn nodes(&self) -> Vec<String> {
        let status = self.status();
        let nodes = status["nodes"].as_array().into_iter().flatten();
        nodes.filter_map(|node| Some(node["task_id"].as_str()?.to_owned())).collect()
    }

    /// Polls until `is_so` holds.
    ///
    /// # Panics
    /// It does not within some minutes.
    pub fn wait_until(&self, what: &str, is_so: impl Fn(&Self) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !is_so(self) {
            assert!(Instant::now() < deadline, "timed out: {what}; {}", self.up.out());
            sleep(PAUSE);
        }
    }

    /// Starts a program of Hadoop's examples.
    #[must_use]
    pub fn start_example(&self, arguments: &[&str]) -> Started {
        command(&self.cluster, &[&["jar", "hadoop-mapreduce-examples"], arguments].concat())
    }

    /// Runs a program of Hadoop's examples.
    ///
    /// # Panics
    /// It fails.
    pub fn run_example(&self, arguments: &[&str]) -> Done {
        succeeded(self.start_example(arguments))
    }

    /// Runs a Python program with Spark on this YARN, as docs/guides/hadoop.md does.
    ///
    /// # Panics
    /// It fails.
    pub fn run_spark(&self, python: &str) -> Done {
        let headroom = self.cluster.command(&["yarn", "env"]);
        let words = std::iter::once(headroom.get_program()).chain(headroom.get_args());
        let words = words.map(|word| format!("{word:?}")).collect::<Vec<_>>().join(" ");
        let program = self.cluster.workspace.write("program.py", python);
        let spark = PathBuf::from(env::var_os(SPARK).expect("PySpark"));
        let mut bash = Command::new("bash");
        bash.args(["-c", &format!("set -e; variables=$({words}); eval \"$variables\"; {SUBMIT}")]);
        bash.arg(spark.join("venv/bin")).arg(program).env(DIRECTORY, directory());
        succeeded(Started::new(bash, self.cluster.workspace.path()))
    }

    /// A path in this test's own directory.
    #[must_use]
    pub fn path(&self, name: &str) -> String {
        self.cluster.workspace.path().join(name).display().to_string()
    }

    /// Kills a daemon's process, as the kernel does when memory is short.
    ///
    /// # Panics
    /// There is none.
    pub fn kill(&self, class: &str) {
        let is_it = |pid: &i32| {
            let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            line.split(|byte| *byte == 0).any(|word| word.ends_with(class.as_bytes()))
        };
        let pid = self.cluster.task_pids().into_iter().find(is_it);
        let pid = pid.unwrap_or_else(|| panic!("no {class} runs"));
        kill(Pid::from_raw(pid), Signal::SIGKILL).expect("a signal");
    }

    /// Ends YARN, and checks that nothing is left of it.
    ///
    /// # Panics
    /// Something is left.
    pub fn down(self) {
        let _ = succeeded(command(&self.cluster, &["down"]));
        let _ = succeeded(self.up);
        self.cluster.wait_until_empty();
        wait_until("the framework is gone", || {
            self.cluster.status()["frameworks"] == Json::Array(Vec::new())
        });
        let left = ["running.json", "conf", "data"].map(|name| directory().join(name).exists());
        assert_eq!(left, [false; 3]);
    }
}

/// Whether PySpark is installed. If not, prints the reason.
#[must_use]
pub fn has_spark() -> bool {
    let is_there = env::var_os(SPARK).is_some();
    if !is_there {
        skip!("{SPARK} names no directory with PySpark in its `venv`");
    }
    is_there
}

/// Waits until a command of YARN's or a job has ended.
///
/// # Panics
/// It has failed.
pub fn succeeded(command: Started) -> Done {
    let done = command.done_within(TIMEOUT);
    assert_eq!(done.code, 0, "{done:?}");
    done
}

/// The parts that a job has written, in their order.
///
/// # Panics
/// The job has not finished.
#[must_use]
pub fn parts(output: &str) -> Vec<Vec<u8>> {
    let output = Path::new(output);
    assert!(output.join("_SUCCESS").exists(), "the job has not finished");
    let files = fs::read_dir(output).expect("an output").map(|entry| entry.expect("a file").path());
    let mut parts: Vec<_> =
        files.filter(|path| path.to_string_lossy().contains("/part-")).collect();
    parts.sort();
    parts.iter().map(|part| fs::read(part).expect("a part")).collect()
}

fn directory() -> PathBuf {
    env::var_os(DIRECTORY).expect("cargo xtask test yarn sets it").into()
}

fn command(cluster: &Cluster, line: &[&str]) -> Started {
    let mut command = cluster.command(&[&["yarn"], line].concat());
    // Hadoop's examples leave files in the directory that they start in.
    command.env(DIRECTORY, directory()).current_dir(cluster.workspace.path());
    Started::new(command, cluster.workspace.path())
}

/// Checks that a port is open on 127.0.0.1 only (proc_net_tcp(5)).
fn assert_only_loopback(port: u16) {
    for table in ["/proc/net/tcp", "/proc/net/tcp6"] {
        let table = fs::read_to_string(table).unwrap_or_default();
        let locals = table.lines().filter_map(|line| line.split_whitespace().nth(1));
        let mut addresses = locals.filter_map(|local| local.strip_suffix(&format!(":{port:04X}")));
        assert!(addresses.all(|address| address.ends_with("0100007F")), "port {port}: {table}");
    }
}
