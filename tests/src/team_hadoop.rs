//! A team's own Hadoop beside the reference cluster: real daemons, which `eve` runs on the allocator's machine.
//!
//! On `login`, every user has its configuration in [`TeamHadoop::CONF`], and the commands of `tests/hadoop/profile.sh`.

use std::{
    collections::BTreeMap,
    env,
    path::{Path, PathBuf},
};

use crate::{Json, LONG, ReferenceCluster, Shell, Started, wait_for, wait_until};

/// Names what `tests/hadoop/install.sh` has made. `cargo xtask test yarn` sets it.
const INSTALLED: &str = "HEADROOM_TEAM_HADOOP";
const PROFILE: &str = ". /usr/local/src/hadoop-tests/profile.sh";
/// Those of the two ResourceManagers' REST APIs.
const WEB_PORTS: [u16; 2] = [8088, 8188];

/// The daemons exit when this is dropped.
#[derive(Debug)]
pub struct TeamHadoop<'a> {
    cluster: &'a ReferenceCluster,
    daemons: BTreeMap<String, Started>,
}

impl<'a> TeamHadoop<'a> {
    /// The team's configuration folder.
    pub const CONF: &'static str = "/mnt/team-conf";
    /// Flags of `headroom yarn up --join` that send Java and Hadoop through the store.
    pub const ARCHIVES: &'static str =
        "--archive /usr/local/src/hadoop/hadoop.tar --archive /usr/local/src/hadoop/java.tar";

