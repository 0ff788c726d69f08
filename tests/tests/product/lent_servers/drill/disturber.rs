//! Causes the disturbances of a plan, and undoes them.

use std::{
    sync::Mutex,
    thread::{self, sleep},
    time::Duration,
};

use headroom_tests::{FaultyCluster, Host, Link};
use nix::sys::signal::Signal;

use super::{
    observations::{Clock, Disturbance},
    plan::{Fault, Part, Planned},
};

const POLL_INTERVAL_S: f64 = 1.0;
const COMMAND_RETRY_PAUSE: Duration = Duration::from_secs(2);
/// What an operator could only cause late lasts at least this long.
const MIN_OPERATED_S: f64 = 3.0;
/// An operator changes these by commands, which have to wait for the allocator.
const OPERATED_PARTS: [Part; 3] = [Part::Drain(0), Part::Drain(1), Part::Lending];

pub(super) struct Disturber<'a> {
    cluster: &'a FaultyCluster,
    clock: Clock,
    deadline_s: f64,
    disturbances: Mutex<Vec<Disturbance>>,
    daemon_exits: Mutex<Vec<(Host, f64)>>,
}

impl<'a> Disturber<'a> {
    pub(super) fn new(cluster: &'a FaultyCluster, clock: Clock, deadline_s: f64) -> Self {
        Self {
            cluster,
            clock,
            deadline_s,
            disturbances: Mutex::default(),
            daemon_exits: Mutex::default(),
        }
    }

    /// Returns when everything has healed. It starts daemons, so it must run on the test's own thread.
    pub(super) fn carry_out(&self, plan: &[Planned]) {
        thread::scope(|scope| {
            let operators = OPERATED_PARTS.map(|part| {
                let of_part = plan.iter().filter(move |it| it.part() == part);
                scope.spawn(move || of_part.for_each(|planned| self.operate(planned)))
            });
            self.disturb_machines(plan.iter().filter(|it| !OPERATED_PARTS.contains(&it.part())));
            self.watch_daemons_until(|| operators.iter().all(|operator| operator.is_finished()));
        });
    }

    /// Restarts a daemon that exits, as its service manager would.
    pub(super) fn watch_daemons_until(&self, is_done: impl Fn() -> bool) {
        while !is_done() {
            self.clock.sleep_until(self.clock.now_s() + POLL_INTERVAL_S);
            self.restart_exited_daemons();
        }
    }

    pub(super) fn into_outcomes(self) -> (Vec<Disturbance>, Vec<(Host, f64)>) {
        let disturbances = self.disturbances.into_inner().expect("no panic");
        (disturbances, self.daemon_exits.into_inner().expect("no panic"))
    }

    fn restart_exited_daemons(&self) {
        for host in self.cluster.exited_daemons() {
            self.daemon_exits.lock().expect("no panic").push((host, self.clock.now_s()));
            self.cluster.start_daemon(host);
        }
    }

