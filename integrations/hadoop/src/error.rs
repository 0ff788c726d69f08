//! Errors of YARN on Headroom. Each names the next step.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use headroom_client::ClientError;

use crate::label_step::{LABEL, LabelStep};
use crate::team::TeamError;
use crate::versions::{HADOOP, JAVA};

/// The reason why YARN does not run.
#[derive(Debug, thiserror::Error)]
pub enum YarnError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Team(#[from] TeamError),
    #[error(transparent)]
    Store(Box<dyn Error + Send + Sync>),
    #[error(
        "YARN without Kerberos trusts whoever reaches it: they could run programs as you on the lent \
         nodes, and read what your containers keep there"
    )]
    Unauthenticated,
    #[error(
        "this YARN could start application masters on lent nodes, where a preemption can fail their applications"
    )]
    MastersOnLentNodes { steps: Vec<LabelStep> },
    #[error(
        "the ResourceManager has not accepted the node label {LABEL} of {node_id}, so it could start application masters there"
    )]
    Unlabelled { node_id: String },
    #[error(
        "the NodeManagers of {} run with another image or other archives",
        directory.display()
    )]
    OtherSoftware { directory: PathBuf },
    #[error("no active ResourceManager answers: {0}")]
    ManagerAway(String),
    #[error("the ResourceManager has been away for more than {seconds} s: {why}")]
    ManagerStaysAway { seconds: u64, why: String },
    #[error("{times} NodeManagers in a row failed to start, the last one on {hostname}: {why}")]
    NodeManagerFails { times: u32, task: String, hostname: String, why: String },
    #[error(
        "cannot sign off {node_id} at {tracker}, so its containers run again only when it expires: {source}"
    )]
    SignOff { node_id: String, tracker: String, source: io::Error },
    #[error("another YARN, at {url}, runs from {}", directory.display())]
    AnotherRuns { directory: PathBuf, url: String },
    #[error("Headroom has no Hadoop here to submit jobs to the YARN of {}", configuration.display())]
    NoClient { configuration: PathBuf },
    #[error("there is no Java here: {program} cannot be run ({source})")]
    NoJava { program: String, source: io::Error },
    #[error("Hadoop needs Java {} to {}, and {program} is {found}", JAVA.start(), JAVA.end())]
    JavaVersion { program: String, found: String },
    #[error("Maven, which fetches Hadoop {HADOOP}, cannot be run ({source})")]
    NoMaven { source: io::Error },
    #[error("Maven cannot fetch Hadoop {HADOOP}: {said}")]
    Fetch { said: String },
    #[error("{} is no Hadoop: it has no hadoop-common jar", home.display())]
    NoHadoop { home: PathBuf },
    #[error("{} is Hadoop {found}, and only 3.4 is supported", home.display())]
    HadoopVersion { home: PathBuf, found: String },
    #[error("{} has no {name} jar", home.display())]
    Incomplete { home: PathBuf, name: &'static str },
    #[error("this machine's name, {hostname}, has no address, and Hadoop needs one")]
    NoAddress { hostname: String },
    #[error("port {port} is taken, and YARN needs the ports {first} to {last}")]
    PortTaken { port: u16, first: u16, last: u16 },
    #[error("another `headroom yarn up` uses {}", directory.display())]
    Locked { directory: PathBuf },
    #[error("no YARN runs from {}", directory.display())]
    NotRunning { directory: PathBuf },
    #[error("the cluster is too small: {0}")]
    TooSmall(String),
    #[error("the ResourceManager ended {times} times in a row; the last one was {task}")]
    ManagerFails { times: u32, task: String },
    #[error("task {task} still runs")]
    StillRuns { task: String },
    #[error("the ResourceManager answers with an error: {0}")]
    Rest(String),
    #[error("{action} {}: {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
}

impl YarnError {
    pub(crate) fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        move |source| YarnError::Io { action, path: path.into(), source }
    }

    /// The next step for the user.
    #[must_use]
    pub fn next(&self) -> Option<String> {
        let step = match self {
            YarnError::NoJava { .. } | YarnError::JavaVersion { .. } => {
                "install one (Debian: openjdk-17-jre-headless), or set JAVA_HOME to it"
            }
            YarnError::NoMaven { .. } => {
                "install it (Debian: maven), or name an unpacked Hadoop 3.4 with --hadoop-home"
            }
            YarnError::Fetch { .. } => {
                "try again, which continues; or name an unpacked Hadoop 3.4 with --hadoop-home"
            }
            YarnError::NoHadoop { .. }
            | YarnError::HadoopVersion { .. }
            | YarnError::Incomplete { .. } => {
                "name an unpacked Hadoop 3.4, or leave --hadoop-home out to fetch one"
            }
            YarnError::NoAddress { hostname } => {
                return Some(format!("add the line `127.0.1.1 {hostname}` to /etc/hosts"));
            }
            YarnError::PortTaken { .. } => "name the first of five free ports with --port",
            YarnError::Locked { .. } => "end that one first, or name another --dir",
            YarnError::NotRunning { .. } => "`headroom yarn up` starts it; --dir names another",
            YarnError::TooSmall(_) => "`headroom status` shows the nodes",
            YarnError::ManagerFails { task, .. } => {
                return Some(format!("`headroom logs {task} --stderr` says why"));
            }
            YarnError::StillRuns { .. } => "`headroom why` and `headroom status` say more",
            YarnError::Team(TeamError::NoYarnSite { .. }) => {
                "name your Hadoop's configuration folder, as in HADOOP_CONF_DIR"
            }
            YarnError::Team(TeamError::NoAddress { .. } | TeamError::BadAddress { .. }) => {
                "set it to the name by which the nodes reach the ResourceManager"
            }
            YarnError::Team(TeamError::Unsupported { .. }) => {
                "without --join, `headroom yarn up` runs a YARN of your own"
            }
            YarnError::Unauthenticated => {
                "add --allow-unauthenticated if only people whom you trust reach the ResourceManager and the nodes"
            }
            YarnError::MastersOnLentNodes { steps } => {
                let steps: Vec<_> = steps.iter().map(|step| format!("\n  - {step}")).collect();
                return Some(format!("have its administrator do this:{}", steps.concat()));
            }
            YarnError::Unlabelled { .. } => {
                "the ResourceManager's log says why; then repeat the command"
            }
            YarnError::OtherSoftware { .. } => {
                "stop them with `headroom yarn down`, and repeat the command"
            }
            YarnError::ManagerAway(_) | YarnError::ManagerStaysAway { .. } => {
                "check that it runs and that this machine reaches it, and repeat the command"
            }
            YarnError::NodeManagerFails { task, .. } => {
                return Some(format!("`headroom logs {task} --stderr` has its log"));
            }
            YarnError::AnotherRuns { .. } => {
                "repeat the command that started it, stop it with `headroom yarn down`, or name another --dir"
            }
            YarnError::NoClient { .. } => "use your own `hadoop jar`",
            YarnError::Team(TeamError::Site(_))
            | YarnError::Store(_)
            | YarnError::SignOff { .. }
            | YarnError::Client(_)
            | YarnError::Rest(_)
            | YarnError::Io { .. } => return None,
        };
        Some(step.into())
    }
}
