//! The tables in which the model keeps its items. They know nothing of the cluster.

pub(crate) mod lookup;
pub(crate) mod slots;
pub(crate) mod table;
