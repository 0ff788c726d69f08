//! What the tests of all crates share.

mod reference;
mod skip;

pub use reference::{check_reference, table};
pub use skip::report_skip;
