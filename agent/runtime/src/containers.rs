//! What a container is: its specification, its directories, and what it sees of its node. The containerizer starts it,
//! and a supervisor runs it.

pub mod batch;
mod checks;
pub(crate) mod disk;
pub mod docker;
mod error;
mod image;
mod isolation;
pub(crate) mod layout;
pub(crate) mod nesting;
pub mod output_files;
mod python_environment;
mod remover;
mod results;
mod short_paths;
pub(crate) mod spec;
pub mod state_files;
pub mod supervisor_error;
mod temporary_dirs;
pub mod time_file;
mod unsaved_checkpoint;
#[allow(unsafe_code, reason = "it changes the groups of a single thread")]
pub mod user;
pub(crate) mod volume;

pub use batch::BatchTask;
pub use checks::{Check, CheckKind, HealthCheck, Monitoring, Tolerance, Warning};
pub use disk::{BELOW_FLOOR, Floors, free_and_floor, is_below_floor, is_remote, needs_cleanup};
pub use disk::{MIN_FREE_INODES, can_keep_results, free_for_launch};
pub use error::ContainerError;
pub use headroom_agent_core::disk_space::MIN_FREE_BYTES;
pub use image::DRIVER_LIBRARIES;
pub use isolation::{Isolation, IsolationMode, IsolationSettings, local_proof};
pub use isolation::{IsolationPolicy, Launcher, Scope, private_dir};
pub use layout::{LATEST, Layout};
pub(crate) use nesting::outer_sandbox;
pub use nesting::{Nesting, Outer, Shared};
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