    fn disturb_machines<'p>(&self, plan: impl Iterator<Item = &'p Planned>) {
        let mut plan = plan.peekable();
        // Each with its planned end.
        let mut active = Vec::<(f64, Disturbance)>::new();
        let mut leader = Host::Allocator(0);
        loop {
            active.sort_by(|one, other| other.0.total_cmp(&one.0));
            let next_end_s = active.last().map_or(f64::INFINITY, |(end_s, _)| *end_s);
            if let Some(planned) = plan.next_if(|it| it.time_s.start < next_end_s) {
                self.wait_until(planned.time_s.start);
                // While none leads, the last one that did is the target.
                leader = self.cluster.leader().unwrap_or(leader);
                let host = target(planned, leader);
                let start_s = self.clock.now_s();
                self.cause(planned.fault, host);
                let has_host = !matches!(planned.part(), Part::LaptopLink | Part::ZooKeeper);
                let disturbance = Disturbance {
                    fault: planned.fault,
                    host: has_host.then_some(host),
                    time_s: start_s..f64::INFINITY,
                };
                active.push((planned.time_s.end, disturbance));
            } else if let Some((end_s, mut disturbance)) = active.pop() {
                self.wait_until(end_s);
                self.undo(disturbance.fault, disturbance.host.unwrap_or(leader));
                disturbance.time_s.end = self.clock.now_s();
                self.disturbances.lock().expect("no panic").push(disturbance);
            } else {
                return;
            }
        }
    }

    fn wait_until(&self, time_s: f64) {
        self.watch_daemons_until(|| self.clock.now_s() + POLL_INTERVAL_S > time_s);
        self.clock.sleep_until(time_s);
        self.restart_exited_daemons();
    }

    fn cause(&self, fault: Fault, host: Host) {
        let cluster = self.cluster;
        match fault {
            Fault::KillAgent | Fault::KillLeader | Fault::KillStandby => cluster.kill_daemon(host),
            Fault::PauseAgent | Fault::PauseLeader => cluster.signal_daemon(host, Signal::SIGSTOP),
            Fault::CutNode | Fault::CutLeader => cluster.cut_link(host, Link::Agents),
            Fault::CutLeaderFromZooKeeper => cluster.cut_link(host, Link::Ensemble),
            Fault::FillNodeDisk | Fault::FillLeaderDisk => cluster.fill_disk(host),
            Fault::CutLaptop => cluster.base.set_laptop_online(false),
            Fault::KillZooKeeper => cluster.kill_zookeeper(),
            Fault::Drain | Fault::StopLending => unreachable!("an operator causes it"),
        }
    }

    fn undo(&self, fault: Fault, host: Host) {
        let cluster = self.cluster;
        match fault {
            Fault::KillAgent | Fault::KillLeader | Fault::KillStandby => cluster.start_daemon(host),
            Fault::PauseAgent | Fault::PauseLeader => cluster.signal_daemon(host, Signal::SIGCONT),
            Fault::CutNode | Fault::CutLeader => cluster.heal_link(host, Link::Agents),
            Fault::CutLeaderFromZooKeeper => cluster.heal_link(host, Link::Ensemble),
            Fault::FillNodeDisk | Fault::FillLeaderDisk => cluster.free_disk(host),
            Fault::CutLaptop => cluster.base.set_laptop_online(true),
            Fault::KillZooKeeper => cluster.start_zookeeper(),
            Fault::Drain | Fault::StopLending => unreachable!("an operator undoes it"),
        }
    }

    fn operate(&self, planned: &Planned) {
        let node = Host::Node(planned.node);
        let (cause, undo, host) = match planned.fault {
            Fault::Drain => (format!("drain {node}"), format!("reactivate {node}"), Some(node)),
            _ => ("lending off".to_owned(), "lending on".to_owned(), None),
        };
        self.clock.sleep_until(planned.time_s.start);
        let Some(start_s) = self.repeat_until_accepted(&cause) else { return };
        self.clock.sleep_until(planned.time_s.end.max(start_s + MIN_OPERATED_S));
        let end_s = self.repeat_until_accepted(&undo).unwrap_or(f64::INFINITY);
        let disturbance = Disturbance { fault: planned.fault, host, time_s: start_s..end_s };
        self.disturbances.lock().expect("no panic").push(disturbance);
    }

    /// Returns the time at which it has succeeded.
    fn repeat_until_accepted(&self, arguments: &str) -> Option<f64> {
        loop {
            let line = format!("exec timeout 60 headroom {arguments}");
            let output = self.cluster.operator().command(&line).output().expect("a shell");
            if output.status.success() {
                return Some(self.clock.now_s());
            }
            if self.clock.now_s() > self.deadline_s {
                eprintln!("headroom {arguments}: {}", String::from_utf8_lossy(&output.stderr));
                return None;
            }
            sleep(COMMAND_RETRY_PAUSE);
        }
    }
}

fn target(planned: &Planned, leader: Host) -> Host {
    match (planned.part(), leader) {
        (Part::Agent(node) | Part::NodeLink(node) | Part::NodeDisk(node), _) => Host::Node(node),
        (_, Host::Allocator(number)) if planned.fault == Fault::KillStandby => {
            Host::Allocator((number + 1 + planned.node) % 3)
        }
        _ => leader,
    }
}
