//! Decides how many tasks a step has and on which of its job's nodes, and waits until those have capacity.

use crate::{
    error::Error,
    node::job_dir::{Allocation, JobDir, Taken},
    request::Request,
    syntax::{
        file_pattern::{self, Names},
        hostlist,
        options::Options,
    },
};
use serde::{Deserialize, Serialize};
use std::{env, ops::Range};

/// Not one of `SLURM_*`, most of which Snakemake removes.
pub(super) const INSIDE_STEP: &str = "HEADROOM_SLURM_STEP";
/// Has the [`Part`] that an `srun` runs for another one.
pub(super) const PART_VARIABLE: &str = "HEADROOM_SLURM_STEP_PART";
const MAX_TASKS_PER_NODE: u32 = 4_096;
const NO_SUCH_NODES: &str = "Requested node configuration is not available";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Layout {
    pub(super) number: u32,
    pub(super) tasks: u32,
    pub(super) cpus_per_task: u32,
    pub(super) gpus_per_task: Option<u32>,
    pub(super) shares: Vec<Share>,
}

/// What a step has on one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Share {
    /// Its position in the job.
    pub(super) node: usize,
    pub(super) ranks: Range<u32>,
    /// The positions of its GPUs among the job's. Empty: it sees all.
    pub(super) gpus: Vec<u32>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) layout: Layout,
    /// Among the layout's shares.
    pub(super) position: usize,
    /// The address of the node on which `srun` was called.
    pub(super) launcher: String,
    /// The port of the PMI server there, and the ID of each task of this share.
    pub(super) pmi: Option<(u16, Vec<u32>)>,
}

impl Layout {
    /// The step keeps its CPUs and GPUs until the second value is dropped.
    pub(super) fn take(
        dir: &JobDir,
        job: &Allocation,
        options: &Options,
        request: &mut Request,
    ) -> Result<(Self, Vec<Taken>), Error> {
        let (summary, id) = (&job.spec.summary, job.raw_id());
        let refused =
            |problem: &str| Error::Failed(format!("Unable to create step for job {id}: {problem}"));
        let (nodes, named) = candidates(job, request).ok_or_else(|| refused(NO_SUCH_NODES))?;
        request.read_size(options, if named > 0 { named } else { nodes.len() } as u32)?;
        let inherited = env::var("SLURM_NTASKS")
            .ok()
            .and_then(|count| count.parse().ok())
            .filter(|count| *count > 0);
        let tasks = request.tasks.unwrap_or_else(|| match request.node_count == summary.nodes() {
            true => inherited.unwrap_or(job.spec.tasks),
            false => job.spec.tasks.div_ceil(summary.nodes()).saturating_mul(request.node_count),
        });
        let counts = hostlist::distribute(tasks, request.node_count.min(tasks));
        let fitting = job.spec.cpus_per_task.min(summary.cpus / counts[0]).max(1);
        let cpus_per_task = request.cpus_per_task.unwrap_or(fitting);
        let overcommits = options.has("overcommit") || job.spec.overcommits;
        let cpus = cpus_per_task.saturating_mul(if overcommits { 1 } else { counts[0] });
        let problem = match () {
            () if counts.len() > nodes.len() => Some(NO_SUCH_NODES),
            () if cpus > summary.cpus || counts[0] > MAX_TASKS_PER_NODE => {
                Some("More processors requested than permitted")
            }
            () if request.gpus > summary.gpus => {
                Some("Invalid generic resource (gres) specification")
            }
            () if options.get("jobid").is_some_and(|named| named != id.to_string()) => {
                Some("--jobid names another job")
            }
            () if !request.image.is_empty() && request.image != job.spec.image => {
                Some("a step runs in the image of its job; give --container-image to sbatch too")
            }
            () => None,
        };
        problem.map_or(Ok(()), |problem| Err(refused(problem)))?;

        let gpus_per_task =
            request.gpus_per_task.or(job.spec.gpus_per_task.filter(|_| request.gpus == 0));
        let gpus = request
            .gpus
            .max(gpus_per_task.unwrap_or(0).saturating_mul(counts[0]))
            .min(summary.gpus);
        // A step inside another one would wait for ever for that one's CPUs.
        let overlaps = options.has("overlap")
            || options.has("external-launcher")
            || env::var_os(INSIDE_STEP).is_some();
        let choice = if named > counts.len() {
            (&nodes[..named], 0, counts.len())
        } else {
            (&nodes[..], named, counts.len())
        };
        let mut taken = match overlaps {
            true => nodes[..counts.len()]
                .iter()
                .map(|&node| Taken { node, gpus: (0..gpus).collect(), _locks: None })
                .collect(),
            false => dir
                .take(choice, (cpus, summary.cpus), (gpus, summary.gpus))
                .map_err(Error::io("cannot create the step"))?,
        };
        taken.sort_by_key(|it| it.node);
        let shares = taken.iter().zip(counts).scan(0, |next, (taken, count)| {
            *next += count;
            Some(Share { node: taken.node, ranks: *next - count..*next, gpus: taken.gpus.clone() })
        });
        let number = dir.next_step().map_err(Error::io("cannot create the step"))?;
        Ok((Self { number, tasks, cpus_per_task, gpus_per_task, shares: shares.collect() }, taken))
    }

    /// For the files of the first task of the share at `position`.
    pub(super) fn names<'a>(&self, job: &'a Allocation, position: usize) -> Names<'a> {
        let share = &self.shares[position];
        Names {
            step: Some(self.number),
            rank: share.ranks.start,
            node: &job.nodes[share.node],
            node_number: position,
            ..job.names()
        }
    }

    /// Whether several nodes have this file in common. Then `srun` writes it, because NFS loses concurrent appends.
    pub(super) fn shares_file(&self, job: &Allocation, pattern: &str) -> bool {
        let path = |position| file_pattern::expand(pattern, self.names(job, position));
        self.shares.len() > 1 && path(0) == path(1)
    }
}

/// The positions of the nodes that the step may use, and how many of the first ones `--nodelist` names.
fn candidates(job: &Allocation, request: &Request) -> Option<(Vec<usize>, usize)> {
    // A job that is this step was placed by these options.
    let wanted = if job.spec.stdout.is_empty() { &[][..] } else { &request.nodes };
    let is_named = |node: &usize| wanted.contains(&job.nodes[*node]);
    let is_allowed =
        |node: &usize| job.nodes.len() == 1 || !request.excluded.contains(&job.nodes[*node]);
    let mut nodes: Vec<_> = (0..job.nodes.len()).filter(is_allowed).collect();
    nodes.sort_by_key(|node| (!is_named(node), *node != job.position));
    let named = nodes.iter().copied().filter(is_named).count();
    (!nodes.is_empty() && wanted.iter().all(|name| job.nodes.contains(name)))
        .then_some((nodes, named))
}
