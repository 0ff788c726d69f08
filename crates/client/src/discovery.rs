//! Finds the leading allocator, for agents, the command line and frameworks.
//!
//! Of several allocators one leads. The others are standbys, and redirect to it. [`Allocators`] is
//! what a person configures: one address, several, or a ZooKeeper ensemble. When a
//! connection breaks, the next one goes to the next leader.

mod address;
mod allocators;
mod cause;
mod diagnosis;
mod ensemble;
mod ensemble_tls;
mod leader_watch;
mod redirects;
mod settings;
mod stream;
mod url;

pub use address::Address;
pub use allocators::Allocators;
pub use cause::root_cause;
pub use ensemble::{NoSession, READABLE_ACL};
pub use redirects::NoLeader;
pub use settings::settings_error;
pub use stream::Stream;
pub use url::EnsembleUrl;
