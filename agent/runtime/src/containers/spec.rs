//! Descriptions of containers, and their validation.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use headroom_agent_cgroups::{Class, Controller};
use headroom_agent_fetcher::{Fetch, Uri};
use headroom_archive::Selection;
use headroom_types::names::name_error;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::docker::{DockerContext, DockerSpec, Volume};
use super::{CheckKind, Isolation, LATEST, Monitoring, Nesting, VolumeSpec};
use crate::containers::output_files::Rotation;

/// What to run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Command {
    /// A line for `/bin/sh -c`.
    Shell(String),
    /// A program, looked up in PATH unless it has a slash, and its arguments; in a Docker container
    /// arguments of the image's entrypoint, and none for what the image runs by itself.
    Argv(Vec<String>),
}

/// The description of a container.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// The container's id: a UUID.
    pub id: String,
    /// The agent's id at the launch. It is part of the sandbox's path.
    #[serde(default)]
    pub agent: String,
    /// The framework's id.
    pub framework: String,
    /// The task's id.
    pub task: String,
    /// The task's name, for people.
    #[serde(default)]
    pub name: String,
    /// What to run.
    pub command: Command,
    /// Files that are fetched into the sandbox before it runs.
    #[serde(default)]
    pub uris: Vec<Uri>,
    /// Whether standard error goes to standard output.
    #[serde(default)]
    pub one_output: bool,
    /// The packages of its Python environment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requirements: Option<super::Requirements>,
    /// As in task.proto.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exec_prefix: Vec<String>,
    /// The environment. PATH and HOME (the sandbox) are added where missing.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// Name or number of the user. Default: the agent's user.
    #[serde(default)]
    pub user: Option<String>,
    /// Set if `user` is the number of a person who has no account on the node: the name that the task sees for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account_name: Option<String>,
    /// Files of the node's `/etc`, each with what the task gets in its place, once its supervisor has written that.
    #[serde(skip)]
    pub replaced_files: BTreeMap<&'static str, PathBuf>,
    /// Whether its resources are guaranteed or lent.
    pub class: Class,
    /// Requested CPUs. They determine the cgroup's weight.
    pub request_cpus: f64,
    /// CPU limit.
    #[serde(default)]
    pub limit_cpus: Option<f64>,
    /// Memory limit.
    pub memory_bytes: u64,
    /// Maximum number of processes and threads.
    #[serde(default)]
    pub pids_limit: Option<u32>,
    /// The time between SIGTERM and SIGKILL.
    pub grace_ms: u64,
    /// Whether setuid programs get no further rights in it.
    #[serde(default)]
    pub no_new_privs: bool,
    /// What it sees of the node, if it is isolated from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<Isolation>,
    /// Persistent volumes in its sandbox.
    #[serde(default)]
    pub volumes: Vec<VolumeSpec>,
    /// Places of the node or of its sandbox that it sees at other paths, if it runs as a process.
    #[serde(default)]
    pub mounts: Vec<Volume>,
    /// The GPUs that it may use, by NVIDIA's ids.
    #[serde(default)]
    pub gpus: Vec<String>,
    /// The minor numbers of the GPUs' device nodes that it may open. Absent: all.
    #[serde(default)]
    pub gpu_minors: Option<Vec<u32>>,
    /// Its Docker container. `None`: it runs as a process of the node.
    #[serde(default)]
    pub docker: Option<DockerSpec>,
    /// Its root directory, if it runs as a process. It is then isolated too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<ImageSpec>,
    /// What the node adds to each of its images.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub node_files: Vec<ImageMount>,
    /// As in task.proto.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starts_containers: bool,
    /// The person or token that has launched it. Empty: a user of the allocator's machine.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub principal: String,
    /// The entry of the node's cache that its variables name for uv, pip and conda.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub package_cache: Option<PathBuf>,
    /// Its checks and its time limit.
    #[serde(default, rename = "duties")]
    pub monitoring: Monitoring,
    /// Whether it is inside another container, or contains others.
    #[serde(default)]
    pub nesting: Nesting,
    /// The tasks that run in its place, one after the other.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub batch: Vec<super::BatchTask>,
    /// `None`: its framework is not a job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobOfTask>,
    /// Whether it fails if the kernel kills any of its processes for memory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fails_on_memory_kill: bool,
    /// The caller's description of the task.
    #[serde(default)]
    pub payload: String,
}

