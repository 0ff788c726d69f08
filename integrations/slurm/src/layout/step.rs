//! The layout of a step: on which of its job's nodes it runs, and how many tasks it has on each.

use super::{
    distribution::{overcommit, pack, spread},
    shape::{Gpus, Shape, Size},
};
use std::cmp::Reverse;

const MAX_TASKS_PER_NODE: u32 = 4_096;

/// What a step inherits.
#[derive(Debug, Default)]
pub(crate) struct Job {
    pub(crate) nodes: Vec<String>,
    pub(crate) sizes: Vec<Size>,
    /// The node on which `srun` runs.
    pub(crate) position: usize,
    /// `SLURM_NTASKS`.
    pub(crate) tasks: Option<u32>,
    pub(crate) cpus_per_task: u32,
    pub(crate) gpus: Option<Gpus>,
    /// As in [`Shape`].
    pub(crate) gpus_per_node: Option<u32>,
    pub(crate) gpus_per_task: Option<u32>,
    pub(crate) tasks_per_gpu: Option<u32>,
    pub(crate) overcommits: bool,
}

/// The options of a step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted<'a> {
    pub(crate) shape: &'a Shape,
    /// `--nodelist` and `--exclude`.
    pub(crate) named: &'a [String],
    pub(crate) excluded: &'a [String],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Share {
    /// Its position in the job.
    pub(crate) node: usize,
    pub(crate) tasks: u32,
    /// What other steps have to wait for.
    pub(crate) held: Size,
    /// How many GPUs its tasks see together.
    pub(crate) visible_gpus: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StepLayout {
    pub(crate) shares: Vec<Share>,
    pub(crate) gpus_per_task: Option<u32>,
    pub(crate) tasks_per_gpu: Option<u32>,
    pub(crate) warnings: Vec<String>,
}

/// Each begins as in Slurm.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(
        "Requested node configuration is not available: --nodelist has {0}, which the step cannot use"
    )]
    Node(String),
    #[error(
        "Requested node configuration is not available: {options} needs {needed} nodes, and may use {left}"
    )]
    Nodes { options: String, needed: u32, left: usize },
    #[error(
        "More processors requested than permitted: {tasks} tasks with {options} do not fit into {cpus} CPUs"
    )]
    Cpus { options: String, tasks: u32, cpus: String },
    #[error(
        "Invalid generic resource (gres) specification: the job's nodes have too few GPUs for {0}"
    )]
    Gpus(String),
}

/// `free`: what other steps leave of each node. With all of the job's, a refusal is final.
pub(crate) fn lay_out(job: &Job, wanted: Wanted<'_>, free: &[Size]) -> Result<StepLayout, Refusal> {
    let planner = Planner::new(job, wanted)?;
    let shape = wanted.shape;
    let (least, most) = planner.node_range()?;
    let tasks = planner.task_count(most);
    let inherits_tasks = shape.tasks.is_none() && job.tasks.is_some();
    let mut layout = match planner.place(tasks, (least, most), &job.sizes) {
        Ok(_) => planner.place(tasks, (least, most), free)?,
        // Slurm would refuse it. Its part of the job's tasks is the only number that makes sense.
        Err(_) if inherits_tasks && (most as usize) < job.sizes.len() => {
            let part = shape.tasks_per_node.unwrap_or(tasks / job.sizes.len() as u32).max(1) * most;
            let mut layout = planner.place(part, (least, most), free)?;
            layout.warnings.push(format!(
                "the job's {tasks} tasks do not fit on the step's nodes, so it has {part}; --ntasks sets the number"
            ));
            layout
        }
        Err(refusal) => return Err(refusal),
    };
    if let Some(each) = shape.tasks_per_node
        && layout.shares.iter().any(|share| share.tasks > each)
    {
        layout.warnings.push(format!(
            "--ntasks-per-node={each} is ignored, as in Slurm, because the step has {tasks} tasks; add --ntasks"
        ));
    }
    let step_gpus = match shape.gpus {
        Some(Gpus::Total(total)) => Some(total),
        _ => None,
    };
    let sees_fewer = |each| layout.shares.iter().any(|share| share.visible_gpus < each);
    let replaces = step_gpus.is_some() || shape.gpus_per_task.is_some();
    if replaces && job.gpus_per_node.is_some_and(sees_fewer) {
        layout.warnings.push(
            "the step has only its own GPUs; Slurm 22.05 may show it those of the job's --gpus-per-node".into(),
        );
    }
    if step_gpus.is_some_and(|total| (total as usize) < layout.shares.len()) {
        layout
            .warnings
            .push("--gpus is less than the step's nodes, and each of them gets one".into());
    }
    Ok(layout)
}

