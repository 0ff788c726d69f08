//! What the layers below Mesos' API know of it.

pub(crate) mod master;
pub(crate) mod operator_table;
pub(crate) mod support;
pub(crate) mod traits;
