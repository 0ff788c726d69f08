//! What tests of the whole product start beside a cluster: frameworks, Docker, ZooKeeper, networks.
//!
//! It starts, observes and cleans up; the expectations are in `tests/tests`. Of the product's crates
//! it uses only the wire format, so that it sees what a user sees.

mod abroad;
mod allocators;
mod docker;
mod flink;
mod framework;
mod http;
mod image_registries;
mod java;
mod listener;
mod machine;
mod memory;
mod mesos;
mod network;
mod older_zookeeper;
mod program;
mod reference_cluster;
mod registry;
mod slow_link;
mod small_disk;
mod small_ensemble;
mod spark;
mod spark_user;
mod team_hadoop;
mod yarn;
mod zookeeper;

use headroom_harness::{cgroups, cluster, command, daemon, guard, ports, wait, workspace};

pub use abroad::{Abroad, MASTER};
pub use allocators::{Allocators, Hosts, MEASURED_SESSION, SESSION};
pub use cgroups::{OwnCgroups, uses_only_cgroup_v2};
pub use cluster::{Cluster, Settings, logged_address, up_command};
pub use command::{Done, Started};
pub use daemon::{Daemon, program};
pub use docker::{Docker, IMAGE};
pub use flink::Flink;
pub use framework::{Framework, task};
pub use headroom_harness::{Json, can_identify_tasks, can_run, receiver::Receiver};
pub use http::{get, get_json, try_get};
pub use image_registries::ImageRegistries;
pub use java::{compile, source};
pub use listener::Listener;
pub use machine::{Machine, Shell};
pub use memory::Memory;
pub use mesos::{MesosFramework, NoEvent};
pub use network::{Link, Network};
pub use ports::free_port;
pub use program::Program;
pub use reference_cluster::{FaultyCluster, Host, NodeSize, ReferenceCluster};
pub use registry::Registry;
pub use small_disk::SmallDisk;
pub use small_ensemble::SmallEnsemble;
pub use spark::Spark;
pub use spark_user::SparkUser;
pub use team_hadoop::TeamHadoop;
pub use wait::{LONG, wait_for, wait_or, wait_until};
pub use workspace::Workspace;
pub use yarn::{Yarn, has_spark, parts, succeeded};
pub use zookeeper::ZooKeeper;
