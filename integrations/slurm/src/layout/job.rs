//! The layout of a job: its number of nodes, and what it gets on each.
//!
//! Slurm decides that when the job starts, by what is free then. Here it is decided at the submission, by what the nodes
//! offer apart from other jobs. On an idle cluster that is the same.

use super::{
    distribution::{even, overcommit, pack, spread},
    shape::{Gpus, Shape, Size},
};
use std::{cmp::Reverse, ops::RangeInclusive};

/// `srun` has a connection to each.
pub(crate) const MAX_NODES: u32 = 256;

/// A node that the job may use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Node {
    /// The most that it ever offers.
    pub(crate) most: Size,
    /// What it offers now, if no other job ran.
    pub(crate) offered: Size,
    pub(crate) free_cpus: u32,
    /// `--nodelist` has it.
    pub(crate) is_named: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct JobLayout {
    /// On each of its nodes.
    pub(crate) sizes: Vec<Size>,
    /// As in `SLURM_TASKS_PER_NODE`.
    pub(crate) tasks_per_node: Vec<u32>,
    /// `None`: no option implies a number.
    pub(crate) tasks: Option<u32>,
    /// The positions of the nodes that it may run on. It fits on the first ones.
    pub(crate) allowed: Vec<usize>,
    /// No other node would do, such as one that joins later.
    pub(crate) is_pinned: bool,
}

/// Nodes by their positions, each with what the job can count on there.
type Pool = Vec<(usize, Size)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fill {
    /// As Slurm does it: the first nodes get all that fits.
    Packed,
    Even,
}

/// How many nodes the options allow. `named`: by `--nodelist`.
pub(crate) fn node_counts(shape: &Shape, named: u32) -> RangeInclusive<u32> {
    let (mut least, mut most) = match shape.nodes {
        Some((least, most)) => (least.max(named.min(most)), most),
        // Without tasks, Slurm would refuse `--gpus` that need several nodes.
        None if shape.tasks.is_none() && !matches!(shape.gpus, Some(Gpus::Total(_))) => {
            (named.max(1), named.max(1))
        }
        None => (named.max(1), MAX_NODES),
    };
    // No node is left without a task.
    let tasks = shape.tasks.or(shape.tasks_per_node.map(|each| each.saturating_mul(least)));
    if let Some(tasks) = tasks {
        least = least.min(tasks).max(tasks.div_ceil(shape.tasks_per_node.unwrap_or(tasks)));
        most = most.min(tasks);
    }
    if let Some(Gpus::Total(gpus)) = shape.gpus {
        most = most.min(gpus);
    }
    least..=most.min(MAX_NODES)
}

/// `None`: the job does not fit.
pub(crate) fn lay_out(shape: &Shape, nodes: &[Node]) -> Option<JobLayout> {
    let named = nodes.iter().filter(|node| node.is_named).count() as u32;
    let (least, most) = node_counts(shape, named).into_inner();
    let counts = least..=most.min(nodes.len() as u32);
    let has_gpu_total = matches!(shape.gpus, Some(Gpus::Total(_)))
        || shape.gpus_per_task.or(shape.tasks_per_gpu).is_some() && shape.tasks.is_some();
    let is_range = shape.nodes.is_some() && !has_gpu_total;
    let pool = |size: fn(&Node) -> Size| -> Pool { nodes.iter().map(size).enumerate().collect() };
    let free = pool(|node| Size { cpus: node.free_cpus.min(node.offered.cpus), ..node.offered });
    let offered = pool(|node| node.offered);
    let on = |pool: &Pool, count, fill| match shape.is_exclusive {
        true => on_whole_nodes(shape, nodes, pool, count),
        false => on_first_nodes(shape, nodes, pool.clone(), count, fill),
    };
    // A range gets as many nodes as are free.
    if shape.prefers_many_nodes.unwrap_or(is_range) {
        let idle = nodes.iter().filter(|node| node.free_cpus >= node.offered.cpus).count() as u32;
        let may_start = |count: &u32| *count > least && (!shape.is_exclusive || *count <= idle);
        let pool = if shape.is_exclusive { &offered } else { &free };
        let mut larger = counts.clone().rev().filter(may_start);
        if let Some(layout) = larger.find_map(|count| on(pool, count, Fill::Packed)) {
            return Some(layout);
        }
    }
    // A job that has to wait would wait longest for a node that it fills up.
    let on_fewest = |count| {
        let packed = on(&offered, count, Fill::Packed)?;
        let can_start = on(&free, count, Fill::Packed).is_some_and(|it| it.sizes == packed.sizes);
        Some(if can_start { packed } else { on(&offered, count, Fill::Even).unwrap_or(packed) })
    };
    let at_most = pool(|node| node.most);
    let later =
        |count| on(&at_most, count, Fill::Even).or_else(|| on(&at_most, count, Fill::Packed));
    counts.clone().find_map(on_fewest).or_else(|| counts.clone().find_map(later))
}

