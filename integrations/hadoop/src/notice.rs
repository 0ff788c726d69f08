//! What `headroom yarn up` reports while it runs.

use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

/// An event for people, and for programs as JSON.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Notice {
    Fetching {
        version: &'static str,
        files: usize,
    },
    Launching {
        task_id: String,
        hostname: String,
        cpus: f64,
        memory_mib: u64,
        revocable: bool,
    },
    Serving {
        url: String,
        configuration: PathBuf,
    },
    Unauthenticated {
        url: String,
        user: String,
    },
    Joined {
        task_id: String,
        node_id: String,
    },
    SignedOff {
        node_id: String,
    },
    ManagerAway {
        why: String,
    },
    ManagerBack {
        url: String,
    },
    Warning {
        message: String,
    },
    Waiting {
        why: String,
    },
    Resizing {
        task_id: String,
        memory_mib: u64,
        virtual_cores: u64,
    },
    Ending {
        task_id: String,
    },
    TaskEnded {
        task_id: String,
        why: String,
    },
    Disconnected {
        why: String,
    },
    Reconnected {
        framework_id: String,
    },
    Ended {
        #[serde(skip)]
        had_joined: bool,
    },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Fetching { version, files: 0 } => {
                write!(f, "fetching Hadoop {version} from Maven Central, 90 MB, once")
            }
            Notice::Fetching { files, .. } => write!(f, "fetched {files} of about 700 files"),
            Notice::Launching { task_id, hostname, cpus, memory_mib, revocable } => {
                let lent = if *revocable { ", lent" } else { "" };
                write!(f, "launching {task_id} on {hostname} ({cpus} CPUs, {memory_mib} MiB{lent})")
            }
            Notice::Serving { url, configuration } => {
                let configuration = configuration.display();
                write!(f, "YARN serves on {url}; HADOOP_CONF_DIR={configuration}")
            }
            Notice::Unauthenticated { url, user } => write!(
                f,
                "joining {url}; whoever reaches it can run programs as {user} on the lent nodes"
            ),
            Notice::Joined { task_id, node_id } => write!(f, "{task_id} has joined as {node_id}"),
            Notice::SignedOff { node_id } => {
                write!(f, "signed off {node_id}; its containers run again elsewhere")
            }
            Notice::ManagerAway { why } => {
                write!(f, "{why}; trying again, and the NodeManagers go on")
            }
            Notice::ManagerBack { url } => write!(f, "the ResourceManager answers again at {url}"),
            Notice::Warning { message } => write!(f, "warning: {message}"),
            Notice::Waiting { why } => write!(f, "waiting: {why}"),
            Notice::Resizing { task_id, memory_mib: 0, .. } => {
                write!(f, "{task_id} gets no new containers")
            }
            Notice::Resizing { task_id, memory_mib, virtual_cores } => {
                write!(f, "{task_id} gives containers {memory_mib} MiB and {virtual_cores} cores")
            }
            Notice::Ending { task_id } => write!(f, "ending {task_id}: no application needs it"),
            Notice::TaskEnded { task_id, why } => write!(f, "{task_id} has ended: {why}"),
            Notice::Disconnected { why } => {
                write!(f, "the allocator is gone ({why}), trying again; YARN goes on")
            }
            Notice::Reconnected { framework_id } => {
                write!(f, "found the running YARN, framework {framework_id}")
            }
            Notice::Ended { had_joined: false } => write!(f, "YARN has ended"),
            Notice::Ended { had_joined: true } => {
                write!(f, "the NodeManagers have left the team's YARN")
            }
        }
    }
}
