//! Runs the controller and the reclaimer against a model of a node's memory, in MiB.

use super::*;
use crate::reclaim::{Action, LentTask, Policy, Reclaimer, Signals};
use headroom_types::ids::TaskHandle;
use proptest::prelude::*;

const TOTAL: u64 = 16_384;
const WATERMARK: u64 = 100;
const TICK_MS: u64 = 5;
const LENT: [LentTask; 1] = [LentTask {
    handle: TaskHandle::from_number(1),
    since: Time::ZERO,
    work: Duration::ZERO,
    is_of_job: false,
    memory_mib: 1,
}];

/// A kernel that evicts the owners' cold cache, then their hot cache, and never that of lent tasks.
#[derive(Clone, Debug, Default)]
struct Node {
    free: u64,
    hot: u64,
    cold: u64,
    lent_cache: u64,
    lent_anonymous: u64,
    /// What the lent task reads, and what it allocates, in each tick.
    reads: u64,
    allocates: u64,
    /// What owners refault in each tick whatever lent tasks do, and in all.
    own_refaults: u64,
    refaulted: u64,
    lost: u64,
    /// As the multi-generation LRU.
    hides_heat: bool,
    starts_ms: u64,
    is_frozen: bool,
    is_killed: bool,
}

impl Node {
    fn take(&mut self, mib: u64) {
        let of_free = mib.min(self.free.saturating_sub(WATERMARK));
        let of_cold = (mib - of_free).min(self.cold);
        let of_hot = (mib - of_free - of_cold).min(self.hot);
        (self.free, self.cold, self.hot) =
            (self.free - of_free, self.cold - of_cold, self.hot - of_hot);
        self.lost += of_hot;
    }

    fn sample(&self, has_lent_tasks: bool) -> Sample {
        Sample {
            available_bytes: (self.free + self.hot + self.cold + self.lent_cache - WATERMARK) * MIB,
            free_bytes: self.free * MIB,
            owners_cache_bytes: (self.hot + self.cold) * MIB,
            owners_active_bytes: if self.hides_heat { 0 } else { self.hot * MIB },
            owners_refaulted_bytes: Some(self.refaulted * MIB),
            lent_cache_bytes: self.lent_cache * MIB,
            lent_other_bytes: self.lent_anonymous * MIB,
            has_lent_tasks,
            ..Sample::default()
        }
    }

    /// The limit is enforced only at each check, as on cgroup v1.
    fn obey(&mut self, decision: &Decision, actions: Vec<Action>) {
        let excess = self.lent_cache.saturating_sub(decision.lent_cache_bytes / MIB);
        (self.lent_cache, self.free) = (self.lent_cache - excess, self.free + excess);
        for action in actions {
            match action {
                Action::Freeze(freeze) => self.is_frozen = freeze,
                Action::Kill(..) => {
                    self.free += std::mem::take(&mut self.lent_anonymous);
                    self.is_killed = true;
                }
                Action::Lending(..) | Action::FreeMemory(_) => {}
            }
        }
    }

    fn run(mut self, protection: Protection, seconds: u64) -> Self {
        let (mut controller, mut next) = (controller(protection), Time::ZERO);
        let mut reclaimer = Reclaimer::new(Policy::default());
        for ms in (0..seconds * 1_000).step_by(TICK_MS as usize) {
            let (now, runs) = (Time::from_millis(ms), ms >= self.starts_ms && !self.is_killed);
            if now >= next || ms == self.starts_ms {
                let decision = controller.decide(now, &self.sample(runs));
                let signals = Signals {
                    capacity_cpus_milli: 2_000,
                    memory_available_milli: Some(decision.available_bytes / MIB * 1_000 / TOTAL),
                    memory_total_mib: TOTAL,
                    lent: if runs { &LENT } else { &[] },
                    ..Signals::default()
                };
                self.obey(&decision, reclaimer.check(now, &signals));
                next = now + decision.interval.min(reclaimer.next_check(&signals));
            }
            self.refaulted += self.own_refaults + self.lost.min(1);
            if runs && !self.is_frozen {
                self.take(self.reads + self.allocates);
                self.lent_cache += self.reads;
                self.lent_anonymous += self.allocates;
            }
        }
        self
    }
}

fn controller(protection: Protection) -> CacheController {
    let capacity = Capacity {
        cpus_milli: 2_000,
        memory_bytes: TOTAL * MIB,
        high_watermark_bytes: WATERMARK * MIB,
    };
    CacheController::new(protection, capacity).unwrap()
}