/// Where Slurm 22.05 may lay the job out in another way.
pub(crate) fn warnings(shape: &Shape, layout: &JobLayout) -> Vec<String> {
    let has_gpus = shape.least_size().gpus > 0;
    let has_only_gpus_for_nodes = shape.nodes.is_none()
        && shape.tasks.is_none()
        && matches!(shape.gpus, Some(Gpus::Total(_)));
    let is_uneven = layout.sizes.iter().any(|size| *size != layout.sizes[0]);
    let warnings = [
        (
            shape.min_cpus.is_some_and(|cpus| {
                has_gpus || !cpus.is_multiple_of(shape.cpus_per_task.unwrap_or(1))
            }),
            "each node gets --mincpus; with --cpus-per-task or GPUs, Slurm 22.05 may give fewer",
        ),
        (
            has_only_gpus_for_nodes && shape.tasks_per_node.is_some() && layout.sizes.len() > 1,
            "--ntasks-per-node counts for each node that --gpus needs; Slurm 22.05 counts it once",
        ),
        (shape.cpus_per_gpu.is_some() && !has_gpus, "--cpus-per-gpu has no effect without GPUs"),
        (
            layout.is_pinned && is_uneven && !shape.is_exclusive,
            "the job's first node gets the most tasks, and may not be one of --nodelist",
        ),
    ];
    warnings.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect()
}

/// The job takes all that its nodes offer, and at least more than half of all that they ever do. So no two such jobs fit
/// on one node. It takes the size that most nodes have, so that it can run on any of them.
fn on_whole_nodes(shape: &Shape, nodes: &[Node], pool: &Pool, count: u32) -> Option<JobLayout> {
    let whole = |&(at, size): &(usize, Size)| {
        (at, Size { cpus: size.cpus.max(nodes[at].most.cpus / 2 + 1), ..size })
    };
    let pool: Pool = pool.iter().map(whole).collect();
    let alike = |cpus: u32, gpus: u32| -> Pool {
        let suits = |&&(at, size): &&(usize, Size)| {
            size.cpus >= cpus && nodes[at].most.cpus < cpus.saturating_mul(2) && size.gpus == gpus
        };
        pool.iter().filter(suits).map(|&(at, size)| (at, Size { cpus, ..size })).collect()
    };
    let mut kinds: Vec<_> = pool.iter().map(|(_, size)| (size.cpus, size.gpus)).collect();
    kinds.sort_unstable();
    kinds.dedup();
    let mut groups: Vec<_> =
        kinds.into_iter().rev().map(|(cpus, gpus)| alike(cpus, gpus)).collect();
    groups.sort_by_key(|group| Reverse(group.len()));
    let on_group = |group: Pool| {
        let mut layout = on_first_nodes(shape, nodes, group.clone(), count, Fill::Packed)?;
        layout.allowed.retain(|at| group.iter().any(|(member, _)| member == at));
        Some(layout)
    };
    let layout = groups.into_iter().find_map(on_group).or_else(|| {
        let chosen = first_nodes(shape, nodes, pool.clone(), count)?;
        on_group(chosen)
    })?;
    Some(JobLayout { is_pinned: true, ..layout })
}

/// The named nodes, and the largest others. `None`: the pool has too few.
fn first_nodes(shape: &Shape, nodes: &[Node], mut pool: Pool, count: u32) -> Option<Pool> {
    let order = |size: Size| Reverse((task_limit(shape, size), size.gpus, size.memory_mib));
    let needs_gpus = shape.least_size().gpus > 0;
    pool.sort_by_key(|&(at, size)| {
        (!nodes[at].is_named, Reverse(if needs_gpus { size.gpus } else { 0 }), order(size))
    });
    pool.truncate(count as usize);
    pool.sort_by_key(|&(_, size)| order(size));
    let named = nodes.iter().filter(|node| node.is_named).count().min(count as usize);
    let has_named = pool.iter().filter(|(at, _)| nodes[*at].is_named).count() == named;
    (pool.len() == count as usize && has_named).then_some(pool)
}

