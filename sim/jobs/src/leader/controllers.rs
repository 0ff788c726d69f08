//! Runs the real controllers of a leader, as the allocator's `jobs/session.rs` does.

use super::Leader;
use crate::{Planted, Violation};
use headroom_allocator::jobs::{Call, JobController, Now};
use headroom_allocator_core::{
    command::{Caller, Command, ExpectedAgent},
    effect::FrameworkEvent,
    ids::FrameworkId,
    machine::Refusal,
    tasks::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{
    fmt::Debug,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// Whether all that controllers hear and call is printed.
pub(crate) static IS_TRACED: AtomicBool = AtomicBool::new(false);

#[derive(Debug)]
pub(super) struct Session {
    controller: JobController,
    began: Duration,
}

impl Leader {
    /// Gives each controller the turn that is due.
    pub(crate) fn run(&mut self) -> Result<(), Violation> {
        let away = self.machine.state().frameworks.values().filter(|known| !known.connected);
        for (id, info) in away.map(|known| (known.id, known.info.clone())).collect::<Vec<_>>() {
            let caller = Caller { framework: id, session: self.last_session + 1 };
            let controller = JobController::new(caller, &info, self.jobs.lines(id))
                .map_err(Violation::refused)?;
            match self.subscribe((Some(id), controller.info().clone())) {
                Ok(_) => _ = self.sessions.insert(id, Session { controller, began: self.now }),
                Err(Refusal::RegistryReadOnly) => {}
                Err(refusal) => return Err(Violation::refused(refusal)),
            }
        }
        let frameworks = &self.machine.state().frameworks;
        self.sessions.retain(|id, _| frameworks.get(id).is_some_and(|it| it.connected));
        let mut sessions = std::mem::take(&mut self.sessions);
        for (id, session) in &mut sessions {
            let events = self.feeds.remove(id).unwrap_or_default();
            if !events.is_empty() || self.now >= session.began + session.controller.next_turn() {
                self.turn(session, events)?;
            }
        }
        sessions.retain(|_, session| !session.controller.has_ended());
        self.sessions = sessions;
        for teardown in self.jobs.due_teardowns(self.machine.state()) {
            let _ = self.decide(teardown);
        }
        self.jobs.take_changed();
        let mut effects = Vec::new();
        self.machine.make_offers(Time::ZERO + self.now, &mut effects);
        let _ = self.pass(effects, false);
        Ok(())
    }

    fn turn(
        &mut self,
        session: &mut Session,
        events: Vec<FrameworkEvent>,
    ) -> Result<(), Violation> {
        let time = self.now.saturating_sub(session.began);
        let id = session.controller.caller().framework;
        events.iter().for_each(|event| self.trace(id, event));
        let snapshot =
            session.controller.question(time).map(|asked| asked.answer(&self.machine, &self.jobs));
        let now = Now { time, unix_ms: self.now.as_millis() as u64 };
        for call in session.controller.turn(now, events, snapshot).map_err(Violation::refused)? {
            let Call::Core(command) = call else { continue };
            if self.is_dead() || self.is_sabotaged(&command) {
                continue;
            }
            self.trace(id, &command);
            self.calls_left = self.calls_left.map(|left| left - 1);
            let is_told = matches!(
                *command,
                Command::Acknowledge { .. } | Command::Resize(..) | Command::OperatorKill(..)
            );
            let is_handover = matches!(*command, Command::HandOver(..));
            match self.decide(*command) {
                // The task has begun to exit, or the disk is full. The session ends, and the next one begins with
                // what is stored.
                Err(refusal) if is_handover || !is_told && refusal == Refusal::RegistryReadOnly => {
                    let _ = self.decide(Command::FrameworkGone(session.controller.caller()));
                    return Ok(());
                }
                Err(refusal) if !is_told => return Err(Violation::refused(refusal)),
                _ => {}
            }
        }
        Ok(())
    }

    fn trace(&self, id: FrameworkId, what: &dyn Debug) {
        if IS_TRACED.load(Ordering::Relaxed) {
            println!("{:?} leader {} {id} {what:?}", self.now, self.machine.epoch());
        }
    }

    /// Whether a planted fault has taken the call's place.
    fn is_sabotaged(&mut self, command: &Command) -> bool {
        match (self.planted, command) {
            (Some(Planted::Hasty), Command::Reconcile(caller, names))
                if self.machine.epoch() > 1 =>
            {
                let lost = |(name, _): &(String, ExpectedAgent)| {
                    let lost = TaskStatus::of(name, None, TaskState::Lost, Reason::Reconciliation);
                    FrameworkEvent::Update(lost)
                };
                self.feeds.entry(caller.framework).or_default().extend(names.iter().map(lost));
                true
            }
            (Some(Planted::NoKills), Command::Kill { .. })
            | (Some(Planted::NoResizes), Command::Resize(..)) => true,
            _ => false,
        }
    }
}
