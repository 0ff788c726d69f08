//! Tells the program when the cluster has become large, so that it can tune its heap.

use std::sync::{Once, OnceLock};

/// From about here on, the core's tables have more pages of 4 KiB than a processor's TLB has entries.
const LARGE_CLUSTER_AGENTS: usize = 1_000;

static CALLBACK: OnceLock<fn()> = OnceLock::new();

/// Has `callback` called once in this process, when enough agents are connected.
pub fn on_large_cluster(callback: fn()) {
    CALLBACK.get_or_init(|| callback);
}

pub(super) fn observe(connected_agents: usize) {
    static CALLED: Once = Once::new();
    if connected_agents >= LARGE_CLUSTER_AGENTS
        && let Some(callback) = CALLBACK.get()
    {
        CALLED.call_once(callback);
    }
}
