//! What the allocator stores and remembers, and its place in the election.

pub mod bucket;
pub(crate) mod ensemble_acls;
pub mod history;
pub mod lease;
pub mod peers;
pub mod registry;
pub(crate) mod session_timeout;
pub mod spare_space;
pub mod state_file;
pub mod store_claim;
pub mod task_archive;
pub mod view;
