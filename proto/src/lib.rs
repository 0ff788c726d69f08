//! Headroom's network protocols: gRPC `headroom.v1` ([`v1`], from `headroom/v1/*.proto`) and the
//! HTTP API of Mesos ([`mesos`], from `mesos/v1/*.proto`).
//!
//! The generated code in `gen/` is committed, so a build needs no protobuf compiler. The test
//! `tests/drift` compares it with the `.proto` files; `HEADROOM_REGENERATE=1` makes it write.
#![forbid(unsafe_code)]

pub mod amounts;
mod codec;
pub mod events;
pub mod images;
pub mod jobs;
pub mod json;
pub mod mesos;
mod owners;

/// The largest message between an agent and the allocator, both ways. What their doors accept is
/// smaller, so that the link carries all of it.
pub const MAX_LINK_MESSAGE_BYTES: usize = 64 << 20;

/// Maximum number of `Exec` calls that an agent serves at once.
pub const MAX_EXEC_SESSIONS: usize = 64;

/// The most ranges in `NodeReport.owner_ports`.
pub const MAX_OWNER_PORT_RANGES: usize = 256;

/// Messages and services of `headroom.v1`.
#[allow(clippy::all, unreachable_pub, unused_qualifications, rust_2018_idioms)]
pub mod v1 {
    include!("gen/headroom.v1.rs");
}

impl v1::Launch {
    /// Decodes the task's description.
    ///
    /// # Errors
    /// The bytes are not a task's description.
    pub fn task_info(&self) -> Result<v1::TaskInfo, prost::DecodeError> {
        prost::Message::decode(&*self.task)
    }
}

/// The encoded `FileDescriptorSet` of `headroom.v1`, for server reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("gen/headroom.v1.bin");

/// The description of the HTTP API below `/v1`.
pub const OPENAPI: &str = include_str!("gen/openapi.json");

/// The measurement mode that a letter in `Hello.rung` stands for.
#[must_use]
pub fn measurement_mode(letter: &str) -> &'static str {
    match letter {
        "B" | "C" => "ebpf",
        "E" => "cgroup",
        "F" => "none",
        _ => "unknown",
    }
}
