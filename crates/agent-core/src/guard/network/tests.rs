use super::*;
use proptest::prelude::*;

/// A link with greedy lent sockets. Rates are in bytes per second.
#[derive(Debug)]
struct Link {
    pacer: Pacer,
    now: Time,
    capacity: f64,
    owners: f64,
    sockets: f64,
    /// Round trips are long whatever lent work does.
    is_always_slow: bool,
}

/// Averages over a run.
#[derive(Debug)]
struct Outcome {
    lent: f64,
    /// The share of the time in which the link was full.
    full: f64,
}

impl Link {
    fn new(direction: Direction, capacity: f64, owners: f64, sockets: u32) -> Self {
        let (now, sockets) = (Time::ZERO, f64::from(sockets));
        let pacer = Pacer::new(direction, Protection::Balanced, now);
        Self { pacer, now, capacity, owners, sockets, is_always_slow: false }
    }

    fn run(&mut self, seconds: u32) -> Outcome {
        let mut outcome = Outcome { lent: 0.0, full: 0.0 };
        let ticks = f64::from(seconds * 10);
        for _ in 0..seconds * 10 {
            let socket = self.pacer.limit().map_or(1e12, |limit| limit.socket_bytes_per_s);
            let wanted = socket * self.sockets;
            let is_full = wanted + self.owners > self.capacity;
            // In a full link, lent sockets take at least a third.
            let lent = wanted.min((self.capacity - self.owners).max(self.capacity / 3.0));
            let sample = Sample {
                lent_bytes_per_s: lent,
                queued_share: f64::from(is_full || self.is_always_slow),
                link_bytes_per_s: (lent + self.owners).min(self.capacity),
                owners_are_active: self.owners > 0.0,
            };
            self.now = self.now + Duration::from_millis(100);
            self.pacer.observe(self.now, &sample);
            outcome.lent += lent / ticks;
            outcome.full += f64::from(is_full) / ticks;
        }
        outcome
    }
}

fn links() -> impl Strategy<Value = Link> {
    let direction = prop_oneof![Just(Direction::Upload), Just(Direction::Download)];
    (direction, 6.3..9.5_f64, 0.001..0.6_f64, 1..16_u32).prop_map(
        |(direction, exponent, load, sockets)| {
            let capacity = 10_f64.powf(exponent);
            Link::new(direction, capacity, load * capacity, sockets)
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_queue_goes_and_lent_work_keeps_most_of_the_unused_link(mut link in links()) {
        link.run(3);
        let outcome = link.run(600);
        prop_assert!(outcome.full < 0.01, "{outcome:?}");
        prop_assert!(outcome.lent > 0.65 * (link.capacity - link.owners), "{outcome:?}");
    }

    #[test]
    fn the_limit_follows_the_owners_load(mut link in links(), load in 0.001..0.8_f64) {
        link.run(5);
        link.owners = load * link.capacity;
        link.run(3);
        let outcome = link.run(30);
        prop_assert!(outcome.full == 0.0, "{outcome:?}");
        prop_assert!(outcome.lent > 0.6 * (link.capacity - link.owners), "{outcome:?}");
    }

    #[test]
    fn the_limit_follows_the_capacity(mut link in links(), factor in 0.4..10.0_f64) {
        link.run(5);
        (link.capacity, link.owners) = (factor * link.capacity, link.owners.min(link.capacity / 10.0));
        link.run(200);
        let outcome = link.run(600);
        prop_assert!(outcome.full < 0.015, "{outcome:?}");
        prop_assert!(outcome.lent > 0.6 * (link.capacity - link.owners), "{outcome:?}");
    }

    #[test]
    fn without_owners_nothing_is_limited(mut link in links()) {
        link.run(5);
        prop_assert!(link.pacer.limit().is_some());
        link.owners = 0.0;
        link.run(1);
        prop_assert!(link.pacer.limit().is_none());
    }
}

/// At about three quarters, the earlier limit just fills the link, so a search ends before its queue is noticed.
#[test]
fn a_link_that_has_become_slower_is_seldom_filled_again() {
    for percent in 70..=80 {
        let mut link = Link::new(Direction::Upload, 2e6, 2e4, 1);
        link.run(5);
        link.capacity *= f64::from(percent) / 100.0;
        link.run(200);
        let outcome = link.run(600);
        assert!(outcome.full < 0.015, "at {percent} %: {outcome:?}");
    }
}

#[test]
fn the_limit_recovers_quickly_from_each_passing_disturbance() {
    let mut link = Link::new(Direction::Upload, 1e7, 1e5, 1);
    link.run(5);
    for disturbance in 0..10 {
        link.capacity = 5e6;
        link.run(1);
        link.capacity = 1e7;
        link.run(8);
        let outcome = link.run(5);
        assert!(outcome.lent > 0.7 * link.capacity, "after number {disturbance}: {outcome:?}");
    }
}

#[test]
fn a_delay_that_lent_work_does_not_cause_is_ignored() {
    let mut link = Link::new(Direction::Upload, 1e7, 1e5, 1);
    link.is_always_slow = true;
    let outcome = link.run(600);
    assert!(outcome.lent > 0.8 * link.capacity, "{outcome:?}");
}

#[test]
fn owners_that_fill_the_link_keep_lent_work_at_its_floor() {
    let mut link = Link::new(Direction::Upload, 1e7, 1e7, 1);
    link.run(15);
    let outcome = link.run(300);
    assert!((0.09..0.11).contains(&(outcome.lent / link.capacity)), "{outcome:?}");
}

#[test]
fn a_limit_that_nobody_reaches_is_lifted() {
    let mut link = Link::new(Direction::Download, 1e7, 1e5, 1);
    link.run(5);
    link.sockets = 0.0;
    link.run(29);
    assert!(link.pacer.limit().is_some());
    link.run(2);
    assert!(link.pacer.limit().is_none());
}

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