/// How many tasks fit.
fn task_limit(shape: &Shape, size: Size) -> u32 {
    let cpus_per_task = shape.cpus_per_task.unwrap_or(1);
    let further_mib = shape.memory_mib(2, 0) - shape.memory_mib(1, 0);
    // An exclusive job without a limit requests no more memory than there is.
    let by_memory = match size.memory_mib.checked_div(further_mib) {
        Some(cpus) if shape.memory.is_some() || !shape.is_exclusive => {
            cpus.min(size.cpus.into()) as u32
        }
        _ => size.cpus,
    };
    let by_gpus = shape.gpus_per_task.map_or(u32::MAX, |each| size.gpus / each);
    (by_memory / cpus_per_task).min(by_gpus)
}

fn on_first_nodes(
    shape: &Shape,
    nodes: &[Node],
    pool: Pool,
    count: u32,
    fill: Fill,
) -> Option<JobLayout> {
    let chosen = first_nodes(shape, nodes, pool, count)?;
    let limits: Vec<_> = chosen.iter().map(|(_, size)| *size).collect();
    let tasks = shape.task_count(count);
    let sizes = sizes(shape, &limits, fill)?;
    let slots: Vec<_> = sizes.iter().map(|it| it.cpus / shape.cpus_per_task.unwrap_or(1)).collect();
    let tasks_per_node = match (shape.tasks_per_node, tasks) {
        (Some(each), _) => vec![each; sizes.len()],
        (None, Some(tasks)) => overcommit(tasks, 1, &slots),
        (None, None) => slots,
    };
    // The allocator knows no node that a job must have. So the others are fixed too.
    let named = nodes.iter().filter(|node| node.is_named).count();
    let is_pinned = (1..chosen.len()).contains(&named);
    let is_allowed = |at: &usize| match is_pinned {
        true => chosen.iter().any(|(own, _)| own == at),
        false => {
            (named == 0 || nodes[*at].is_named)
                && sizes.iter().any(|it| it.fits_in(nodes[*at].most))
        }
    };
    let mut allowed: Vec<_> = (0..nodes.len()).filter(is_allowed).collect();
    allowed.sort_by_cached_key(|at| chosen.iter().all(|(own, _)| own != at));
    Some(JobLayout { sizes, tasks_per_node, tasks, allowed, is_pinned })
}