struct Planner<'a> {
    job: &'a Job,
    shape: &'a Shape,
    /// The positions of the nodes that the step must have, and of the others that it may.
    named: Vec<usize>,
    others: Vec<usize>,
    gpus_per_task: Option<u32>,
}

impl<'a> Planner<'a> {
    fn new(job: &'a Job, Wanted { shape, named, excluded }: Wanted<'a>) -> Result<Self, Refusal> {
        let is_allowed = |at: &usize| job.nodes.len() == 1 || !excluded.contains(&job.nodes[*at]);
        let allowed: Vec<_> = (shape.first_node..job.nodes.len()).filter(is_allowed).collect();
        if let Some(name) =
            named.iter().find(|name| allowed.iter().all(|at| job.nodes[*at] != **name))
        {
            return Err(Refusal::Node(name.clone()));
        }
        let place_in_list = |at: &usize| named.iter().position(|name| *name == job.nodes[*at]);
        let (mut named, others): (Vec<_>, _) =
            allowed.into_iter().partition(|at| place_in_list(at).is_some());
        // Only with a --nodes that the step can fill does Slurm prefer the first ones of the list.
        if shape.nodes.is_some_and(|(least, _)| least <= shape.tasks.or(job.tasks).unwrap_or(least))
        {
            named.sort_by_key(place_in_list);
        }
        let gpus_per_task =
            shape.gpus_per_task.or(if shape.gpus.is_none() { job.gpus_per_task } else { None });
        Ok(Self { job, shape, named, others, gpus_per_task })
    }

    fn options(&self) -> String {
        if self.shape.text.is_empty() { "the job's options" } else { &self.shape.text }.to_owned()
    }

    /// The least and the most nodes. A step has all that it may use, but none without a task.
    fn node_range(&self) -> Result<(u32, u32), Refusal> {
        let left = self.named.len() + self.others.len();
        let (least, most) = self.shape.nodes.unwrap_or((left as u32, left as u32));
        let tasks = self.shape.tasks.or(self.job.tasks).unwrap_or(u32::MAX);
        let needed = least.min(tasks).max(1);
        if needed as usize > left {
            return Err(Refusal::Nodes { options: self.options(), needed, left });
        }
        Ok((needed, most.min(tasks).min(left as u32)))
    }

    fn task_count(&self, nodes: u32) -> u32 {
        let Shape { tasks, cpus_per_task, .. } = *self.shape;
        let is_by_gpus = self.shape.gpus.is_some() || self.shape.tasks_per_node.is_some();
        let implied = if is_by_gpus { self.shape.task_count(nodes) } else { None };
        let by_cpus =
            cpus_per_task.map(|each| self.job.sizes.iter().map(|it| it.cpus / each).sum());
        tasks.or(self.job.tasks).or(implied).or(by_cpus).unwrap_or(nodes).max(nodes)
    }

    fn place(
        &self,
        tasks: u32,
        (least, most): (u32, u32),
        free: &[Size],
    ) -> Result<StepLayout, Refusal> {
        // A range takes no further nodes if the named ones will do.
        let named = (self.named.len() as u32).min(most);
        if named >= least
            && let Ok(layout) = self.on_nodes(tasks, named, free)
        {
            return Ok(layout);
        }
        self.on_nodes(tasks, most, free)
    }

    /// How many tasks fit into what is free of a node.
    fn task_limit(&self, node: usize, free: Size) -> u32 {
        // Unless a step names its CPUs, it leaves other steps theirs as the job has requested them.
        let is_alone = free.cpus == self.job.sizes[node].cpus;
        let usual = if is_alone { 1 } else { self.job.cpus_per_task.max(1) };
        let by_cpus = free.cpus / self.shape.cpus_per_task.unwrap_or(usual);
        match self.shape.gpus {
            Some(Gpus::PerNode(each)) if free.gpus < each => 0,
            Some(Gpus::Total(_)) if free.gpus == 0 => 0,
            _ => by_cpus.min(self.gpus_per_task.map_or(u32::MAX, |each| free.gpus / each)),
        }
    }

