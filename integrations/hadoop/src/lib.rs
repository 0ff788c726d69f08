//! Hadoop YARN as an ordinary framework: one ResourceManager task, and NodeManager tasks sized by
//! offers. `scaling` and `resizing` decide; the other modules do what they say.
#![forbid(unsafe_code)]

mod capacity;
mod configuration;
mod daemon;
mod directory;
mod download;
mod error;
mod hadoop;
mod java;
mod manager;
mod notice;
mod resizing;
mod running;
mod scaling;
mod scheduler;
mod settings;
mod shortage;
mod size;
mod status;
mod up;
mod versions;
mod view;

pub use directory::Directory;
pub use error::YarnError;
pub use notice::Notice;
pub use running::Running;
pub use settings::Settings;
pub use status::{Applications, NodeStatus, Status, YarnStatus, down, status};
pub use up::up;
