//! System calls and kernel interfaces that `nix` lacks. Nothing here knows about tasks.
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod block;
pub mod boot;
pub mod bpf;
pub mod clock;
pub mod cpu_list;
pub mod file;
pub mod inherited;
pub mod memory;
pub mod mount_api;
pub mod mutex;
pub mod parse;
pub mod pidfd;
pub mod poller;
pub mod priority;
pub mod reader_at;
pub mod removal;
pub mod safe_path;
mod stderr;
pub mod subnet;
pub mod unix_socket;
pub mod vfork;
pub mod xattr;
