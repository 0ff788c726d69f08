//! The controller against a model: an owner on some cores, which lent work on those cores delays.

use super::*;
use proptest::prelude::*;

const WAITS: u64 = 1_000;
const RUN_NS: u64 = 500_000_000;

/// Core N has the CPUs N and N + `count`, as on x86.
fn smt_cores(count: u32) -> Vec<Vec<u32>> {
    (0..count).map(|core| vec![core, core + count]).collect()
}

struct Node {
    guard: CoreGuard,
    second: u64,
    /// The owner runs on this CPU, and is harmed by lent work on it or on its sibling.
    cpu: u32,
    sibling: u32,
    /// Its waits as shares of its CPU time: by itself, and in addition beside lent work.
    own_wait: f64,
    lent_wait: f64,
}

impl Node {
    fn new(protection: Protection, cores: u32, core: u32, own_wait: f64, lent_wait: f64) -> Self {
        let guard = CoreGuard::new(protection, smt_cores(cores));
        Self { guard, second: 0, cpu: core + cores, sibling: core, own_wait, lent_wait }
    }

    fn is_exposed(&self) -> bool {
        let is_near = |cpus: Vec<u32>| cpus.contains(&self.cpu) || cpus.contains(&self.sibling);
        self.guard.lent_cpus().is_none_or(is_near)
    }

    fn step(&mut self, has_lent: bool, is_busy: bool) {
        let wait = self.own_wait + if has_lent && self.is_exposed() { self.lent_wait } else { 0.0 };
        let mut run_ns = vec![0; self.cpu as usize];
        run_ns.push(RUN_NS);
        let (name, elapsed) = ("db".to_owned(), Duration::from_secs(1));
        let wait_ns = (wait * RUN_NS as f64) as u64;
        let owners = [OwnerSample { name, elapsed, run_ns, wait_ns, waits: WAITS }];
        self.second += 1;
        let now = Time::from_millis(self.second * 1_000);
        self.guard.step(
            now,
            u64::from(has_lent) * 1_000,
            Ticks::default(),
            &owners[..usize::from(is_busy)],
        );
    }

    /// The shares of an hour beside lent work with a limit, and with the owner exposed.
    fn hour(&mut self) -> (f64, f64) {
        let (mut limited, mut exposed) = (0.0, 0.0);
        for _ in 0..3_600 {
            self.step(true, true);
            limited += f64::from(u8::from(self.guard.lent_cpus().is_some()));
            exposed += f64::from(u8::from(self.is_exposed()));
        }
        (limited / 3_600.0, exposed / 3_600.0)
    }
}

#[test]
fn the_harmed_owners_core_is_freed_with_its_sibling_and_returns_when_it_is_idle() {
    let mut node = Node::new(Protection::Balanced, 4, 2, 0.1, 1.0);
    (0..5).for_each(|_| node.step(false, true));
    node.step(true, true);
    assert_eq!(node.guard.lent_cpus(), None, "one bad window is noise");
    node.step(true, true);
    assert_eq!(node.guard.lent_cpus(), Some(vec![0, 1, 3, 4, 5, 7]));
    let limit = node.guard.active_limit().expect("a limit");
    assert_eq!((limit.resource, &*limit.owner, limit.cpus), (Resource::Cpu, "db", Some(6)));
    (0..5).for_each(|_| node.step(true, false));
    assert_eq!(node.guard.active_limit(), None);
}

#[test]
fn slight_harm_frees_a_core_only_with_strict_and_never_the_only_one() {
    let is_limited = |protection, cores| Node::new(protection, cores, 0, 0.0, 0.1).hour().0 > 0.0;
    assert!(is_limited(Protection::Strict, 2));
    assert!(!is_limited(Protection::Balanced, 2) && !is_limited(Protection::CpuOnly, 2));
    assert!(!is_limited(Protection::Strict, 1));
}

/// The mean share of steal time and the mean lent CPUs of an hour. `stolen`: by the CPUs that want to run.
fn hour_in_a_virtual_machine(stolen: fn(u64) -> u64) -> (f64, f64) {
    let mut guard = CoreGuard::new(Protection::Balanced, smt_cores(8));
    let mut sums = (0.0, 0.0);
    for second in 0..3_600 {
        let lent = guard.lent_cpus().map_or(16, |cpus| cpus.len() as u64);
        let ticks = Ticks { busy: 100 * lent - stolen(lent), stolen: stolen(lent) };
        guard.step(Time::from_millis(second * 1_000), lent * 1_000, ticks, &[]);
        sums.0 += ticks.stolen as f64 / (100 * lent) as f64 / 3_600.0;
        sums.1 += lent as f64 / 3_600.0;
    }
    sums
}

