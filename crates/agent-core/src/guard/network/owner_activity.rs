//! Whether owners use the network.

use std::time::Duration;

/// The agent's own reports and other background traffic stay below this.
const ACTIVE_PACKETS_PER_S: f64 = 8.0;
/// Owners count as active for this long after their last traffic, because requests come in bursts.
const LINGER: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, Default)]
pub struct OwnerActivity {
    /// The packets of about the last second: older ones fade.
    packets: f64,
    active_for: Duration,
}

impl OwnerActivity {
    /// `packets`: those that owners sent during `elapsed`.
    pub fn observe(&mut self, elapsed: Duration, packets: u64) {
        self.packets = self.packets * (-elapsed.as_secs_f64()).exp() + packets as f64;
        let is_busy = packets > 0 && self.packets >= ACTIVE_PACKETS_PER_S;
        self.active_for = if is_busy { LINGER } else { self.active_for.saturating_sub(elapsed) };
    }

    #[must_use]
    pub const fn is_active(&self) -> bool {
        !self.active_for.is_zero()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn background_traffic_does_not_count_and_requests_count_for_a_while() {
        let (mut owners, second) = (OwnerActivity::default(), Duration::from_secs(1));
        let mut after = |packets| {
            owners.observe(second, packets);
            owners.is_active()
        };
        assert_eq!([4; 8].map(&mut after), [false; 8]);
        assert_eq!([20, 0, 0, 0, 0, 0].map(&mut after), [true, true, true, true, true, false]);
    }
}
