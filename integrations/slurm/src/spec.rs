//! What is stored with a Slurm job, as JSON. Later releases read it, so new fields need defaults.

use crate::{
    error::Error,
    layout::{
        job::MAX_NODES,
        shape::{Gpus, Size},
        step,
    },
    limits::Limits,
    syntax::job_id::TaskNumbers,
};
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
    iter::{repeat, repeat_n},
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
pub(crate) const CANNOT_START: Signal = Signal::SIGIO;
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
    /// The name by which it has asked for its partition, if that is an alias.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) partition_alias: Option<String>,
    /// Besides the one that runs the script.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) other_nodes: u32,
    /// The most that it has on a node, as are the next two.
    pub(crate) cpus: u32,
    pub(crate) memory_mib: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) gpus: u32,
    /// If its nodes differ: so many of each size, in their order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) uneven_sizes: Vec<(u32, Size)>,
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

    pub(crate) fn set_sizes(&mut self, sizes: &[Size]) {
        let most = sizes.iter().copied().fold(Size::default(), Size::max);
        self.other_nodes = sizes.len().saturating_sub(1) as u32;
        self.cpus = most.cpus;
        self.memory_mib = most.memory_mib;
        self.gpus = most.gpus;
        let runs = sizes.chunk_by(|one, next| one == next).map(|run| (run.len() as u32, run[0]));
        self.uneven_sizes =
            if sizes.iter().all(|size| *size == most) { Vec::new() } else { runs.collect() };
    }

    /// What it has on each of its nodes. Anybody can write such a label, so the count is bounded.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = Size> {
        let most = Size { cpus: self.cpus, memory_mib: self.memory_mib, gpus: self.gpus };
        let uneven =
            self.uneven_sizes.iter().flat_map(|(count, size)| repeat_n(*size, *count as usize));
        uneven.chain(repeat(most)).take(self.nodes().min(MAX_NODES) as usize)
    }

    /// The sum over its nodes.
    pub(crate) fn total(&self) -> Size {
        self.sizes().fold(Size::default(), |sum, size| Size {
            cpus: sum.cpus.saturating_add(size.cpus),
            memory_mib: sum.memory_mib.saturating_add(size.memory_mib),
            gpus: sum.gpus.saturating_add(size.gpus),
        })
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
    /// Those of its output files and its active environments. It starts on no node that hides one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) needed_dirs: Vec<String>,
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
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) constraint: String,
    /// The defaults of its steps.
    pub(crate) tasks: u32,
    pub(crate) cpus_per_task: u32,
    pub(crate) gpus_per_task: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) gpus: Option<Gpus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) gpus_per_node: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tasks_per_gpu: Option<u32>,
    pub(crate) overcommits: bool,
    /// It is an array of jobs on several nodes. In any other such job, a task's index is its node's position.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_gang_array: bool,
    pub(crate) umask: Option<u32>,
    pub(crate) limits: Limits,
    /// As its user has named it. Empty: none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) image: String,
    /// Where its script starts in the image. Empty: in `directory`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) image_directory: String,
    /// The image's values of these do not count.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) kept_variables: Vec<String>,
    /// Its nodes prove this to each other.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) secret: String,
}

impl JobSpec {
    /// `position`: that of the caller's node among `nodes`. `tasks`: its `SLURM_NTASKS`.
    pub(crate) fn for_steps(
        &self,
        nodes: Vec<String>,
        position: usize,
        tasks: Option<u32>,
    ) -> step::Job {
        step::Job {
            nodes,
            sizes: self.summary.sizes().collect(),
            position,
            tasks,
            cpus_per_task: self.cpus_per_task,
            gpus: self.gpus,
            gpus_per_node: self.gpus_per_node,
            gpus_per_task: self.gpus_per_task,
            tasks_per_gpu: self.tasks_per_gpu,
            overcommits: self.overcommits,
        }
    }

    /// The value of [`VARIABLE`]: JSON, which is compressed and in Base64 only if it has to be.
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
