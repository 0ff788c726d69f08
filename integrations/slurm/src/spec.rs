//! What is stored with a Slurm job, as JSON. Later releases read it, so new fields need defaults.

use crate::{error::Error, limits::Limits, syntax::job_id::TaskNumbers};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use flate2::{
    Compression,
    read::{ZlibDecoder, ZlibEncoder},
};
use nix::sys::signal::Signal;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    io::{BufReader, Read as _},
    os::unix::ffi::OsStringExt as _,
};

/// The label with a job's [`Summary`]. Jobs without it are none of Slurm's.
pub(crate) const LABEL: &str = "slurm";
/// The variable with its [`JobSpec`].
pub(crate) const VARIABLE: &str = "HEADROOM_SLURM_JOB";
/// The size of its value. Linux passes on no variable of more than 128 KiB.
const MAX_SPEC_BYTES: usize = 120 << 10;
/// Slurm's default `max_script_size`.
pub(crate) const MAX_UNPACKED_SPEC_BYTES: usize = 4 << 20;

/// Slurm's `KillWait`.
pub(crate) const KILL_WAIT_S: u64 = 30;

/// The runner kills itself with one of these, to report what no exit code can: the script may use all 256.
pub(crate) const TIMED_OUT: Signal = Signal::SIGALRM;
pub(crate) const NO_OUTPUT_FILE: Signal = Signal::SIGIO;
pub(crate) const REQUEUE: Signal = Signal::SIGVTALRM;
/// Tells the runner that a drain or a move is near. A process without a handler ignores it.
pub(crate) const STOPS_SOON: Signal = Signal::SIGURG;

/// What everybody who sees the job may know.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Summary {
    pub(crate) name: String,
    /// The submitter's name on their own machine.
    pub(crate) login: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) comment: String,
    pub(crate) is_lent: bool,
    /// Besides the one that runs the script.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) other_nodes: u32,
    /// On each node, as are the next two.
    pub(crate) cpus: u32,
    pub(crate) memory_mib: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) gpus: u32,
    /// 0: none, also in the next one.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) time_limit_min: u32,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) max_running: u32,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) no_requeue: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) task_numbers: Option<TaskNumbers>,
}

const fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl Summary {
    /// `None`: it is no Slurm job.
    pub(crate) fn of(job: &headroom_proto::v1::JobRecord) -> Option<Self> {
        serde_json::from_str(job.labels.get(LABEL)?).ok()
    }

    /// For a job that Slurm's commands have not submitted. `None`: the record lacks its request.
    pub(crate) fn of_other(job: &headroom_proto::v1::JobRecord) -> Option<Self> {
        let each = job.task_resources.as_ref()?;
        let is_array = job.kind() == headroom_proto::v1::JobKind::Array;
        let tasks = if is_array { 1 } else { job.counts?.total };
        let nodes = if is_array { 1 } else { job.nodes.len().max(1) as u32 };
        let on_each_node = |amount: f64| (amount * f64::from(tasks) / f64::from(nodes)).ceil();
        Some(Self {
            name: job.name.clone(),
            is_lent: job.revocable,
            other_nodes: nodes - 1,
            cpus: on_each_node(each.cpus) as u32,
            memory_mib: on_each_node(each.memory_mib) as u64,
            gpus: on_each_node(each.gpus) as u32,
            ..Self::default()
        })
    }

    pub(crate) const fn nodes(&self) -> u32 {
        self.other_nodes.saturating_add(1)
    }

    /// The sum over its nodes.
    pub(crate) fn total(&self, on_each: impl Into<u64>) -> u64 {
        on_each.into().saturating_mul(self.nodes().into())
    }

    pub(crate) const fn partition(&self) -> &'static str {
        partition(self.is_lent)
    }
}

pub(crate) const fn partition(is_lent: bool) -> &'static str {
    if is_lent { "lent" } else { "guaranteed" }
}

