//! Paces lent traffic in one direction while owners use the network.
//!
//! Few links report their true speed, and owners' round trips say little: their clients are at any
//! distance and delay their acknowledgements. But a lent transfer that fills the link sees its own
//! round trips grow. The link's throughput at that moment is its capacity, and lent traffic then gets
//! a share of what the others leave of it, so that the queue stays empty.
//!
//! Only filling the link shows whether it has become faster. That hurts owners, so it is done seldom.

pub mod paths;
#[cfg(test)]
mod tests;

use super::Protection;
use headroom_types::time::Time;
use std::time::Duration;

/// Less lent traffic is never limited, and no limit is lower.
pub const MIN_BYTES_PER_S: f64 = 64.0 * 1024.0;
/// A shorter queue is a burst.
const QUEUE_TIME: Duration = Duration::from_millis(200);
/// After a cut, queues drain and the kernel's averages follow.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// The time between two searches for more capacity than the link has ever shown.
const LONG_HOLD: Duration = Duration::from_secs(90);
/// The first wait before a capacity that was lost is tried again. It doubles up to [`LONG_HOLD`].
const SHORT_HOLD: Duration = Duration::from_secs(2);
/// The growth of the capacity in each second of a search.
const GROWTH_PER_S: f64 = 0.2;
/// A limit is lifted when lent traffic has stayed below half of it for this long.
const UNUSED_TIME: Duration = Duration::from_secs(30);
/// How long a queue that is not on the node's link is ignored.
const IGNORE_TIME: Duration = Duration::from_secs(60);
/// The time constant with which the others' traffic is averaged.
const AVERAGE_S: f64 = 0.5;
/// The lowest rate of a socket, as a share of the limit.
const MIN_SOCKET_SHARE: f64 = 1.0 / 1024.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Upload,
    Download,
}

/// Averages since the last sample, in one direction.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    pub lent_bytes_per_s: f64,
    /// The share of the lent bytes that met a queue.
    pub queued_share: f64,
    /// All traffic of the interface that carries the lent traffic.
    pub link_bytes_per_s: f64,
    pub owners_are_active: bool,
}

/// The controller of one direction.
#[derive(Clone, Debug)]
pub struct Pacer {
    direction: Direction,
    /// The share of the unused capacity that lent traffic gets.
    share: f64,
    /// The share of the highest capacity that it gets in any case.
    floor: f64,
    sampled: Time,
    queue: Option<Queue>,
    ignore_until: Time,
    limit: Option<Limit>,
}

/// Consecutive samples with a queue.
#[derive(Clone, Copy, Debug, Default)]
struct Queue {
    /// Without the first sample, in which buffers filled.
    seconds: f64,
    link_bytes: f64,
    lent_bytes: f64,
}

/// A limit on all lent traffic in one direction. Rates are in bytes per second.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    pub since: Time,
    pub bytes_per_s: f64,
    /// The rate of each socket at which all together reach the limit.
    pub socket_bytes_per_s: f64,
    capacity: f64,
    highest_capacity: f64,
    /// What the link carries besides lent traffic.
    others: f64,
    cut_at: Time,
    search_at: Time,
    short_hold: Duration,
    /// When a search got back to the highest capacity, if there has been no cut since.
    restored_at: Option<Time>,
    used_at: Time,
}

/// The growth of a round trip that counts as a queue.
#[must_use]
pub const fn queue_delay(protection: Protection) -> Duration {
    Duration::from_micros(if matches!(protection, Protection::Strict) { 500 } else { 1_000 })
}

impl Pacer {
    #[must_use]
    pub const fn new(direction: Direction, protection: Protection, now: Time) -> Self {
        let is_strict = matches!(protection, Protection::Strict);
        let (share, floor) = if is_strict { (0.55, 0.02) } else { (0.75, 0.1) };
        Self { direction, share, floor, sampled: now, queue: None, ignore_until: now, limit: None }
    }

    #[must_use]
    pub const fn limit(&self) -> Option<&Limit> {
        self.limit.as_ref()
    }

