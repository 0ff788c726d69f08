//! Allocation metrics, by the requested share of the cluster's GPUs.

use super::{Arrival, placer::Placer};
use headroom_allocator_core::machine::Refusal;
use headroom_types::resources::Amounts;
use serde::Serialize;

/// The rows to show, by the requested share of the cluster's GPUs in percent.
const MARKS: [u64; 7] = [50, 70, 80, 90, 100, 110, 130];

/// The state when a certain share of the cluster's GPUs has been requested.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Row {
    /// Requested GPUs, placed or not, divided by the cluster's GPUs.
    pub asked: f64,
    /// Requested GPUs of placed pods, divided by the cluster's GPUs. This is the paper's metric.
    pub allocated: f64,
    /// Held GPUs divided by the cluster's GPUs.
    pub held: f64,
    /// Number of pods that have arrived.
    pub pods: usize,
    /// Number of pods that did not fit on any node.
    pub left_out: usize,
    /// The share of idle GPUs that a random pod of the trace with a GPU request could not use,
    /// because its node lacks GPUs, CPUs or memory. Absent if no GPU is idle.
    pub fragmented: Option<f64>,
}

/// The results of one placer.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Packing {
    /// Name of the placer.
    pub placer: &'static str,
    pub rows: Vec<Row>,
}

/// The results of all placers, with the trace's properties.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Summary {
    /// Number of nodes.
    pub nodes: usize,
    /// Number of GPUs.
    pub gpus: u64,
    /// Number of pods in the trace.
    pub pods: usize,
    /// Number of pods that request part of a GPU.
    pub sharing: usize,
    /// Seed for the order of the pods.
    pub seed: u64,
    /// Results of the core's placement, of the same without shares if any pod requests a part of a
    /// GPU, and of a random one.
    pub packings: Vec<Packing>,
}

/// Places all arriving pods, and records a row for each of the marks.
pub(super) fn pack(
    placer: &mut impl Placer,
    coming: &[Arrival],
    mut free: Vec<Amounts>,
    kinds: &[Arrival],
) -> Result<Vec<Row>, Refusal> {
    let gpus: u64 = free.iter().map(|free| free.gpus_milli()).sum();
    let (mut asked, mut allocated, mut held, mut left_out) = (0, 0, 0, 0);
    let (mut rows, mut marks) = (Vec::new(), MARKS.iter().peekable());
    for (at, pod) in coming.iter().enumerate() {
        match placer.place(pod)? {
            Some(node) => {
                free[node] = free[node].minus(pod.request);
                allocated += pod.asked_gpus_milli;
                held += pod.request.gpus_milli();
            }
            None => left_out += 1,
        }
        asked += pod.asked_gpus_milli;
        let is_last = at + 1 == coming.len();
        let reached = marks.next_if(|mark| asked * 100 >= **mark * gpus).is_some();
        while marks.next_if(|mark| asked * 100 >= **mark * gpus).is_some() {}
        if reached || is_last {
            let part = |milli: u64| milli as f64 / gpus.max(1) as f64;
            rows.push(Row {
                asked: part(asked),
                allocated: part(allocated),
                held: part(held),
                pods: at + 1,
                left_out,
                fragmented: fragmented(placer, &free, kinds),
            });
        }
    }
    Ok(rows)
}

fn fragmented(placer: &impl Placer, free: &[Amounts], kinds: &[Arrival]) -> Option<f64> {
    let want_gpus: Vec<_> = kinds.iter().filter(|pod| pod.request.gpus_milli() > 0).collect();
    let (mut idle, mut lost) = (0_u64, 0.0);
    for (node, free) in free.iter().enumerate().filter(|(_, free)| free.gpus_milli() > 0) {
        let unfit =
            want_gpus.iter().filter(|pod| !pod.request.fits_in(placer.usable(node, *free))).count();
        idle += free.gpus_milli();
        lost += free.gpus_milli() as f64 * unfit as f64 / want_gpus.len().max(1) as f64;
    }
    (idle > 0 && !want_gpus.is_empty()).then(|| lost / idle as f64)
}

#[cfg(test)]
mod tests {
    use super::{super::placer::Chance, *};

    #[test]
    fn unusable_idle_gpus_count_as_fragmented() {
        let amounts =
            |cpus: u64, gpus: u64| Amounts::of(cpus * 1_000, 1_000).with_gpus(gpus * 1_000);
        let pod = |cpus, gpus| Arrival { request: amounts(cpus, gpus), asked_gpus_milli: 1 };
        let kinds = [pod(1, 1), pod(1, 2), pod(9, 0)];
        let of = |free: &[Amounts]| fragmented(&Chance::new(&[], 1), free, &kinds);
        assert_eq!(of(&[amounts(4, 2)]), Some(0.0));
        assert_eq!(of(&[amounts(4, 1)]), Some(0.5), "one of two kinds of pods needs two GPUs");
        assert_eq!(
            of(&[amounts(0, 3), amounts(4, 1)]),
            Some(3.5 / 4.0),
            "the first node has no CPUs"
        );
        assert_eq!(of(&[amounts(4, 0)]), None, "no GPU is idle");
    }
}
