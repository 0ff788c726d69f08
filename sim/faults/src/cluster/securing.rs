//! Some clusters are closed while they run. From then on, operators paste an invitation on each node that is
//! refused.

use super::{Allocator, Cluster};

impl Cluster {
    pub(super) fn secure(&mut self) {
        if self.env.options.closes_at_ms.is_none_or(|at| self.env.now < at) {
            return;
        }
        let _ = self.operate(Allocator::secure);
        for node in std::mem::take(&mut self.env.joined) {
            self.agents[node].join();
        }
        for (node, instance) in std::mem::take(&mut self.env.shut_out) {
            // Without a leader, the node is refused again.
            let _ = self.operate(|allocator, env| allocator.invite(env, node, &instance));
        }
    }
}
