//! Hadoop YARN as an ordinary framework, with NodeManager tasks that are sized by offers. They run beside a
//! ResourceManager task (`one_machine`), or on many nodes for a team's own ResourceManager (`joined`). `scaling` and
//! `resizing` decide; the other modules do what they say.
#![forbid(unsafe_code)]

mod capacity;
mod configuration;
mod daemon;
mod directory;
mod download;
mod error;
mod form;
mod hadoop;
mod java;
mod joined;
mod label_step;
mod manager;
mod notice;
mod one_machine;
mod resizing;
mod running;
mod scaling;
mod scheduler;
mod settings;
mod shortage;
mod sign_off;
mod site;
mod size;
mod spell;
mod status;
mod team;
mod up;
mod versions;
mod view;

pub use directory::Directory;
pub use error::YarnError;
pub use label_step::LabelStep;
pub use notice::Notice;
pub use running::{JoinedTeam, Running};
pub use settings::{Join, Machine, NodeFiles, Settings, Store};
pub use site::SiteError;
pub use status::{Applications, NodeStatus, Status, YarnStatus, down, status};
pub use team::{ManagerAddress, Team, TeamError};
pub use up::{join, up};
