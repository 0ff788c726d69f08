//! The gRPC API for frameworks, and what Mesos' scheduler API (`mesos/scheduler`) shares with it.

pub mod grpc;
pub mod subscription;

/// Maximum size of a call from a framework, in bytes. Some frameworks send programs with their tasks.
pub const MAX_CALL_BYTES: usize = 32 << 20;