/// What the runner needs. Only the job's owner and operators see it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct JobSpec {
    pub(crate) summary: Summary,
    /// `None`: the job is `srun` with these arguments, and writes to the task's own outputs.
    pub(crate) script: Option<Bytes>,
    pub(crate) arguments: Vec<Bytes>,
    /// The script's file.
    pub(crate) command: String,
    pub(crate) directory: String,
    pub(crate) environment: BTreeMap<Bytes, Bytes>,
    /// The environment begins with that of a login shell on the node.
    pub(crate) is_login: bool,
    /// File patterns. Empty: none, and for `stderr` the same as `stdout`.
    pub(crate) stdin: String,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    pub(crate) appends: bool,
    /// `srun` on another machine sends its standard input.
    pub(crate) awaits_stdin: bool,
    pub(crate) warning: Option<Warning>,
    /// The defaults of its steps.
    pub(crate) tasks: u32,
    pub(crate) cpus_per_task: u32,
    pub(crate) gpus_per_task: Option<u32>,
    pub(crate) overcommits: bool,
    pub(crate) umask: Option<u32>,
    pub(crate) limits: Limits,
    /// As its user has named it. Empty: none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) image: String,
    /// Its nodes prove this to each other.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) secret: String,
}

impl JobSpec {
    /// The value of [`VARIABLE`]: JSON, which is compressed and in Base64 only if it has to be, because older nodes do
    /// not read that.
    pub(crate) fn encode(&self) -> Result<String, Error> {
        let json = serde_json::to_string(self)
            .map_err(|error| Error::Failed(format!("cannot encode the job: {error}")))?;
        if json.len() <= MAX_SPEC_BYTES {
            return Ok(json);
        }
        let mut packed = Vec::new();
        ZlibEncoder::new(json.as_bytes(), Compression::default())
            .read_to_end(&mut packed)
            .map_err(Error::io("cannot compress the job"))?;
        let text = STANDARD.encode(packed);
        if json.len() > MAX_UNPACKED_SPEC_BYTES || text.len() > MAX_SPEC_BYTES {
            Err(too_large())
        } else {
            Ok(text)
        }
    }

    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let spec = match STANDARD.decode(text) {
            Ok(packed) => serde_json::from_reader(BufReader::new(
                ZlibDecoder::new(&packed[..]).take(MAX_UNPACKED_SPEC_BYTES as u64),
            )),
            Err(_) => serde_json::from_str(text),
        };
        spec.map_err(|error| Error::Failed(format!("the job's description is damaged: {error}")))
    }
}

pub(crate) fn too_large() -> Error {
    Error::Failed(format!(
        "script and environment have more than {} MiB, or {} KiB when compressed; submit a short script that calls this \
         one, or use --export",
        MAX_UNPACKED_SPEC_BYTES >> 20,
        MAX_SPEC_BYTES >> 10
    ))
}

/// `--signal`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Warning {
    pub(crate) signal: i32,
    pub(crate) before_limit_s: u32,
    /// It is for the script, not for the tasks of its steps.
    pub(crate) is_for_batch: bool,
}

/// Any bytes, percent-encoded: scripts and variables need not be UTF-8.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Bytes(String);

impl Bytes {
    pub(crate) fn of(bytes: impl AsRef<OsStr>) -> Self {
        const ENCODED: &AsciiSet = &CONTROLS.add(b'%').remove(b'\n');
        Self(percent_encode(bytes.as_ref().as_encoded_bytes(), ENCODED).collect())
    }

    pub(crate) fn get(&self) -> OsString {
        OsString::from_vec(percent_decode_str(&self.0).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_job_opens_with_its_bytes() {
        let stored = r##"{"summary":{"name":"a","cpus":2},"script":"#!/bin/sh\n# caf%E9 100%25","later":1}"##;
        let spec = JobSpec::parse(stored).expect("a job");
        let script = OsString::from_vec(b"#!/bin/sh\n# caf\xe9 100%".to_vec());
        assert_eq!(
            (spec.summary.cpus, spec.script.as_ref().map(Bytes::get)),
            (2, Some(script.clone()))
        );
        assert_eq!(spec.script, Some(Bytes::of(script)));
    }
}
