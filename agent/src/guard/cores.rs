//! Keeps cores free of lent work: reads the waits of busy owners, and has a thread write the cpusets.
//!
//! The kernel can take long for a cpuset, as it moves processes under a global lock. While no agent runs,
//! the limit stays.

use super::{ALLOCATOR, gap::Gap};
use headroom_agent_cgroups::Tree;
use headroom_agent_core::guard::{
    ActiveLimit, Protection,
    cores::{CoreGuard as Controller, MAX_BUSY_OWNERS, OwnerSample, Ticks, exclusive_cpus},
};
use headroom_agent_measure::probe::RunTimes;
use headroom_linux::cpu_list::{self, Cpus, TOPOLOGY};
use headroom_types::time::Time;
use nix::unistd::Pid;
use std::{
    collections::BTreeMap,
    mem,
    path::Path,
    sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    thread,
    time::Duration,
};
use tracing::{debug, info};

/// How often a limit is written again: for new and promoted tasks, and after a reload of systemd.
const REPEAT: Duration = Duration::from_secs(1);

/// An earlier agent's limit stays for this many steps, in which this one finds the owners.
const TAKEOVER_STEPS: u32 = 10;
const NO_FREE_CORES: &str = "no cores are kept free, and only the idle class protects owners";

pub(crate) struct CoreGuard {
    controller: Controller,
    /// The names and counters of busy owners at the last step, by their cgroups.
    before: BTreeMap<u64, (String, RunTimes)>,
    /// Busy owners whose waits are not counted.
    pub(crate) uncovered: Vec<String>,
    /// The agent's CPUs, and their cores.
    topology: (Cpus, Vec<Vec<u32>>),
    exclusive: BTreeMap<u32, String>,
    spares_exclusive: bool,
    last_step: Option<Time>,
    takeover_steps_left: u32,
    /// `None`: this guard does nothing.
    writer: Option<SyncSender<Option<Cpus>>>,
    sent: Option<Cpus>,
    gap: Gap,
}

impl CoreGuard {
    pub(super) fn new(tree: Option<&Tree>, protection: Protection) -> Self {
        let gap = Gap::default();
        let start = |tree: &Tree| {
            gap.record(NO_FREE_CORES, tree.hierarchy().why_no_cpusets().map_or(Ok(()), Err))?;
            let writer = Writer { tree: tree.clone(), gap: gap.clone() };
            if protection == Protection::CpuOnly {
                writer.write(None);
                return None;
            }
            let (limits, inbox) = sync_channel(1);
            let thread = thread::Builder::new().name("headroom-cores".into());
            gap.record(NO_FREE_CORES, thread.spawn(move || writer.run(&inbox))).map(|_| limits)
        };
        Self {
            controller: Controller::new(protection, Vec::new()),
            before: BTreeMap::new(),
            uncovered: Vec::new(),
            topology: Default::default(),
            exclusive: BTreeMap::new(),
            spares_exclusive: true,
            last_step: None,
            takeover_steps_left: TAKEOVER_STEPS,
            writer: tree.and_then(start),
            sent: None,
            gap,
        }
    }

    /// Takes the cpusets of the owners' cgroups.
    pub(crate) fn set_cpusets(&mut self, cpusets: &[(String, Cpus)]) {
        self.exclusive = exclusive_cpus(cpusets, cpu_list::online().len());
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
        ticks: Ticks,
        mut owners: Vec<(String, RunTimes)>,
    ) {
        let Some(limits) = &self.writer else { return };
        let allowed = cpu_list::allowed(Pid::this());
        if allowed != self.topology.0 {
            let cores = cpu_list::cores(Path::new(TOPOLOGY), &allowed);
            self.topology = (allowed, cores);
        }
        self.spares_exclusive = self.controller.set_cores(now, &self.topology.1, &self.exclusive);
        owners.retain(|(name, _)| name != ALLOCATOR);
        self.uncovered
            .extend(owners.drain(owners.len().min(MAX_BUSY_OWNERS)..).map(|(name, _)| name));
        let elapsed = now.since(self.last_step.replace(now).unwrap_or(now));
        let (before, mut samples) = (mem::take(&mut self.before), Vec::new());
        for (name, times) in owners {
            let earlier = before.get(&times.cgroup);
            samples.extend(
                earlier.and_then(|(_, earlier)| sample(name.clone(), elapsed, earlier, &times)),
            );
            self.before.insert(times.cgroup, (name, times));
        }
        self.controller.step(now, lent_cpus_milli, ticks, &samples);
        let wanted = self.controller.lent_cpus().map(Cpus::from_iter);
        debug!(lent_cpus_milli, ?samples, ?wanted, "the waits of busy owners");
        if self.takeover_steps_left == 1 {
            let _ = limits.try_send(wanted.clone());
        }
        self.takeover_steps_left = self.takeover_steps_left.saturating_sub(1);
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
        self.controller.active_limit().filter(|_| self.is_on() && self.gap.get().is_none())
    }

    pub(super) fn owners(&self) -> impl Iterator<Item = &str> {
        self.before.values().map(|(name, _)| name.as_str())
    }

    pub(super) fn gaps(&self) -> [Option<String>; 2] {
        let shared =
            "lent tasks run on the owners' exclusive cores, because the agent has no others";
        [self.gap.get(), (!self.spares_exclusive).then(|| shared.to_owned())]
    }
}

/// `None` if the owner did nothing, or its counters went back because it got a new slot.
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
    gap: Gap,
}

impl Writer {
    fn run(&self, inbox: &Receiver<Option<Cpus>>) {
        let Ok(mut wanted) = inbox.recv() else { return };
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
    }

    /// Returns whether it worked.
    fn write(&self, cpus: Option<&Cpus>) -> bool {
        let all = cpu_list::allowed(Pid::this());
        let results = self.tree.with_predecessors().map(|tree| match cpus {
            Some(cpus) => tree.confine_lent(cpus, &all),
            None => tree.release_lent_cpus(&all),
        });
        let error = results.fold(None, |first, result| first.or(result.err()));
        self.gap.record(NO_FREE_CORES, error.map_or(Ok(()), Err)).is_some()
    }
}
