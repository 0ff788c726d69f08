//! Packs and unpacks the tar archives of inputs, results, checkpoints and `headroom cp`. docs/reference/files.md says
//! what they keep.
//!
//! A [`Listing`] has the files below a [`Root`] that go into one archive. The same files give the same archive, so a
//! node can send again what the store has lost.
#![cfg_attr(not(test), deny(unsafe_code))]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod content;
mod error;
mod listing;
mod modified;
mod relocation;
mod root;
mod selection;
mod sparse;
#[cfg(test)]
mod tests;
mod unpacker;

pub use error::PackError;
pub use listing::CopyLimits;
pub use listing::Listing;
pub use modified::Modified;
pub use relocation::append_below;
pub use root::{Root, TemporaryDir};
pub use selection::{RESULT_PREFIX, Selection, matches};
pub use unpacker::{Unpacker, make_writable, move_tree};