/// What the job gets of nodes that have these `limits`.
fn sizes(shape: &Shape, limits: &[Size], fill: Fill) -> Option<Vec<Size>> {
    let count = limits.len() as u32;
    let total = shape.task_count(count).unwrap_or(count);
    let divide = |total: u32, least: u32, limits: &[u32]| match fill {
        Fill::Packed => pack(total, least, limits),
        Fill::Even => spread(total, 1, limits),
    };
    let task_limits: Vec<_> = limits.iter().map(|size| task_limit(shape, *size)).collect();
    let tasks = match shape.tasks_per_node {
        _ if shape.overcommits => even(total.max(count), count),
        // Slurm reserves CPUs for that many tasks, also if the job has fewer.
        Some(each) if total > 1 && task_limits.iter().all(|limit| *limit >= each) => {
            vec![each; limits.len()]
        }
        Some(each) => {
            spread(total, 1, &Vec::from_iter(task_limits.iter().map(|it| each.min(*it))))?
        }
        None if shape.tasks_per_gpu.is_some() => spread(total, 1, &task_limits)?,
        None => {
            let least = shape.min_cpus.unwrap_or(0) / shape.cpus_per_task.unwrap_or(1);
            divide(total, least.max(1), &task_limits)?
        }
    };
    let gpu_limits: Vec<_> = limits.iter().map(|size| size.gpus).collect();
    let gpus = match (shape.gpus, shape.gpus_per_task, shape.tasks_per_gpu) {
        (Some(Gpus::PerNode(each)), ..) => vec![each; limits.len()],
        (Some(Gpus::Total(total)), None, None) => divide(total, 1, &gpu_limits)?,
        (Some(Gpus::Total(total)), ..) => spread(total, 1, &gpu_limits)?,
        (None, _, Some(each)) => tasks.iter().map(|tasks| tasks.div_ceil(each)).collect(),
        (None, ..) => vec![0; limits.len()],
    };
    let on_node = |((tasks, gpus), limit): ((u32, u32), &Size)| {
        let gpus = gpus.max(shape.gpus_per_task.unwrap_or(0).saturating_mul(tasks));
        let needed = shape.size(tasks, gpus);
        if !shape.is_exclusive {
            return needed.fits_in(*limit).then_some(needed);
        }
        let memory_mib = match shape.memory {
            Some(_) => shape.memory_mib(limit.cpus, gpus),
            // Half of it, so that the job still fits when the node's owners use more.
            None => shape.memory_mib(limit.cpus, gpus).min(limit.memory_mib / 2),
        };
        let fits = Size { memory_mib, ..needed }.fits_in(*limit) && memory_mib > 0;
        fits.then_some(Size { memory_mib, ..*limit })
    };
    tasks.into_iter().zip(gpus).zip(limits).map(on_node).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::tests::request;
    use proptest::{collection::vec, prelude::*};

    fn node(most: u32, offered: u32, free_cpus: u32) -> Node {
        let size = |cpus| Size { cpus, memory_mib: 100_000, gpus: 4 };
        Node { most: size(most), offered: size(offered), free_cpus, is_named: false }
    }

    fn layout(line: &str, nodes: &[Node]) -> Option<JobLayout> {
        lay_out(&request(line).expect(line).shape, nodes)
    }

    #[test]
    fn sizes_follow_from_all_their_options() {
        for (line, cpus, memory_mib, gpus) in [
            ("", 1, 256, 0),
            ("-n4 --ntasks-per-node=99 --mem-per-cpu=512", 4, 2_048, 0),
            ("-N 1-4 --tasks-per-node 2 -c3 --mem-per-cpu=1 --mem 1g", 6, 1_024, 0),
            (
                "--ntasks-per-node=4 --gpus-per-node=4 --cpus-per-gpu=2 --mem-per-gpu=1G",
                8,
                4_096,
                4,
            ),
            ("--gres=gpu:v100:2", 1, 256, 2),
            ("--gres=gpu", 1, 256, 1),
            ("-n2 --gpus-per-task=a100:2", 2, 512, 4),
            ("-n8 -O --mem=0", 1, 256, 0),
            ("-N5 --gpus=20 --ntasks-per-node=4 -c12 --mem=1G", 48, 1_024, 4),
        ] {
            let first = layout(line, &[node(64, 64, 64); 5]).expect(line).sizes[0];
            assert_eq!(first, Size { cpus, memory_mib, gpus }, "{line}");
        }
    }

    #[test]
    fn a_job_counts_on_what_its_nodes_offer_and_waits_in_equal_parts() {
        let idle = node(9, 9, 9);
        for (line, nodes, cpus) in [
            ("-n12", [idle; 2], vec![9, 3]),
            ("-n12", [node(9, 7, 7); 2], vec![7, 5]),
            ("-n12", [node(9, 9, 0); 2], vec![6, 6]),
            ("-n12", [node(9, 0, 0); 2], vec![6, 6]),
            ("-n8", [node(9, 9, 4); 2], vec![8]),
            ("-n12", [node(3, 3, 3), node(16, 10, 10)], vec![10, 2]),
            ("-N1-2", [idle, node(9, 9, 0)], vec![1]),
            ("-N1-2 --exclusive", [idle, node(9, 9, 8)], vec![9]),
            ("-N2 --exclusive", [idle, node(9, 7, 0)], vec![7, 7]),
            ("-N2 --exclusive", [node(9, 0, 0); 2], vec![5, 5]),
            ("-N2 --exclusive", [idle, node(60, 50, 50)], vec![50, 9]),
        ] {
            let sizes = layout(line, &nodes).expect(line).sizes;
            assert_eq!(Vec::from_iter(sizes.iter().map(|it| it.cpus)), cpus, "{line}: {nodes:?}");
        }
    }

    proptest! {
        #[test]
        fn an_exclusive_job_leaves_no_room_for_another(sizes in vec((1_u32..20, 0_u32..20), 1..6), count in 1_usize..4) {
            let nodes: Vec<_> = sizes.iter().map(|&(most, offered)| node(most, offered.min(most), 0)).collect();
            let found = layout(&format!("-N{count} --exclusive"), &nodes);
            prop_assert_eq!(found.is_some(), count <= nodes.len());
            if let Some(JobLayout { sizes, allowed, .. }) = found {
                // The largest rank gets the largest node.
                let mut most: Vec<_> = allowed.iter().map(|at| nodes[*at].most.cpus).collect();
                most.sort_unstable_by_key(|cpus| Reverse(*cpus));
                prop_assert!(most.len() >= count);
                prop_assert!(sizes.iter().zip(&most).all(|(size, most)| size.cpus <= *most && size.cpus * 2 > *most));
            }
        }
    }
}
