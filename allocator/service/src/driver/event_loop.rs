//! The loop of the core's thread. It takes a batch of inputs, decides on them, dispatches the effects
//! that the gate releases, and passes new records to the writer. It never waits for the disk or for a
//! stream.

use super::{
    AgentLink, BATCH, CallError, Hello, Input, Status, Subscribing, ViewRequest,
    initial_config::InitialConfig,
    replies::Answer,
    streams::Streams,
    writer::{CopySender, Outcome, Writer},
};
use crate::{
    driver::metrics::DriverMetrics,
    jobs::{Jobs, Request},
    state::{
        history::{History, now_ms},
        view::View,
    },
};
use headroom_allocator_core::{
    access::Access,
    command::Command,
    effect::Effect,
    gate::{Gate, Leaving, Ticket},
    machine::{Machine, Refusal, Reply},
};
use headroom_jobs::context::Now;
use headroom_types::time::Time;
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{broadcast, mpsc, watch},
    time::{MissedTickBehavior, interval, sleep_until},
};
use tracing::{debug, warn};

/// Minimum time between two wake-ups for the core's deadlines.
const LEAST_WAKE_GAP: Duration = Duration::from_millis(1);
/// Duration of a commit after which it is reported as slow, and queries no longer wait for it.
const SLOW_COMMIT: Duration = Duration::from_secs(2);

pub(super) struct Loop {
    pub(super) start: Instant,
    pub(super) machine: Machine,
    pub(super) seeds: InitialConfig,
    pub(super) history: History,
    pub(super) jobs: Jobs,
    pub(super) job_requests: mpsc::Sender<Request>,
    pub(super) job_changes: broadcast::Sender<u64>,
    pub(super) next_upload: watch::Sender<Option<Instant>>,
    pub(super) streams: Streams,
    pub(super) gate: Gate<Answer>,
    pub(super) writer: Writer,
    /// Who gets a view at the end of this turn.
    pub(super) readers: Vec<ViewRequest>,
    pub(super) status: watch::Sender<Status>,
    pub(super) access: watch::Sender<Arc<Access>>,
    pub(super) metrics: Arc<DriverMetrics>,
    /// An epoch that an agent knows and that is later than ours. The next epoch must be greater.
    pub(super) heard: Option<u32>,
    /// The keys of members that have told of a later epoch. Each can do that once: all streams end then.
    pub(super) heard_from: BTreeSet<String>,
    /// Who waits for a copy of the registry.
    pub(super) copying: Option<CopySender>,
    /// Whether the last commit failed.
    pub(super) is_read_only: bool,
    pub(super) stopping: bool,
    pub(super) effects: Vec<Effect>,
    pub(super) leaving: Vec<Leaving<Answer>>,
}

impl Loop {
    pub(super) async fn run(
        mut self,
        mut inputs: mpsc::Receiver<Input>,
        mut outcomes: mpsc::Receiver<Outcome>,
    ) {
        let mut batch = Vec::with_capacity(BATCH);
        let mut step = interval(self.machine.settings().step);
        step.set_missed_tick_behavior(MissedTickBehavior::Skip);
        // The first tick completes immediately.
        step.tick().await;
        let mut last_wake = self.start;
        while !self.stopping || !self.gate.is_idle() {
            let deadlines =
                self.machine.next_deadline().into_iter().chain(self.jobs.engine.next_deadline());
            let wake = deadlines.min().map(|due| self.instant(due).max(last_wake + LEAST_WAKE_GAP));
            let upload = self.jobs.engine.next_upload().map(|due| self.instant(due));
            self.next_upload.send_if_modified(|known| std::mem::replace(known, upload) != upload);
            let decides = !self.stopping && self.heard.is_none() && !self.gate.is_full();
            tokio::select! {
                biased;
                outcome = outcomes.recv() => match outcome {
                    Some(outcome) => self.written(outcome),
                    None => break,
                },
                _ = step.tick() => self.step(decides),
                () = sleep_until(wake.unwrap_or(self.start).into()), if decides && wake.is_some() => {
                    last_wake = Instant::now();
                    self.turn([]);
                }
                taken = inputs.recv_many(&mut batch, BATCH), if decides => {
                    self.stopping |= taken == 0;
                    self.metrics.batch_commands.observe(taken as f64);
                    self.turn(batch.drain(..));
                }
            }
            self.write();
        }
        self.streams.end_all(&super::Ended::Stopping);
    }

