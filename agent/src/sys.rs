//! System calls and kernel interfaces that `nix` lacks. Nothing here knows about tasks.

pub mod block;
pub(crate) mod bpf;
pub mod clock;
pub mod cpu_list;
pub(crate) mod file;
pub(crate) mod inherited;
pub mod memory;
pub(crate) mod mount_api;
pub(crate) mod mutex;
pub mod parse;
pub(crate) mod pidfd;
pub mod poller;
pub(crate) mod priority;
pub(crate) mod reader_at;
pub(crate) mod safe_path;
#[macro_use]
mod stderr;
pub(crate) mod subnet;
pub(crate) mod unix_socket;
pub(crate) mod vfork;
pub(crate) mod xattr;