    fn on_nodes(&self, tasks: u32, count: u32, free: &[Size]) -> Result<StepLayout, Refusal> {
        let Self { job, shape, gpus_per_task, .. } = *self;
        let overcommits = shape.overcommits || job.overcommits;
        let gpus_each = shape.gpus.map_or(0, |gpus| gpus.total(count).div_ceil(count));
        let preference = |&at: &usize| {
            let fitting = self.task_limit(at, free[at]).min(tasks.div_ceil(count));
            (Reverse(free[at].gpus.min(gpus_each)), Reverse(fitting))
        };
        let mut nodes = self.named.clone();
        nodes.sort_by_key(preference);
        let mut others = self.others.clone();
        others.sort_by_key(|at| (preference(at), shape.first_node == 0 && *at != job.position));
        nodes.append(&mut others);
        nodes.truncate(count as usize);
        nodes.sort_unstable();

        let limits: Vec<_> = nodes.iter().map(|at| self.task_limit(*at, free[*at])).collect();
        let gpu_limits: Vec<_> = nodes.iter().map(|at| free[*at].gpus).collect();
        let too_few_gpus = || Refusal::Gpus(self.options());
        let least_gpus = gpus_per_task
            .map_or(gpus_each.saturating_sub(1) * count, |each| each.saturating_mul(tasks));
        if least_gpus > gpu_limits.iter().sum() || shape.gpus.is_some() && gpu_limits.contains(&0) {
            return Err(too_few_gpus());
        }
        let plane_size = shape.distribution.plane_size();
        let is_waiting = |(at, limit): (&usize, &u32)| *limit == 0 && free[*at] != job.sizes[*at];
        let counts = match overcommits && !nodes.iter().zip(&limits).any(is_waiting) {
            true => Some(overcommit(tasks, plane_size, &limits)),
            false => spread(tasks, plane_size, &limits),
        };
        let counts = counts.filter(|counts| counts.iter().all(|it| *it <= MAX_TASKS_PER_NODE));
        let counts = counts.ok_or_else(|| {
            let cpus: Vec<_> = nodes.iter().map(|at| free[*at].cpus.to_string()).collect();
            Refusal::Cpus { options: self.options(), tasks, cpus: cpus.join(" and ") }
        })?;

        let divide = |gpus: Gpus, limits: &[u32]| match gpus {
            Gpus::Total(total) => pack(total, 1, limits),
            Gpus::PerNode(each) => pack(0, each, limits),
        };
        let held_gpus = match (gpus_per_task, shape.gpus) {
            (Some(each), _) => Some(Vec::from_iter(counts.iter().map(|tasks| tasks * each))),
            (None, Some(gpus)) => divide(gpus, &gpu_limits),
            (None, None) => Some(vec![0; nodes.len()]),
        };
        let held_gpus =
            held_gpus.filter(|held| held.iter().zip(&gpu_limits).all(|(own, limit)| own <= limit));
        let held_gpus = held_gpus.ok_or_else(too_few_gpus)?;
        // An exclusive job has more GPUs than it has requested for its steps.
        let of_job: Vec<_> = nodes.iter().map(|at| job.sizes[*at].gpus).collect();
        let usual_gpus = job.gpus.and_then(|gpus| divide(gpus, &of_job)).unwrap_or(of_job);

        let share = |(at, &node): (usize, &usize)| {
            let tasks = counts[at];
            let usual = job.cpus_per_task.min(job.sizes[node].cpus / tasks).max(1);
            let each = shape.cpus_per_task.unwrap_or(usual);
            let cpus =
                each.saturating_mul(if overcommits { 1 } else { tasks }).min(job.sizes[node].cpus);
            let gpus = held_gpus[at];
            let visible_gpus = if gpus > 0 { gpus } else { usual_gpus[at] };
            Share { node, tasks, held: Size { cpus, memory_mib: 0, gpus }, visible_gpus }
        };
        Ok(StepLayout {
            shares: nodes.iter().enumerate().map(share).collect(),
            gpus_per_task,
            tasks_per_gpu: shape.tasks_per_gpu.or(job.tasks_per_gpu),
            warnings: Vec::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::tests::request;

    #[test]
    fn a_step_takes_the_nodes_that_others_leave_or_waits() {
        let size = |cpus| Size { cpus, ..Size::default() };
        let nodes = ["a", "b", "c", "d"].map(str::to_owned).into();
        let job = Job { nodes, sizes: vec![size(4); 4], cpus_per_task: 2, ..Job::default() };
        for (line, free, expected) in [
            ("-N2 -n4", [4, 0, 4, 0], Some(vec![(0, 2), (2, 2)])),
            ("-N1 -n1", [1, 2, 4, 4], Some(vec![(1, 1)])),
            ("-N1 -n1 -c1", [1, 2, 4, 4], Some(vec![(0, 1)])),
            ("-N1 -n1 -w b", [4, 0, 4, 4], None),
            ("-N1 -n9 -O -w b", [4, 0, 4, 4], None),
            ("", [4, 4, 4, 1], None),
        ] {
            let request = request(line).expect(line);
            let wanted = Wanted { shape: &request.shape, named: &request.nodes, excluded: &[] };
            let shares = lay_out(&job, wanted, &free.map(size)).ok().map(|layout| layout.shares);
            let found =
                shares.map(|shares| Vec::from_iter(shares.iter().map(|it| (it.node, it.tasks))));
            assert_eq!(found, expected, "{line}");
        }
    }
}
