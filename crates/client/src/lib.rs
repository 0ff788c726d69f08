//! The client side of the scheduler API: the connection to the allocator, and a framework with its
//! session. This crate makes no decisions.
#![forbid(unsafe_code)]

mod backoff;
mod client;
pub mod directories;
pub mod discovery;
mod error;
pub mod exit_code;
mod fit;
pub mod scheduler;
mod session;
pub mod terminal;
pub mod text;

pub use client::Client;
pub use discovery::{Allocators, NoLeader, Stream};
pub use error::{ClientError, Outage, is_transport};
pub use fit::{take, with_resources};
pub use session::{Events, Framework};
