//! The services for agents, frameworks, operators, browsers and Prometheus.

pub mod agents;
pub(crate) mod events;
pub mod frameworks;
pub mod http;
pub(crate) mod images;
pub mod jobs;
pub(crate) mod limits;
pub(crate) mod members;
pub(crate) mod mesos;
pub mod metrics;
pub mod operator;
pub(crate) mod pools;
pub(crate) mod reflection;
pub(crate) mod secrets;
pub(crate) mod store;
mod user_share;
pub(crate) mod web_ui;
