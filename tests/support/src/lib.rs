//! What the tests of all crates share.

mod privileges;
mod program;
mod reference;
mod skip;
mod tool_directory;
mod tools;

pub use privileges::{is_privileged, missing_privilege};
pub use program::{copy_program, link_program, write_script};
pub use reference::{check_reference, table};
pub use skip::report_skip;
pub use tool_directory::{ToolDirectory, declare_tools};
pub use tools::{Definition, Installation, SYSTEM_DIRS, Tool, ZOOKEEPER_JAR, find_program};
