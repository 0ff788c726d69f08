//! Containers: a command with its cgroup, its sandbox and its supervisor.
//!
//! Owns what a container is (spec, directories, validation) and starting it. What its supervisor
//! runs, a process (`supervisor`) or a Docker container (`docker`), is all that differs. Does not
//! decide what runs, and does not watch: the caller waits on the supervisor's pidfd.

pub mod batch;
mod checks;
mod discard;
mod disk;
pub mod docker;
mod error;
mod image;
mod isolation;
mod launch;
mod layout;
mod nesting;
mod network_filter;
mod process;
mod promote;
mod python_environment;
mod remover;
mod results;
mod short_paths;
pub mod signal;
mod spec;
mod status;
mod temporary_dirs;
pub mod time_file;
mod unsaved_checkpoint;
mod volume;

pub use batch::BatchTask;
pub use checks::{Check, CheckKind, HealthCheck, Monitoring, Tolerance, Warning};
pub use disk::{BELOW_FLOOR, Floors, free_and_floor, is_below_floor, is_remote, needs_cleanup};
pub use disk::{MIN_FREE_INODES, can_keep_results, free_for_launch};
pub use error::ContainerError;
pub use headroom_agent_core::disk_space::MIN_FREE_BYTES;
pub use image::DRIVER_LIBRARIES;
pub use isolation::{Isolation, IsolationMode, IsolationSettings, local_proof};
pub use isolation::{IsolationPolicy, Launcher, Scope, private_dir};
pub use launch::Containerizer;
pub use layout::{LATEST, Layout};
pub(crate) use nesting::outer_sandbox;
pub use nesting::{Nesting, Outer, Shared};
pub use network_filter::LazyNetworkFilter;
pub use process::Container;
pub use process::age_of;
pub(crate) use python_environment::PythonEnvironment;
pub use python_environment::Requirements;
pub use remover::Remover;
pub use results::{WORKING_DIR_ATTRIBUTE, is_output};
pub use spec::{
    Command, ContainerSpec, ImageMount, ImageSpec, JobOfTask, PmiService, SpecError,
    SupervisorCgroup, SupervisorSpec,
};
pub(crate) use temporary_dirs::{IMAGE_CHANGES_DIR, TEMPORARY_DIRS, temporary_dir};
pub use volume::{VolumeSpec, destroy as destroy_volume};
