//! What the tests of all crates share.

mod privileges;
mod program;
mod reference;
mod skip;

pub use privileges::{is_privileged, missing_privilege};
pub use program::{copy_program, link_program, write_script};
pub use reference::{check_reference, table};
pub use skip::report_skip;
