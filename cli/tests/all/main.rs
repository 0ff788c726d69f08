//! The command line against a small stand-in for a cluster, which misbehaves on request.

mod fake_cluster;
mod run;
mod top;