/// As `SandboxImage` of container.proto.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageSpec {
    pub reference: String,
    pub login: String,
    pub replaces_entrypoint: bool,
    pub force_pull: bool,
    pub is_unified: bool,
    pub directories: Vec<PathBuf>,
    #[serde(default)]
    pub mounts: Vec<ImageMount>,
    #[serde(default)]
    pub default_variables: BTreeSet<String>,
    /// Known once the node has the image. `None`: the task starts in its sandbox.
    #[serde(skip)]
    pub working_dir: Option<PathBuf>,
}

/// As in container.proto.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageMount {
    pub source: PathBuf,
    pub target: PathBuf,
    pub read_only: bool,
}

impl From<headroom_proto::v1::ImageMount> for ImageMount {
    fn from(mount: headroom_proto::v1::ImageMount) -> Self {
        Self {
            source: mount.source.into(),
            target: mount.target.into(),
            read_only: mount.read_only,
        }
    }
}

/// As `JobContext` of task.proto, without the secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOfTask {
    pub number: u64,
    pub outputs: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub required_outputs: Vec<Selection>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_lease: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub hostfile: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pmi: Option<PmiService>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub checkpoint_directory: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hosts: BTreeMap<String, String>,
}

/// As in task.proto.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PmiService {
    pub port: u32,
    pub ids: Vec<u32>,
}

/// `spec.json`: the spec and further settings for the supervisor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SupervisorSpec {
    /// The container.
    pub spec: ContainerSpec,
    /// The task's working directory.
    pub sandbox: PathBuf,
    /// A short way to it, for HOME.
    #[serde(default)]
    pub home: Option<PathBuf>,
    /// The agent's cgroups, if it has any.
    #[serde(default)]
    pub cgroup: Option<SupervisorCgroup>,
    /// For a Docker container.
    #[serde(default)]
    pub docker: Option<DockerContext>,
    /// How its files are fetched, if it names any.
    #[serde(default)]
    pub fetch: Option<Fetch>,
    /// The bounds on its output files.
    #[serde(default)]
    pub rotation: Rotation,
    /// Names the boot of the node when it was launched. A task without a supervisor's record may have run
    /// before the node's crash.
    #[serde(default)]
    pub boot_id: String,
    /// The node's `lent_disk_floor_mib`, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_floor_bytes: Option<u64>,
}

/// Where the container's group is: the supervisor joins exactly these, or starts nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SupervisorCgroup {
    /// The parent of all the agent's groups.
    pub parent: String,
    /// The controllers it uses.
    pub controllers: Vec<Controller>,
}

