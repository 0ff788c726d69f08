//! `libmesos.so`: the native half of Mesos' Java classes, so that Spark, Flink and other frameworks
//! written for them run on Headroom unchanged.
//!
//! A framework names the library in `MESOS_NATIVE_JAVA_LIBRARY`. Its MesosSchedulerDriver then
//! speaks Mesos' scheduler API over HTTP or HTTPS.

mod callbacks;
pub mod calls;
mod credential;
mod driver;
mod encryption;
mod http;
mod java;
mod launch;
pub mod library;
mod link;
pub mod natives;
mod place;
mod task_status;
mod wire;
