//! What the allocator stores and remembers, and its place in the election.

pub(crate) mod bucket;
pub(crate) mod candidacy;
pub(crate) mod ensemble_acls;
pub mod history;
pub(crate) mod lease;
pub(crate) mod peers;
pub mod registry;
pub(crate) mod session_timeout;
pub(crate) mod spare_space;
pub(crate) mod state_file;
pub mod store_claim;
pub(crate) mod task_archive;
pub(crate) mod view;
