//! Values that know nothing of the cluster: amounts, ids, time, and the tables that everything stands
//! in.

pub mod ids;
pub mod kind;
pub(crate) mod lookup;
pub mod names;
pub mod ports;
pub mod resources;
pub(crate) mod scale;
pub(crate) mod slots;
pub(crate) mod table;
pub mod time;