/// A server that has been up for long.
fn full() -> Node {
    Node { free: WATERMARK, hot: 6_000, cold: 6_000, ..Node::default() }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn owners_keep_their_hot_cache(
        hot in 2_000..8_000_u64,
        cold in 0..4_000_u64,
        free in 1_000..4_000_u64,
        reads in 0..10_u64,
        allocates in 0..10_u64,
        protection in prop::sample::select(&[Protection::Strict, Protection::Balanced][..]),
    ) {
        let end = Node { hot, cold, free, reads, allocates, ..Node::default() }.run(protection, 90);
        prop_assert!(end.lost <= hot / 20, "{end:?}");
        prop_assert_eq!(end.is_killed, allocates > 0, "only the endless allocation: {:?}", end);
    }
}

#[test]
fn a_reader_on_a_full_node_gets_cold_cache_unless_protection_is_strict() {
    let balanced = Node { reads: 1, ..full() }.run(Protection::Balanced, 300);
    assert!((2_500..3_200).contains(&balanced.lent_cache) && balanced.lost == 0, "{balanced:?}");
    let strict = Node { reads: 1, ..full() }.run(Protection::Strict, 300);
    assert!(strict.lent_cache < 300, "{strict:?}");
}

#[test]
fn an_owner_that_refaults_by_itself_does_not_stop_lent_work() {
    let node =
        Node { reads: 1, own_refaults: 1, lent_anonymous: 1_000, starts_ms: 20_000, ..full() };
    let end = node.run(Protection::Balanced, 120);
    assert!(!end.is_killed && end.lent_cache > 1_000, "{end:?}");
}

#[test]
fn refaults_reveal_a_hot_cache_that_the_kernel_calls_inactive() {
    let hurt = Node { hides_heat: true, cold: 0, lost: 500, lent_anonymous: 5_000, ..full() };
    assert!(hurt.clone().run(Protection::Balanced, 20).is_killed);
    assert!(!Node { lost: 0, ..hurt }.run(Protection::Balanced, 20).is_killed);
}

#[test]
fn a_small_lent_task_survives_on_a_node_that_is_full_of_hot_cache() {
    let node = Node { hot: 15_000, cold: 0, lent_anonymous: 100, ..full() };
    let end = node.run(Protection::Balanced, 60);
    assert!(!end.is_killed && !end.is_frozen, "{end:?}");
}

#[test]
fn cache_that_has_cooled_is_lendable_after_a_minute() {
    let mut controller = controller(Protection::Balanced);
    let mut hot_mib = |second: u64, node: Node| {
        controller.decide(Time::from_millis(second * 1_000), &node.sample(false)).hot_bytes / MIB
    };
    let cooled = || Node { hot: 1_000, cold: 11_000, ..full() };
    assert_eq!(
        [hot_mib(0, full()), hot_mib(59, cooled()), hot_mib(60, cooled())],
        [6_000, 6_000, 1_000]
    );
}

/// Returns the decisions of 10 s in which owners refault every third second.
fn refault_in_bursts(
    controller: &mut CacheController,
    node: &Node,
    has_full_numa_node: bool,
) -> Vec<Decision> {
    let decide = |second: u64| {
        let node = Node { refaulted: second / 3 * 100, ..node.clone() };
        controller.decide(
            Time::from_millis(second * 1_000),
            &Sample { has_full_numa_node, ..node.sample(true) },
        )
    };
    (0..10).map(decide).collect()
}

#[test]
fn a_working_set_that_refaults_have_shown_counts_for_hours_and_after_a_restart() {
    let calm = Node { hides_heat: true, cold: 0, ..full() };
    let mut first = controller(Protection::Balanced);
    refault_in_bursts(&mut first, &Node { hot: 4_000, lent_anonymous: 2_000, ..calm }, false);
    let mut next = controller(Protection::Balanced);
    next.restore(Time::ZERO, first.save(Time::from_millis(10_000)));
    let hot_mib = |hour: u64| {
        next.decide(Time::from_millis(hour * 3_600_000), &calm.sample(false)).hot_bytes / MIB
    };
    assert_eq!([0, 11, 12].map(hot_mib), [6_000, 6_000, 0]);
}

#[test]
fn refaults_beside_free_memory_count_if_a_numa_node_is_full() {
    let node = Node { free: 4_000, lent_anonymous: 2_000, ..full() };
    for is_full in [false, true] {
        let decisions = refault_in_bursts(&mut controller(Protection::Balanced), &node, is_full);
        assert_eq!(
            decisions.iter().filter(|it| it.must_free_numa_node).count(),
            usize::from(is_full)
        );
    }
}
