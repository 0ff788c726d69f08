//! The pods in the order of their arrival.

use crate::{seed::Seed, trace::Pod};
use headroom_types::resources::Amounts;

/// A pod to place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The resources that the pod holds. It may hold a share of a GPU.
    pub request: Amounts,
    /// The requested GPUs, in thousandths.
    pub asked_gpus_milli: u64,
}

impl Arrival {
    /// Converts a pod of the trace.
    #[must_use]
    pub fn of(pod: &Pod) -> Self {
        let memory_milli_mib = pod.memory_mib.saturating_mul(1_000);
        let asked_gpus_milli = pod.gpus.saturating_mul(pod.gpu_milli);
        let request = Amounts::of(pod.cpus_milli, memory_milli_mib).with_gpus(asked_gpus_milli);
        let arrival = Self { request, asked_gpus_milli };
        // A share is a part of one GPU.
        if pod.gpus > 1 { arrival.with_whole_gpus() } else { arrival }
    }

    /// Whether the pod requests part of a GPU.
    #[must_use]
    pub const fn shares(&self) -> bool {
        !self.request.has_whole_gpus()
    }

    /// The same pod with all of each GPU of which it requests a part.
    #[must_use]
    pub const fn with_whole_gpus(self) -> Self {
        let gpus = self.request.gpus_milli().next_multiple_of(1_000);
        Self { request: self.request.with_gpus(gpus), ..self }
    }
}

/// All pods in random order, followed by random repetitions until `until_gpus_milli` thousandths of
/// a GPU have been requested. If no pod requests a GPU, each pod arrives once.
#[must_use]
pub fn arrivals(pods: &[Arrival], until_gpus_milli: u64, seed: u64) -> Vec<Arrival> {
    let mut seed = Seed::new(seed);
    let mut order = pods.to_vec();
    seed.shuffle(&mut order);
    let ask_for_gpus = pods.iter().any(|pod| pod.asked_gpus_milli > 0);
    let mut asked = 0;
    let mut coming = Vec::new();
    for pod in order {
        if asked >= until_gpus_milli && ask_for_gpus {
            return coming;
        }
        asked += pod.asked_gpus_milli;
        coming.push(pod);
    }
    while ask_for_gpus && asked < until_gpus_milli {
        let pod = pods[seed.below(pods.len())];
        asked += pod.asked_gpus_milli;
        coming.push(pod);
    }
    coming
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(asked_gpus_milli: u64) -> Arrival {
        Arrival { request: Amounts::of(1_000, 1_000).with_gpus(asked_gpus_milli), asked_gpus_milli }
    }

    #[test]
    fn pods_repeat_until_enough_gpus_are_requested() {
        let pods = [pod(0), pod(500), pod(2_000)];
        let coming = arrivals(&pods, 9_000, 1);
        assert!(pods.iter().all(|pod| coming[..3].contains(pod)));
        let asked: u64 = coming.iter().map(|pod| pod.asked_gpus_milli).sum();
        assert!((9_000..11_000).contains(&asked), "{asked}");
        assert_eq!(coming, arrivals(&pods, 9_000, 1));
        assert_ne!(coming, arrivals(&pods, 9_000, 2));
        assert_eq!(arrivals(&pods[..1], 9_000, 1).len(), 1, "no pod requests a GPU");
        assert!(pods[1].shares() && !pods[2].shares() && !pods[0].shares());
        assert_eq!(pods[1].with_whole_gpus().request.gpus_milli(), 1_000);
    }
}