    /// Whether the next sample should come soon, because owners may be waiting in a queue.
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        let now = self.sampled;
        let is_changing = |limit: &Limit| {
            now.since(limit.cut_at) < SETTLE_TIME
                || (now >= limit.search_at && limit.used_at == now)
        };
        self.queue.is_some() || self.limit.as_ref().is_some_and(is_changing)
    }

    pub fn observe(&mut self, now: Time, sample: &Sample) {
        let seconds = now.since(self.sampled).as_secs_f64();
        self.sampled = now;
        if !sample.owners_are_active {
            (self.limit, self.queue) = (None, None);
            return;
        }
        let is_settling = self.limit.is_some_and(|limit| now.since(limit.cut_at) < SETTLE_TIME);
        let is_queued =
            sample.queued_share > 0.5 && sample.lent_bytes_per_s >= MIN_BYTES_PER_S / 2.0;
        self.queue = (is_queued && !is_settling && now >= self.ignore_until)
            .then(|| self.queue.map_or_else(Queue::default, |queue| queue.with(seconds, sample)));
        if let Some(queue) = self.queue.take_if(|queue| queue.seconds >= QUEUE_TIME.as_secs_f64()) {
            return self.cut(now, &queue);
        }
        let Some(mut limit) = self.limit.take() else { return };
        limit.follow(now, seconds, sample);
        if !is_queued {
            limit.search(now, seconds);
        }
        // The bottleneck was somewhere else, on the path of a lent connection.
        let is_refuted = !is_queued && limit.others > 1.1 * limit.highest_capacity;
        if !is_refuted && now.since(limit.used_at) < UNUSED_TIME {
            limit.bytes_per_s = self.rate(&limit);
            limit.divide(self.direction, sample.lent_bytes_per_s);
            self.limit = Some(limit);
        }
    }

    fn cut(&mut self, now: Time, queue: &Queue) {
        let lent = queue.lent_bytes / queue.seconds;
        let capacity = (queue.link_bytes / queue.seconds).max(lent);
        let mut limit = match self.limit.take() {
            None if lent < MIN_BYTES_PER_S => return,
            None => Limit::new(now),
            // Lent traffic is at its floor, the link is half empty, and the delay is still there.
            Some(limit)
                if limit.bytes_per_s <= self.floor(&limit)
                    && capacity < limit.highest_capacity / 2.0 =>
            {
                self.ignore_until = now + IGNORE_TIME;
                return;
            }
            Some(limit) => limit,
        };
        limit.set_capacity(now, capacity);
        limit.others = capacity - lent;
        limit.bytes_per_s = self.rate(&limit);
        limit.socket_bytes_per_s = limit.socket_bytes_per_s.min(limit.bytes_per_s);
        self.limit = Some(limit);
    }

    fn floor(&self, limit: &Limit) -> f64 {
        (self.floor * limit.highest_capacity).max(MIN_BYTES_PER_S)
    }

    fn rate(&self, limit: &Limit) -> f64 {
        (self.share * (limit.capacity - limit.others)).max(self.floor(limit))
    }
}

impl Queue {
    fn with(self, seconds: f64, sample: &Sample) -> Self {
        Self {
            seconds: self.seconds + seconds,
            link_bytes: self.link_bytes + sample.link_bytes_per_s * seconds,
            lent_bytes: self.lent_bytes + sample.lent_bytes_per_s * seconds,
        }
    }
}

impl Limit {
    const fn new(now: Time) -> Self {
        Self {
            since: now,
            bytes_per_s: f64::MAX,
            socket_bytes_per_s: f64::MAX,
            capacity: 0.0,
            highest_capacity: 0.0,
            others: 0.0,
            cut_at: now,
            search_at: now,
            short_hold: SHORT_HOLD,
            restored_at: None,
            used_at: now,
        }
    }

    /// A capacity far below the highest may be a passing disturbance, so it is tested again soon.
    fn set_capacity(&mut self, now: Time, capacity: f64) {
        self.capacity = capacity;
        self.cut_at = now;
        // A queue right after a search shows that the capacity was not back, so the wait goes on doubling.
        if self.restored_at.take().is_some_and(|restored| now.since(restored) >= SETTLE_TIME) {
            self.short_hold = SHORT_HOLD;
        }
        if capacity >= 0.9 * self.highest_capacity {
            self.highest_capacity = capacity;
            self.search_at = now + LONG_HOLD;
        } else {
            self.search_at = now + self.short_hold;
            self.short_hold = (self.short_hold * 2).min(LONG_HOLD);
        }
    }

    fn follow(&mut self, now: Time, seconds: f64, sample: &Sample) {
        let others = (sample.link_bytes_per_s - sample.lent_bytes_per_s).max(0.0);
        self.others += (others - self.others) * seconds / (seconds + AVERAGE_S);
        if sample.lent_bytes_per_s >= self.bytes_per_s / 2.0 {
            self.used_at = now;
        }
    }

    fn search(&mut self, now: Time, seconds: f64) {
        if now < self.search_at || self.used_at < now {
            return;
        }
        let grown = self.capacity * (1.0 + GROWTH_PER_S * seconds.min(1.0));
        if self.capacity < self.highest_capacity && grown >= self.highest_capacity {
            self.capacity = self.highest_capacity;
            self.search_at = now + LONG_HOLD;
            self.restored_at = Some(now);
        } else {
            self.capacity = grown;
        }
    }

    /// Steers the sockets' rate by their sum, so that idle sockets leave their part to busy ones.
    fn divide(&mut self, direction: Direction, lent_bytes_per_s: f64) {
        // A receive window gives less than its rate when round trips jitter.
        let is_busy = lent_bytes_per_s >= self.bytes_per_s / 2.0;
        let most = if direction == Direction::Download && is_busy { 4.0 } else { 1.0 };
        let factor = (self.bytes_per_s / lent_bytes_per_s.max(1.0)).clamp(0.25, 1.5);
        self.socket_bytes_per_s = (self.socket_bytes_per_s * factor)
            .clamp(MIN_SOCKET_SHARE * self.bytes_per_s, most * self.bytes_per_s);
    }
}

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
