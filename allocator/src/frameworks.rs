//! The APIs for frameworks.

pub mod grpc;
mod subscription;

/// Maximum size of a call from a framework, in bytes. Some frameworks send programs with their tasks.
pub const MAX_CALL_BYTES: usize = 32 << 20;
