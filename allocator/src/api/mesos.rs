//! Shared code of the HTTP servers for Mesos' API: formats and status codes, paths, resources, and
//! the description of the allocator as a master.

pub(crate) mod attribute;
pub(crate) mod chunked;
pub(crate) mod http;
pub(crate) mod master;
pub(crate) mod node;
pub(crate) mod operation;
pub(crate) mod operator;
pub(crate) mod paths;
pub(crate) mod resources;
pub(crate) mod scheduler;
pub(crate) mod stream_abort;
