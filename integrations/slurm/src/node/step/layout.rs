//! Gives a step its layout, and waits until other steps leave capacity for it.

use crate::{
    error::Error,
    layout::{
        distribution::Distribution,
        step::{self, Wanted},
    },
    node::{
        container::Container,
        job_dir::{Allocation, JobDir, Taken},
    },
    request::Request,
    syntax::{
        file_pattern::{self, Names},
        options::Options,
    },
};
use serde::{Deserialize, Serialize};
use std::{env, fmt::Display, ops::Range};

/// Not one of `SLURM_*`, most of which Snakemake removes.
pub(super) const INSIDE_STEP: &str = "HEADROOM_SLURM_STEP";
/// Has the [`Part`] that an `srun` runs for another one.
pub(super) const PART_VARIABLE: &str = "HEADROOM_SLURM_STEP_PART";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Layout {
    pub(super) number: u32,
    pub(super) tasks: u32,
    pub(super) cpus_per_task: u32,
    pub(super) gpus_per_task: Option<u32>,
    #[serde(default)]
    pub(super) tasks_per_gpu: Option<u32>,
    #[serde(default)]
    distribution: Distribution,
    pub(super) shares: Vec<Share>,
}

/// What a step has on one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Share {
    /// Its position in the job.
    pub(super) node: usize,
    /// Its tasks, if they are counted node by node. With a block distribution these are their ranks.
    #[serde(rename = "ranks")]
    slots: Range<u32>,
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
    #[serde(default)]
    pub(super) container: Option<Container>,
}

impl Layout {
    /// The step keeps its CPUs and GPUs until the second value is dropped.
    pub(super) fn take(
        dir: &JobDir,
        job: &Allocation,
        options: &Options,
        request: &mut Request,
    ) -> Result<(Self, Vec<Taken>), Error> {
        let id = job.raw_id();
        let refused = |problem: &dyn Display| {
            Error::Failed(format!("Unable to create step for job {id}: {problem}"))
        };
        if options.get("jobid").is_some_and(|named| named != id.to_string()) {
            return Err(refused(&"--jobid names another job"));
        }
        if !request.constraint.is_empty() && request.constraint != job.spec.constraint {
            return Err(refused(
                &"--constraint differs from the job's; choose nodes with --nodelist",
            ));
        }
        let tasks = env::var("SLURM_NTASKS").ok().and_then(|count| count.parse().ok());
        let of_job =
            job.spec.for_steps(job.nodes.clone(), job.position, tasks.filter(|count| *count > 0));
        // A job that is this step was placed by these options.
        let named = if job.spec.stdout.is_empty() { &[][..] } else { &request.nodes };
        let wanted = Wanted { shape: &request.shape, named, excluded: &request.excluded };
        let alone =
            step::lay_out(&of_job, wanted, &of_job.sizes).map_err(|refusal| refused(&refusal))?;
        // A step inside another one would wait for ever for that one's CPUs.
        let overlaps = options.has("overlap")
            || options.has("external-launcher")
            || env::var_os(INSIDE_STEP).is_some();
        let (mut layout, taken) = if overlaps {
            (alone, Vec::new())
        } else {
            let needs_gpus = alone.shares.iter().any(|share| share.held.gpus > 0);
            dir.take(&of_job.sizes, needs_gpus, |free| step::lay_out(&of_job, wanted, free).ok())
                .map_err(Error::io("cannot create the step"))?
        };
        let mut tasks = 0;
        let mut shares = Vec::new();
        for (at, share) in layout.shares.iter().enumerate() {
            let gpus = match taken.get(at) {
                Some(taken) if !taken.gpus.is_empty() => taken.gpus.clone(),
                _ if share.held.gpus == 0
                    && layout.tasks_per_gpu.is_none()
                    && share.visible_gpus == of_job.sizes[share.node].gpus =>
                {
                    Vec::new()
                }
                _ => (0..share.visible_gpus).collect(),
            };
            shares.push(Share { node: share.node, slots: tasks..tasks + share.tasks, gpus });
            tasks += share.tasks;
        }
        request.warnings.append(&mut layout.warnings);
        let layout = Self {
            number: dir.next_step().map_err(Error::io("cannot create the step"))?,
            tasks,
            cpus_per_task: request.shape.cpus_per_task.unwrap_or(1),
            gpus_per_task: layout.gpus_per_task,
            tasks_per_gpu: layout.tasks_per_gpu,
            distribution: request.shape.distribution,
            shares,
        };
        Ok((layout, taken))
    }

    pub(super) fn counts(&self) -> Vec<u32> {
        self.shares.iter().map(|share| share.slots.len() as u32).collect()
    }

    /// Those of the share at `position`.
    pub(super) fn ranks(&self, position: usize) -> Vec<u32> {
        self.distribution.ranks(&self.counts(), position)
    }

    /// For the files of the first task of the share at `position`.
    pub(super) fn names<'a>(&self, job: &'a Allocation, position: usize) -> Names<'a> {
        let share = &self.shares[position];
        Names {
            step: Some(self.number),
            rank: self.ranks(position)[0],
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