    pub(super) fn now(&self) -> Time {
        Time::from_nanos(u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    fn instant(&self, time: Time) -> Instant {
        self.start + Duration::from_nanos(time.as_nanos())
    }

    fn step(&mut self, decides: bool) {
        if self.writer.busy_since().is_some_and(|since| since.elapsed() > SLOW_COMMIT) {
            self.report_trouble(format!(
                "a commit to the registry has taken more than {SLOW_COMMIT:?}; later records wait for it"
            ));
            let reads = self.gate.let_go(Answer::is_read);
            reads.into_iter().for_each(|read| read.send(&mut self.history));
        }
        self.streams.sweep();
        self.gate.end_step(&mut self.leaving);
        if decides {
            self.jobs
                .engine
                .expire(Now { time: self.now(), unix_ms: now_ms() }, self.machine.state());
            self.with_jobs(self.now(), Jobs::repeat_lost_tasks);
            self.pass(Ticket::default(), None);
            self.turn([Input::Command(Command::Step, None)]);
        } else {
            self.carry_out(self.now());
        }
        if self.is_read_only && self.writer.busy_since().is_none() {
            self.writer.commit(Vec::new());
        }
    }

    /// Gives the writer its next job.
    fn write(&mut self) {
        if self.writer.busy_since().is_some() {
            return;
        }
        // Copies are rare, and commits may never pause.
        if let Some(answer) = self.copying.take() {
            self.writer.copy(answer);
        } else if let Some(records) = self.gate.next_commit() {
            self.writer.commit(records);
        } else if let Some(heard) = self.heard {
            self.writer.begin_above(heard);
        }
    }

    fn turn(&mut self, inputs: impl IntoIterator<Item = Input>) {
        let now = self.now();
        let start = Instant::now();
        // A new term's core has to know of only copies before a draining node returns, or it would remove that.
        if self.jobs.engine.has_commands() {
            self.settle_jobs(now);
        }
        // Passed deadlines are handled by a separate command, so that no answer waits for its records.
        if self.machine.next_deadline().is_some_and(|due| due <= now) {
            self.tell(now, Command::Wake);
        }
        for input in inputs {
            self.take(now, input);
        }
        self.settle_jobs(now);
        self.show(now);
        self.show_access();
        // After the access is shown, so that the checks see what this turn has revoked.
        self.send_job_requests(now);
        self.metrics.decision_seconds.observe(start.elapsed().as_secs_f64());
        self.carry_out(now);
    }

    fn show_access(&self) {
        let access = &self.machine.state().access;
        if !Arc::ptr_eq(access, &self.access.borrow()) {
            self.access.send_replace(Arc::clone(access));
        }
    }

    /// Gives all who asked in this turn the same view.
    fn show(&mut self, now: Time) {
        if self.readers.is_empty() {
            return;
        }
        let view = Arc::new(View::of(&self.machine, &self.history, now));
        for ViewRequest { answer, durable } in std::mem::take(&mut self.readers) {
            let view = Arc::clone(&view);
            // The reader may have stopped waiting.
            let deliver =
                move |durable: Result<(), CallError>| _ = answer.send(durable.map(|()| view));
            if durable {
                self.pass(self.gate.ask_all(), Some(Answer::Read(Box::new(deliver))));
            } else {
                deliver(Ok(()));
            }
        }
    }

    pub(super) fn make_offers(&mut self, now: Time) {
        self.machine.make_offers(now, &mut self.effects);
        self.pass(Ticket::default(), None);
    }

    pub(super) fn pass(&mut self, ticket: Ticket, answer: Option<Answer>) {
        self.observe_jobs();
        self.gate.pass(ticket, &mut self.effects, answer, &mut self.leaving);
    }

    /// Dispatches the effects and answers that the gate has released.
    pub(super) fn carry_out(&mut self, now: Time) {
        loop {
            let now_ms = now_ms();
            for leaving in self.leaving.drain(..) {
                match leaving {
                    Leaving::Effect(mut effect) => {
                        let is_job = |id| self.jobs.engine.of_framework(id).is_some();
                        self.history.observe(&self.machine, &mut effect, now_ms, is_job);
                        self.streams.dispatch(effect);
                    }
                    Leaving::Answer(answer) => answer.send(&mut self.history),
                }
            }
            // Streams were dropped, by the sweep or just now. The core must know before the next input,
            // which may be the same agent's new stream. Its effects may drop others.
            let gone = self.streams.take_gone();
            if gone.is_empty() {
                return;
            }
            gone.into_iter().for_each(|command| self.tell(now, command));
            self.make_offers(now);
        }
    }

    fn take(&mut self, now: Time, input: Input) {
        match input {
            Input::Command(command, answer) => {
                if let Command::FrameworkGone(caller) = &command {
                    self.streams.framework_left(*caller);
                }
                match answer {
                    Some(answer) => self.call(now, command, answer),
                    None => self.tell(now, command),
                }
            }
            Input::Hello(hello) => self.hello(now, *hello),
            Input::Subscribe(subscribing) => self.subscribe(now, *subscribing),
            Input::FromAgent(agent, number, command) => {
                if self.streams.is_newest(agent, number) {
                    if matches!(command, Command::AgentGone(_)) {
                        self.streams.agent_left(agent, number);
                    }
                    self.tell(now, command);
                }
            }
            Input::Peek(read) => read((&self.machine, &self.history, &self.jobs), now)(Ok(())),
            Input::Read(read) => {
                let delivery = read((&self.machine, &self.history, &self.jobs), now);
                self.pass(self.gate.ask_all(), Some(Answer::Read(delivery)));
            }
            Input::ChangeJobs(change, answer) => self.change_jobs(now, change, answer),
            Input::View(request) => self.readers.push(request),
            Input::Copy(answer) if self.copying.is_none() => self.copying = Some(answer),
            Input::Copy(answer) => {
                let (what, hint) = ("copies of the registry at once", "try again");
                let _ = answer.send(Err(Refusal::Bound { what, bound: 1, hint }.into()));
            }
            Input::Stop => self.stopping = true,
        }
    }

    /// Decides on a command without an answer.
    pub(super) fn tell(&mut self, now: Time, command: Command) {
        let counts = self.history.count_command(&self.machine, &command);
        let result = self.machine.decide(now, command, &mut self.effects);
        self.history.count_outcome(counts, result.is_ok());
        if let Err(refusal) = result {
            debug!("refused: {refusal}");
        }
        self.pass(Ticket::default(), None);
    }

    fn call(&mut self, now: Time, command: Command, answer: super::replies::CallSender) {
        let ticket = self.gate.ask(&command);
        let counts = self.history.count_command(&self.machine, &command);
        let reset = match &command {
            Command::ResetRole(role) => Some(role.clone()),
            _ => None,
        };
        let result = self.machine.decide(now, command, &mut self.effects);
        if let Some(role) = reset.filter(|_| result.is_ok()) {
            self.seeds.apply_again(&mut self.machine, now, &role, &mut self.effects);
        }
        self.seeds.keep_removals(&mut self.effects);
        let result = result.map_err(|refusal| self.refused(refusal));
        self.pass(ticket, Some(Answer::Call(answer, result, counts)));
    }

    fn hello(&mut self, now: Time, hello: Hello) {
        let Hello { hello, returned, outlet, answer } = hello;
        self.history.counts.hello(hello.agent.is_some());
        let key = hello.key.clone();
        let frameworks = hello.tasks.iter().map(|held| (held.handle, held.framework)).collect();
        let command = Command::AgentHello(hello);
        let ticket = self.gate.ask(&command);
        let result = match self.machine.decide(now, command, &mut self.effects) {
            Ok(Reply::Agent(agent)) => {
                self.note_returned(now, agent, returned, &frameworks);
                let number = self.streams.agent_arrives(agent, outlet);
                Ok(AgentLink { agent, number, epoch: self.machine.epoch() })
            }
            Ok(other) => Err(unexpected("a hello", &other)),
            Err(refusal) => {
                if let Refusal::LaterEpoch(epoch) = refusal {
                    if key.is_some_and(|key| !self.heard_from.insert(key)) {
                        let again = "this member has told of a later epoch before; start its agent with a \
                                     new state directory";
                        let refused = Err(Refusal::Invalid(again.to_owned()).into());
                        return self.pass(ticket, Some(Answer::Link(answer, refused)));
                    }
                    warn!(
                        "an agent knows epoch {epoch}, but this allocator is at {}; starting a later epoch",
                        self.machine.epoch()
                    );
                    self.heard = self.heard.max(Some(epoch));
                }
                Err(self.refused(refusal))
            }
        };
        self.pass(ticket, Some(Answer::Link(answer, result)));
    }

    fn subscribe(&mut self, now: Time, subscribing: Subscribing) {
        let Subscribing { framework, info, suppressed, session, outlet, answer } = subscribing;
        self.history.counts.subscribes(framework.is_some());
        let job =
            framework.and_then(|id| self.jobs.engine.of_framework(id)).filter(|job| job.has_spec());
        let command = Command::Subscribe { framework, info, suppressed, session };
        let ticket = self.gate.ask(&command);
        let counts = self.history.count_command(&self.machine, &command);
        let result = match job {
            Some(job) => Err(Refusal::Invalid(format!(
                "the framework is that of job {}, whose tasks only the allocator launches",
                job.number()
            ))),
            None => self.machine.decide(now, command, &mut self.effects),
        };
        if let Ok(Reply::Framework(id)) = result {
            self.streams.framework_arrives(id, session, outlet);
        }
        let result = result.map_err(|refusal| self.refused(refusal));
        self.pass(ticket, Some(Answer::Call(answer, result, counts)));
    }

    pub(super) fn refused(&self, refusal: Refusal) -> CallError {
        debug!("refused: {refusal}");
        match refusal {
            Refusal::RegistryReadOnly => {
                let trouble = self.status.borrow().trouble.clone();
                CallError::NotDurable(trouble.unwrap_or_else(|| refusal.to_string()))
            }
            refusal => refusal.into(),
        }
    }
}

/// The error for a reply that does not match the command.
pub(super) fn unexpected(what: &str, reply: &Reply) -> CallError {
    CallError::Refused(Refusal::Invalid(format!("{what} was answered by {reply:?}")))
}
