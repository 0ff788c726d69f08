//! The agent's own HTTP server, on a separate thread: what it answers, it answers as Mesos' agents
//! do, with and without the prefix `/slave(1)`.
//!
//! To add pages: a file here with a function that makes a [`Router`], merged in [`router`].

mod connections;
mod files;
mod listener;
mod listing;
mod middleware;
mod resources;
mod response;
mod sandbox;
mod snapshot;
mod sources;
mod state;
mod statistics;
mod status;

pub use connections::{MAX_CONNECTIONS, run};
pub use headroom_proto::mesos::files::MAX_READ_BYTES;
pub use listener::{DEFAULT_LISTEN, ListenError, WebListener};
pub use sandbox::MAX_ENTRIES;
pub use sources::{About, MIN_AGE, Sources};

use axum::Router;

/// All pages of an agent.
pub fn router(sources: &Sources) -> Router {
    Router::new()
        .merge(status::router(sources.clone()))
        .merge(files::router(sources.about.layout.clone()))
        .merge(state::router(sources.clone()))
        .merge(statistics::router(sources.clone()))
        .merge(snapshot::router(sources.clone()))
}
