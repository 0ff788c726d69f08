//! The meter's event loop. It sleeps until a message, a step, a check of the pressure or the guard is due.

use super::{Message, Meter, now, pressure_events};
use crate::config::Switch;
use headroom_agent_cgroups::Class;
use headroom_agent_core::reclaim::MIN_CHECK_INTERVAL;
use headroom_linux::poller::Poller;
use headroom_types::time::Time;
use std::{
    task::{Context, Poll},
    time::Duration,
};
use tokio::{runtime::Handle, sync::mpsc};

/// After an event of the kernel, the pressure is checked at the highest rate for this long.
const ALERT_TIME: Duration = Duration::from_millis(500);
/// The shortest sleep that the guard can ask for, so that a bug in it cannot occupy a CPU.
const MIN_GUARD_SLEEP: Duration = Duration::from_millis(1);

/// When the loop has work.
struct Timers {
    step: Duration,
    next_step: Time,
    last_check: Time,
    next_check: Time,
    alert_until: Time,
}

impl Timers {
    fn new(step: Duration) -> Self {
        let (last_check, next_check, alert_until) = (Time::ZERO, Time::ZERO, Time::ZERO);
        Self { step, next_step: now() + step, last_check, next_check, alert_until }
    }

    /// Brings the next check forward, as far as its highest rate allows.
    fn check_soon(&mut self) {
        self.next_check = self.next_check.min(self.last_check + MIN_CHECK_INTERVAL);
    }

    /// Whether a step is due. A late one delays those after it.
    fn take_step(&mut self, now: Time) -> bool {
        let is_due = now >= self.next_step;
        if is_due {
            let is_late = now.since(self.next_step) > self.step / 10;
            self.next_step = if is_late { now } else { self.next_step } + self.step;
        }
        is_due
    }
}

impl Meter {
    /// Blocks until all senders of the inbox are dropped. What may wait for a disk or for Docker runs on
    /// `runtime`, which another thread drives.
    pub fn run(
        mut self,
        mut inbox: mpsc::Receiver<Message>,
        step: Duration,
        mut poller: Poller,
        runtime: &Handle,
    ) {
        let _context = runtime.enter();
        headroom_server::log::never_block_this_thread();
        let tree = self.tree.iter().filter(|_| self.reclaim == Switch::On);
        tree.flat_map(pressure_events::open).for_each(|source| poller.add(source));
        let mut timers = Timers::new(step);
        loop {
            let mut context = Context::from_waker(poller.waker());
            while let Poll::Ready(message) = inbox.poll_recv(&mut context) {
                let Some(message) = message else { return };
                self.handle(message, &mut timers, runtime);
            }
            self.run_due(&mut timers, &mut poller, runtime);
            let check = self.must_check_pressure().then_some(timers.next_check);
            let guard = self.guard.next_wake().map(|at| at.max(now() + MIN_GUARD_SLEEP));
            if poller.wait(check.into_iter().chain(guard).fold(timers.next_step, Time::min)) {
                timers.alert_until = now() + ALERT_TIME;
                timers.check_soon();
            }
        }
    }

    fn run_due(&mut self, timers: &mut Timers, poller: &mut Poller, runtime: &Handle) {
        let woken = now();
        let is_step = timers.take_step(woken);
        if is_step {
            // It saves a wake-up.
            timers.check_soon();
        }
        if self.must_check_pressure() && woken >= timers.next_check {
            poller.rearm();
            let interval = self.check_pressure();
            let is_alert = woken < timers.alert_until;
            let interval = if is_alert { interval.min(MIN_CHECK_INTERVAL) } else { interval };
            (timers.last_check, timers.next_check) = (woken, woken + interval);
        }
        if self.guard.next_wake().is_some_and(|at| at <= woken) {
            self.guard.poll_disks(now(), &self.probe);
        }
        if is_step {
            self.step();
            runtime.block_on(self.forecast.save_late());
        }
    }

    fn handle(&mut self, message: Message, timers: &mut Timers, runtime: &Handle) {
        match message {
            // While lent tasks run, pressure is checked.
            Message::Add(task) if task.class == Class::Revocable => {
                self.add(&task, None);

                timers.check_soon();
            }
            Message::Add(task) => self.new.push((*task, None)),
            Message::Started(handle) => self.note_start(handle),
            Message::Remove(handle) => self.remove(handle),
            Message::Resize(handle, request) => self.resize(handle, request, true),
            Message::Follow(handle, request) => self.resize(handle, request, false),
            Message::Checkpointed(handle) => self.note_checkpoint(handle),
            Message::Signalled(handle) => self.note_signal(handle),
            Message::Gpus(usage) => self.note_gpus(&usage),
            Message::Step(step) => (timers.step, timers.next_step) = (step, now() + step),
            Message::Lending(lending, reason) => self.switch_lending(lending, reason),
            Message::BelowFloor => {
                self.is_below_floor = true;
                self.tell_lending();
            }
            Message::Evict(cgroup, why) => {
                self.guard.lift_disk_limits();
                self.killer.evict(&cgroup, &why, &self.outputs.kills);
            }
            Message::ForgetCpuPeaks => self.forecast.forget_cpu_peaks(),
            Message::RefuseWork(why) => self.refusing_work = Some(why),
            Message::ObserveOwners { time, pause_lent } => self.observe_owners(time, pause_lent),
            Message::Save(answer) => {
                self.probe.stop_moving();
                self.release_lent();
                runtime.block_on(self.guard.stop());
                runtime.block_on(self.forecast.save());
                let _ = answer.send(());
            }
        }
    }

    fn must_check_pressure(&self) -> bool {
        self.reclaim == Switch::On && (!self.reclaimer.is_lending() || self.has_lent_tasks())
    }
}