    /// What the cluster has to be started with.
    ///
    /// # Panics
    /// Hadoop is not installed.
    #[must_use]
    pub fn installed() -> [(PathBuf, &'static str); 2] {
        let installed = env::var_os(INSTALLED).expect("cargo xtask test yarn sets it");
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("hadoop");
        [(installed.into(), "/usr/local/src/hadoop"), (scripts, "/usr/local/src/hadoop-tests")]
    }

    /// Writes the configuration, and starts no daemon. `properties`: more for `yarn-site.xml`, as `NAME=VALUE ...`.
    #[must_use]
    pub fn configure(cluster: &'a ReferenceCluster, properties: &str) -> Self {
        for machine in [&cluster.allocator, &cluster.login] {
            machine.shell("root").out(&format!("{PROFILE}; configure {properties}"));
        }
        Self { cluster, daemons: BTreeMap::new() }
    }

    /// With a NameNode, a DataNode and a ResourceManager, and a NodeManager that has capacity only for one master.
    #[must_use]
    pub fn start(cluster: &'a ReferenceCluster, properties: &str) -> Self {
        let mut team = Self::configure(cluster, properties);
        team.start_daemon("resourcemanager");
        team.start_hdfs();
        team.add_lent_label();
        team.start_daemon("nodemanager -D yarn.nodemanager.resource.memory-mb=512");
        team
    }

    /// Waits for a ResourceManager, and gives it the node label that `headroom yarn up --join` needs.
    pub fn add_lent_label(&self) {
        self.wait_for_manager();
        self.admin("rmadmin -addToClusterNodeLabels 'lent(exclusive=false)'");
    }

    /// Returns when HDFS can store files.
    pub fn start_hdfs(&mut self) {
        self.admin("namenode -format");
        self.start_daemon("namenode");
        self.start_daemon("datanode");
        let line = "curl -s allocator:9870/jmx | grep 'NumLiveDataNodes. : 1'";
        wait_until("the DataNode has registered", || {
            for (name, daemon) in &mut self.daemons {
                assert!(!daemon.has_ended(), "the {name} has exited");
            }
            self.eve().run(line).code == 0
        });
    }

    /// `line`: a daemon of `tests/hadoop/profile.sh`, with its arguments.
    pub fn start_daemon(&mut self, line: &str) {
        let daemon = self.eve().spawn(&format!("{PROFILE}; launch=exec; {line}"));
        self.daemons.insert(line.to_owned(), daemon);
    }

    pub fn kill_daemon(&mut self, line: &str) {
        self.daemons.remove(line);
    }

    /// What a daemon has logged.
    #[must_use]
    pub fn log(&self, line: &str) -> String {
        self.daemons[line].err()
    }

    /// Runs a line as the team's administrator.
    #[track_caller]
    pub fn admin(&self, line: &str) -> String {
        self.eve().out(&format!("{PROFILE}; {line}"))
    }

    pub fn wait_for_manager(&self) {
        let _ = self.get("metrics");
    }

    /// An answer of the active ResourceManager's REST API, below `/ws/v1/cluster`.
    #[must_use]
    pub fn get(&self, path: &str) -> Json {
        let ask = |port: &u16| {
            let answer = self.eve().run(&format!("curl -sf allocator:{port}/ws/v1/cluster/{path}"));
            serde_json::from_str(&answer.out).ok()
        };
        wait_for("a ResourceManager is active", || WEB_PORTS.iter().find_map(ask))
    }

    /// All NodeManagers that the ResourceManager lists.
    #[must_use]
    pub fn nodes(&self) -> Vec<Json> {
        self.get("nodes")["nodes"]["node"].as_array().cloned().unwrap_or_default()
    }

    /// Submits an application that has no containers and does not finish, as a team always has some.
    pub fn submit_endless_application(&self) {
        self.submit(
            r#""unmanaged-AM": true, "am-container-spec": {}, "resource": {"memory": 0, "vCores": 0}"#,
        );
    }

    /// Submits an application with these fields of YARN's REST API.
    pub fn submit(&self, fields: &str) {
        self.admin(&format!(
            r#"api=allocator:8088/ws/v1/cluster
            post() {{ curl -sf -H Content-Type:application/json -d "$2" "$api/$1?user.name=eve"; }}
            id=$(post apps/new-application '' | grep -o 'application_[0-9_]*')
            post apps '{{"application-id": "'$id'", {fields}}}'"#
        ));
    }

    /// Starts `headroom yarn up --join` with these further flags on `login`.
    #[must_use]
    pub fn spawn_join(&self, user: &'static str, flags: &str) -> Started {
        let line =
            format!("exec headroom yarn up --join {} --allow-unauthenticated {flags}", Self::CONF);
        self.cluster.login.shell(user).spawn(&line)
    }

    /// The same, and waits until a NodeManager has registered.
    #[must_use]
    pub fn join(&self, user: &'static str, flags: &str) -> Started {
        let mut up = self.spawn_join(user, flags);
        up.wait_for_output("has joined", 2 * LONG);
        up
    }

    /// Starts a program of Hadoop's examples on `login`, such as `teragen 1000 /in`.
    #[must_use]
    pub fn start_example(&self, user: &'static str, line: &str) -> Started {
        self.cluster.login.shell(user).spawn(&format!("{PROFILE}; launch=exec; example {line}"))
    }

    /// Runs one, and returns its log, which ends with the job's counters.
    ///
    /// # Panics
    /// It fails.
    pub fn run_example(&self, user: &'static str, line: &str) -> String {
        crate::succeeded(self.start_example(user, line)).err
    }

    /// Runs TeraValidate. Its report has only a checksum if the folder is sorted.
    #[must_use]
    pub fn validate(&self, user: &'static str, folder: &str) -> String {
        self.run_example(
            user,
            &format!("teravalidate -Dmapreduce.job.ubertask.enable=true {folder} {folder}-report"),
        );
        self.admin(&format!("dfs -cat {folder}-report/part-r-00000"))
    }

    /// The report for the records of the TeraGen that wrote this log, if they are sorted.
    ///
    /// # Panics
    /// It is not such a log.
    #[must_use]
    pub fn report_of_sorted(teragen_log: &str) -> String {
        format!("checksum\t{:x}", Self::counter(teragen_log, "CHECKSUM").expect("a checksum"))
    }

    /// A counter in the log of a job.
    #[must_use]
    pub fn counter(log: &str, name: &str) -> Option<u64> {
        log.lines().find_map(|line| line.trim().strip_prefix(name)?.strip_prefix('=')?.parse().ok())
    }

    fn eve(&self) -> Shell<'a> {
        self.cluster.allocator.shell("eve")
    }
}
