//! What the layers below Mesos' API know of it.

pub mod master;
pub mod operator_table;
pub mod support;
pub mod traits;