#[test]
fn cores_go_back_under_a_hypervisors_cap_but_not_for_a_busy_neighbour() {
    let (stolen, cpus) = hour_in_a_virtual_machine(|cpus| 100 * cpus.saturating_sub(8));
    assert!(stolen < 0.02 && cpus >= 6.0, "{stolen} {cpus}");
    let (_, cpus) = hour_in_a_virtual_machine(|cpus| 20 * cpus);
    assert!(cpus > 15.0, "{cpus}");
}

#[test]
fn exclusive_cpus_stay_free_and_with_strict_their_siblings() {
    let cpusets = [("db", 1..2), ("a", 2..4), ("b", 2..4), ("fenced", 0..7)];
    let exclusive = exclusive_cpus(&cpusets.map(|(owner, cpus)| (owner.into(), cpus.collect())), 8);
    let lent = |protection, cores| {
        let mut guard = CoreGuard::new(protection, Vec::new());
        (guard.set_cores(Time::ZERO, &smt_cores(cores), &exclusive), guard.lent_cpus())
    };
    assert_eq!(lent(Protection::Balanced, 4), (true, Some(vec![0, 2, 3, 4, 5, 6, 7])));
    assert_eq!(lent(Protection::Strict, 4), (true, Some(vec![0, 2, 3, 4, 6, 7])));
    assert_eq!(lent(Protection::Strict, 1), (false, None));
}

#[test]
fn a_limit_follows_cpus_that_go_offline() {
    let mut node = Node::new(Protection::Balanced, 4, 2, 0.0, 1.0);
    (0..2).for_each(|_| node.step(true, true));
    node.guard.set_cores(Time::ZERO, &smt_cores(4)[2..], &BTreeMap::new());
    assert_eq!(node.guard.lent_cpus(), Some(vec![3, 7]));
    node.guard.set_cores(Time::ZERO, &smt_cores(4)[2..3], &BTreeMap::new());
    assert_eq!(node.guard.lent_cpus(), None);
}

fn protections() -> impl Strategy<Value = Protection> {
    prop_oneof![Just(Protection::Strict), Just(Protection::Balanced)]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, ..ProptestConfig::default() })]

    #[test]
    fn lasting_harm_is_let_in_rarely_with_or_without_a_baseline(
        protection in protections(), cores in 2..32_u32, own in 0.0..1.0, alone in 0..10,
    ) {
        let mut node = Node::new(protection, cores, cores / 2, own, 2.0);
        (0..alone).for_each(|_| node.step(false, true));
        let (_, exposed) = node.hour();
        prop_assert!(exposed < 0.02, "{exposed}");
    }

    #[test]
    fn an_owner_that_is_slow_by_itself_does_not_keep_cores(
        protection in protections(), cores in 2..32_u32, own in 0.5..5.0,
    ) {
        let mut node = Node::new(protection, cores, 0, 0.0, 0.0);
        (0..10).for_each(|_| node.step(false, true));
        node.own_wait = own;
        let (limited, _) = node.hour();
        prop_assert!(limited > 0.0 && limited < 0.05, "{limited}");
    }

    #[test]
    fn lent_work_keeps_its_floor_of_whole_cores(
        protection in protections(), cores in 1..32_u32,
        steps in prop::collection::vec((prop::bool::weighted(0.9), prop::bool::weighted(0.9), 0.0..9.0), 200),
    ) {
        let mut node = Node::new(protection, cores, 0, 0.0, 0.0);
        let floor = if protection == Protection::Strict { 1 } else { cores.div_ceil(2) };
        for (has_lent, is_busy, wait) in steps {
            node.own_wait = wait;
            node.step(has_lent, is_busy);
            let Some(cpus) = node.guard.lent_cpus() else { continue };
            prop_assert!(cpus.len() >= 2 * floor as usize && cpus.len() < 2 * cores as usize);
            prop_assert!(cpus.iter().all(|cpu| cpus.contains(&((cpu + cores) % (2 * cores)))));
        }
    }
}
