//! Short runs of the fault simulations.

mod cluster;
mod guard;