/// A spec is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SpecError {
    /// An id that cannot be a directory name.
    #[error("the {which} id {value:?} is not allowed: it {reason}")]
    Id {
        which: &'static str,
        /// As given.
        value: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The command is empty.
    #[error("the command {0}")]
    Command(&'static str),
    /// Invalid settings of a Docker container.
    #[error("{0}")]
    Docker(String),
    /// An environment variable that the kernel or the C library cannot carry.
    #[error("the environment variable {name:?} {reason}")]
    Env {
        name: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// An amount is out of range.
    #[error("{what} is {value}, which is not allowed: {reason}")]
    Quantity {
        what: &'static str,
        /// As given.
        value: String,
        /// What is wrong with it.
        reason: &'static str,
    },
}

impl ContainerSpec {
    /// The paths in its sandbox that its job has declared as results.
    pub fn results(&self) -> &[String] {
        self.job.as_ref().map_or(&[], |job| &job.outputs)
    }

    /// Whether its user has sent files with it, or fetches some from it.
    pub(crate) fn has_users_files(&self) -> bool {
        !self.results().is_empty() || self.uris.iter().any(Uri::is_input)
    }

    /// Whether a result would take in a file of this name at the top of the sandbox, without naming it.
    pub(crate) fn has_result_around(&self, name: &str) -> bool {
        self.results().iter().any(|output| {
            let selection = Selection::of_pattern(output);
            let is_whole_sandbox = Path::new(output).components().all(|it| it == Component::CurDir);
            is_whole_sandbox || selection.pattern().is_some_and(|(_, set)| set.is_match(name))
        })
    }

    /// Whether it is isolated from its node, and does not only have namespaces for its image.
    pub(crate) fn hides_node(&self) -> bool {
        self.isolation.as_ref().is_some_and(Isolation::hides_node)
    }

    /// Its user, by name also if it runs under the number of a person.
    pub fn user_name(&self) -> Option<&String> {
        self.account_name.as_ref().or(self.user.as_ref())
    }

    /// Replaces its user, also in its checks.
    pub fn run_as_number(&mut self, uid: u32) {
        self.account_name = self.user.replace(uid.to_string());
        let health = self.monitoring.health.iter_mut().map(|health| &mut health.check);
        for check in health.chain(&mut self.monitoring.check) {
            if let CheckKind::Command { user, .. } = &mut check.kind {
                user.take_if(|user| self.account_name.as_ref() == Some(user));
            }
        }
    }

    /// The name of its image, of either kind.
    pub fn image_name(&self) -> Option<&str> {
        let of_docker = self.docker.as_ref().map(|docker| docker.image.as_str());
        of_docker.or(self.image.as_ref().map(|image| image.reference.as_str()))
    }

    /// The account that it runs as. Empty: that of its Docker image.
    pub fn account(&self) -> String {
        let of_agent =
            || nix::unistd::User::from_uid(nix::unistd::geteuid()).ok()?.map(|user| user.name);
        match &self.docker {
            Some(docker) => docker.user.clone(),
            None => self.user.clone().or_else(of_agent),
        }
        .unwrap_or_default()
    }

    /// Checks everything that can be checked without the machine.
    pub fn validate(&self) -> Result<(), SpecError> {
        for (which, value) in
            [("container", &self.id), ("framework", &self.framework), ("task", &self.task)]
        {
            check_id(which, value)?;
        }
        if self.id == LATEST {
            let (value, reason) = (self.id.clone(), "is the name of the newest one");
            return Err(SpecError::Id { which: "container", value, reason });
        }
        check_id("agent", &self.agent)?;
        self.check_batch()?;
        if let Some(outer) = self.outer() {
            check_id("executor", &outer.executor)?;
            check_id("outer container", &outer.container)?;
        }
        match &self.docker {
            Some(_) if self.requirements.is_some() => {
                return Err(SpecError::Command(
                    "has requirements, which a Docker container cannot get",
                ));
            }
            Some(docker) => docker.validate().map_err(SpecError::Docker)?,
            None if self.is_outer() || self.image.is_some() => {}
            None => self.command.check_program()?,
        }
        self.mounts.iter().try_for_each(Volume::validate).map_err(SpecError::Docker)?;
        self.command.check_words()?;
        self.env.iter().try_for_each(|(name, value)| check_env(name, value))?;
        check_cpus("request_cpus", self.request_cpus, false)?;
        if let Some(limit) = self.limit_cpus {
            check_cpus("limit_cpus", limit, true)?;
        }
        if self.pids_limit == Some(0) {
            let (value, reason) = ("0".to_owned(), "the command itself is a process");
            return Err(SpecError::Quantity { what: "pids_limit", value, reason });
        }
        if self.shares_limits() { Ok(()) } else { self.check_memory() }
    }

    fn check_batch(&self) -> Result<(), SpecError> {
        if !self.batch.is_empty() && !self.can_be_batch() {
            let reason = "is that of a batch, which must be a process without checks";
            return Err(SpecError::Id { which: "task", value: self.task.clone(), reason });
        }
        self.batch.iter().try_for_each(|one| {
            check_id("task", &one.task)?;
            one.env.iter().try_for_each(|(name, value)| check_env(name, value))
        })
    }

    fn check_memory(&self) -> Result<(), SpecError> {
        let reason = if self.memory_bytes == 0 {
            "nothing runs without memory"
        } else if self.docker.is_some() && self.memory_bytes < DockerSpec::LEAST_MEMORY_BYTES {
            "a Docker container does not start with less than 6 MiB"
        } else {
            return Ok(());
        };
        let value = self.memory_bytes.to_string();
        Err(SpecError::Quantity { what: "memory_bytes", value, reason })
    }
}

impl Command {
    /// Without arguments. A line for the shell may begin with the value of a variable, so it is `sh`.
    pub fn program(&self) -> &str {
        match self {
            Command::Shell(_) => "sh",
            Command::Argv(argv) => argv.first().map_or("", String::as_str),
        }
    }

    /// For people, and cut if it is long.
    pub fn line(&self) -> String {
        const MAX_CHARS: usize = 2_000;
        let quoted = |word: &String| match self {
            Command::Argv(_) if word.is_empty() || word.contains(char::is_whitespace) => {
                format!("'{word}'")
            }
            _ => word.clone(),
        };
        let line = self.words().iter().map(quoted).collect::<Vec<_>>().join(" ");
        let line = headroom_server::redaction::redact_urls(&line);
        match line.char_indices().nth(MAX_CHARS) {
            Some((end, _)) => format!("{}...", &line[..end]),
            None => line,
        }
    }

    fn words(&self) -> &[String] {
        match self {
            Command::Shell(line) => std::slice::from_ref(line),
            Command::Argv(words) => words,
        }
    }

    fn check_program(&self) -> Result<(), SpecError> {
        match self.words().first() {
            Some(word) if !word.is_empty() => Ok(()),
            _ => Err(SpecError::Command("is empty")),
        }
    }

    fn check_words(&self) -> Result<(), SpecError> {
        match self.words().iter().any(|word| word.contains('\0')) {
            true => Err(SpecError::Command("holds a NUL character")),
            false => Ok(()),
        }
    }
}

fn check_id(which: &'static str, value: &str) -> Result<(), SpecError> {
    name_error(value)
        .map_or(Ok(()), |reason| Err(SpecError::Id { which, value: value.into(), reason }))
}

fn check_env(name: &str, value: &str) -> Result<(), SpecError> {
    let reason = if name.is_empty() {
        "has no name"
    } else if name.contains('=') {
        "has an '=' in its name"
    } else if name.contains('\0') || value.contains('\0') {
        "holds a NUL character"
    } else {
        return Ok(());
    };
    Err(SpecError::Env { name: name.to_owned(), reason })
}

fn check_cpus(what: &'static str, cpus: f64, above_zero: bool) -> Result<(), SpecError> {
    let reason = if !cpus.is_finite() {
        "it is not a number"
    } else if cpus < 0.0 {
        "it is negative"
    } else if above_zero && cpus == 0.0 {
        "a task without CPU never ends"
    } else {
        return Ok(());
    };
    Err(SpecError::Quantity { what, value: cpus.to_string(), reason })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::containers::Outer;

    pub(crate) fn spec() -> ContainerSpec {
        ContainerSpec {
            id: "c1".into(),
            agent: "a1".into(),
            framework: "f1".into(),
            task: "t1".into(),
            name: "t".into(),
            command: Command::Shell("true".into()),
            uris: Vec::new(),
            batch: Vec::new(),
            job: None,
            fails_on_memory_kill: false,
            one_output: false,
            requirements: None,
            exec_prefix: Vec::new(),
            env: BTreeMap::new(),
            user: None,
            class: Class::Guaranteed,
            request_cpus: 0.1,
            limit_cpus: None,
            memory_bytes: 1 << 20,
            pids_limit: None,
            grace_ms: 1_000,
            no_new_privs: false,
            isolation: None,
            image: None,
            principal: String::new(),
            package_cache: None,
            node_files: Vec::new(),
            starts_containers: false,
            account_name: None,
            replaced_files: Default::default(),
            volumes: Vec::new(),
            mounts: Vec::new(),
            gpus: Vec::new(),
            gpu_minors: None,
            docker: None,
            monitoring: Monitoring::default(),
            nesting: Nesting::default(),
            payload: String::new(),
        }
    }

    #[test]
    fn ids_that_are_not_directory_names_are_refused() {
        assert_eq!(spec().validate(), Ok(()));
        for bad in ["", ".", "..", "a/b", "a\\b", "a\nb", &"x".repeat(256)] {
            let error = ContainerSpec { task: bad.to_owned(), ..spec() }.validate();
            assert!(matches!(error, Err(SpecError::Id { which: "task", .. })), "{bad:?}");
        }
        for good in ["a.b", "...", "é", &"x".repeat(255)] {
            assert_eq!(ContainerSpec { task: good.to_owned(), ..spec() }.validate(), Ok(()));
        }
    }

    #[test]
    fn commands_env_and_quantities_are_checked() {
        for bad in [
            Command::Shell(String::new()),
            Command::Argv(vec![]),
            Command::Argv(vec!["a".into(), "\0".into()]),
        ] {
            assert!(ContainerSpec { command: bad, ..spec() }.validate().is_err());
        }
        for (name, value) in [("", "x"), ("A=B", "x"), ("A", "\0")] {
            let env = BTreeMap::from([(name.to_owned(), value.to_owned())]);
            assert!(ContainerSpec { env, ..spec() }.validate().is_err(), "{name:?}");
        }
        assert!(ContainerSpec { request_cpus: f64::NAN, ..spec() }.validate().is_err());
        assert!(ContainerSpec { limit_cpus: Some(0.0), ..spec() }.validate().is_err());
        assert!(ContainerSpec { memory_bytes: 0, ..spec() }.validate().is_err());
        let docker = Some(DockerSpec { image: "i".into(), ..DockerSpec::default() });
        let small = ContainerSpec { docker, memory_bytes: 2 << 20, ..spec() };
        assert!(small.validate().expect_err("too small").to_string().contains("6 MiB"));
        let inner = |shares_limits| {
            let (executor, container) = ("e".into(), "c".into());
            let outer = Outer { executor, container, shares_limits, shared: Vec::new() };
            ContainerSpec { nesting: Nesting::Inner(outer), ..small.clone() }
        };
        assert!(inner(false).validate().is_err());
        assert_eq!(inner(true).validate(), Ok(()));
    }
}
