//! What is stored of a job: its framework's whole description, because the core stores only a part of that.

use crate::convert::{Wrong, wrong};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use headroom_allocator_core::command::MAX_FRAMEWORK_INFO_BYTES;
use headroom_proto::v1::{
    self, Constraint, ConstraintGroup, NodeFact,
    constraint::{Predicate, Selector},
};
use prost::Message as _;
use std::io::{self, Read as _, Write as _};

/// Maximum size of a description before it is compressed. The services of a large Compose file repeat each other.
const MAX_JOB_BYTES: usize = 256 << 10;
/// What the core counts besides: the framework's name, role and user.
const BYTES_FOR_NAMES: usize = 1 << 10;
/// The description of an array is written again for each exit, so a longer one is compressed.
const MAX_PLAIN_ARRAY: usize = 1_000;
/// No protobuf message begins so: the first byte has the wire type 7, which does not exist.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// The bytes to store; none without a job.
pub(crate) fn encode(info: &v1::FrameworkInfo) -> Vec<u8> {
    if info.job.is_none() {
        return Vec::new();
    }
    let plain = v1::FrameworkInfo { framework_id: String::new(), ..info.clone() }.encode_to_vec();
    // What fits stays plain, for earlier releases. What is too large stays plain too, and the core refuses it.
    let is_large = (MAX_FRAMEWORK_INFO_BYTES - BYTES_FOR_NAMES..).contains(&plain.len());
    let mut tasks = info.job.iter().flat_map(|job| &job.tasks);
    if (is_large || tasks.any(|one| one.ends.len() > MAX_PLAIN_ARRAY))
        && plain.len() <= MAX_JOB_BYTES
    {
        return compress(&plain).unwrap_or(plain);
    }
    plain
}

fn compress(plain: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(plain)?;
    encoder.finish()
}

/// The description, and its job.
pub(crate) fn decode(stored: &[u8]) -> Result<(v1::FrameworkInfo, v1::Job), Wrong> {
    let mut plain = Vec::new();
    let stored = if stored.starts_with(&GZIP_MAGIC) {
        let read = GzDecoder::new(stored).take(MAX_JOB_BYTES as u64).read_to_end(&mut plain);
        read.map_err(|error| wrong("framework.job", error))?;
        &plain[..]
    } else {
        stored
    };
    let info = v1::FrameworkInfo::decode(stored).map_err(|fault| wrong("framework.job", fault))?;
    let job = info.job.clone().ok_or_else(|| wrong("framework.job", "is missing"))?;
    Ok((info, job))
}

/// Whether the allocator starts all tasks, and need not wait for the client.
pub(super) fn starts_at_once(stored: &[u8]) -> bool {
    decode(stored).is_ok_and(|(_, job)| job.starts_at_once)
}

/// The description of a framework that takes offers of this node only.
pub(super) fn on_node(mut info: v1::FrameworkInfo, hostname: &str) -> v1::FrameworkInfo {
    if hostname.is_empty() {
        return info;
    }
    if info.constraints.is_empty() {
        info.constraints.push(ConstraintGroup::default());
    }
    for group in &mut info.constraints {
        group.constraints.push(Constraint {
            selector: Some(Selector::Fact(NodeFact::Hostname.into())),
            predicate: Some(Predicate::Equals(hostname.to_owned())),
        });
    }
    info
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_tasks(count: usize) -> v1::FrameworkInfo {
        let task = v1::JobTask { service: "x".repeat(1_500), ..v1::JobTask::default() };
        let job = Some(v1::Job { tasks: vec![task; count], ..v1::Job::default() });
        v1::FrameworkInfo { job, ..v1::FrameworkInfo::default() }
    }

    #[test]
    fn only_a_job_that_would_not_fit_is_compressed() {
        assert_eq!(encode(&with_tasks(40)), with_tasks(40).encode_to_vec());
        let stored = encode(&with_tasks(100));
        assert!(stored.len() < MAX_FRAMEWORK_INFO_BYTES);
        assert_eq!(decode(&stored).expect("a job").0, with_tasks(100));
        assert!(encode(&with_tasks(200)).len() > MAX_JOB_BYTES);
    }
}
