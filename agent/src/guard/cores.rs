//! Keeps cores free of lent work: reads the waits of busy owners, and has a thread write the cpusets.
//!
//! The kernel can take long for a cpuset, as it moves processes under a global lock. If the agent is
//! killed, the limit stays until the next agent starts.

use crate::{
    cgroup::Tree,
    measure::probe::RunTimes,
    sys::cpu_list::{self, Cpus, TOPOLOGY},
};
use headroom_agent_core::guard::{
    ActiveLimit, Protection,
    cores::{CoreGuard as Controller, OwnerSample},
};
use headroom_allocator_core::time::Time;
use nix::unistd::Pid;
use std::{
    collections::BTreeMap,
    mem,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::Duration,
};
use tracing::{debug, info, warn};

/// How often a limit is written again: for new and promoted tasks, and after a reload of systemd.
const REPEAT: Duration = Duration::from_secs(1);

pub(crate) struct CoreGuard {
    controller: Controller,
    /// The counters of busy owners at the last step, by their cgroups.
    before: BTreeMap<u64, RunTimes>,
    last_step: Option<Time>,
    /// `None`: this guard does nothing.
    writer: Option<(SyncSender<Option<Cpus>>, JoinHandle<()>)>,
    sent: Option<Cpus>,
    has_failed: Arc<AtomicBool>,
}

impl CoreGuard {
    /// Clears the limit that an earlier agent left.
    pub(super) fn new(tree: Option<&Tree>, protection: Protection) -> Self {
        let all = cpu_list::allowed(Pid::this());
        let controller = Controller::new(protection, cpu_list::cores(Path::new(TOPOLOGY), &all));
        let has_failed = Arc::new(AtomicBool::new(false));
        let start = |tree: &Tree| {
            let (limits, inbox) = sync_channel(1);
            let writer = Writer { tree: tree.clone(), all, has_failed: Arc::clone(&has_failed) };
            let thread = thread::Builder::new().name("headroom-cores".into());
            let thread = thread.spawn(move || writer.run(&inbox));
            Some((
                limits,
                thread.inspect_err(|error| warn!("no cores are kept free: {error}")).ok()?,
            ))
        };
        let writer =
            tree.filter(|tree| tree.hierarchy().why_no_cpusets().is_none()).and_then(start);
        let writer = writer.filter(|_| protection != Protection::CpuOnly);
        Self {
            controller,
            before: BTreeMap::new(),
            last_step: None,
            writer,
            sent: None,
            has_failed,
        }
    }

    /// Whether [`Self::step`] needs measurements.
    pub(crate) const fn is_on(&self) -> bool {
        self.writer.is_some()
    }

    /// `owners`: the busy ones, with their names.
    pub(crate) fn step(
        &mut self,
        now: Time,
        lent_cpus_milli: u64,
        owners: Vec<(String, RunTimes)>,
    ) {
        let Some((limits, _)) = &self.writer else { return };
        let elapsed = now.since(self.last_step.replace(now).unwrap_or(now));
        let (before, mut samples) = (mem::take(&mut self.before), Vec::new());
        for (name, times) in owners {
            let earlier = before.get(&times.cgroup);
            samples.extend(earlier.and_then(|earlier| sample(name, elapsed, earlier, &times)));
            self.before.insert(times.cgroup, times);
        }
        self.controller.step(now, lent_cpus_milli, &samples);
        let wanted = self.controller.lent_cpus().map(Cpus::from_iter);
        debug!(lent_cpus_milli, ?samples, ?wanted, "the waits of busy owners");
        // If the writer is busy, the next step tries again.
        if wanted != self.sent && limits.try_send(wanted.clone()).is_ok() {
            match self.controller.active_limit().zip(wanted.as_ref().map(cpu_list::format)) {
                Some((limit, cpus)) => {
                    info!(owner = limit.owner, cpus, "lent tasks keep to some CPUs")
                }
                None => info!("lent tasks may use all CPUs again"),
            }
            self.sent = wanted;
        }
    }

    pub(super) fn harms(
        &self,
        now: Time,
    ) -> impl Iterator<Item = headroom_agent_core::guard::Harm> {
        self.controller.harms(now)
    }

    pub(super) fn limit(&self) -> Option<ActiveLimit> {
        self.controller
            .active_limit()
            .filter(|_| self.is_on() && !self.has_failed.load(Ordering::Relaxed))
    }

    /// Returns when lent tasks have all CPUs again.
    pub(super) fn stop(&mut self) {
        if let Some((limits, thread)) = self.writer.take() {
            drop(limits);
            // A panic has been logged.
            let _ = thread.join();
        }
    }
}

/// `None` if the owner did nothing, or its counters went back because one of its cgroups was removed.
fn sample(
    name: String,
    elapsed: Duration,
    before: &RunTimes,
    now: &RunTimes,
) -> Option<OwnerSample> {
    let run_ns =
        now.run_ns.iter().zip(&before.run_ns).map(|(now, before)| now.checked_sub(*before));
    Some(OwnerSample {
        name,
        elapsed,
        run_ns: run_ns.collect::<Option<_>>()?,
        wait_ns: now.wait_ns.checked_sub(before.wait_ns)?,
        waits: now.switches.checked_sub(before.switches).filter(|waits| *waits > 0)?,
    })
}

struct Writer {
    tree: Tree,
    all: Cpus,
    has_failed: Arc<AtomicBool>,
}

impl Writer {
    /// Begins and ends without a limit.
    fn run(&self, inbox: &Receiver<Option<Cpus>>) {
        let mut wanted = None;
        loop {
            let next = match self.write(wanted.as_ref()) && wanted.is_none() {
                true => inbox.recv().map_err(RecvTimeoutError::from),
                false => inbox.recv_timeout(REPEAT),
            };
            match next {
                Ok(next) => wanted = next,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        self.write(None);
    }

    /// Returns whether it worked. Only the first error in a row is logged.
    fn write(&self, cpus: Option<&Cpus>) -> bool {
        let results = self.tree.with_predecessors().map(|tree| match cpus {
            Some(cpus) => tree.confine_lent(cpus, &self.all),
            None => tree.release_lent_cpus(&self.all),
        });
        let error = results.fold(None, |first, result| first.or(result.err()));
        let had_failed = self.has_failed.swap(error.is_some(), Ordering::Relaxed);
        if let Some(error) = error.as_ref().filter(|_| !had_failed) {
            warn!("cannot change the CPUs of lent tasks, and will try again: {error}");
        }
        error.is_none()
    }
}
