//! Terms of the core. A term ends when a commit fails or a later epoch must begin. Then all streams
//! end, waiting answers become errors, and the machine is restored from the durable records.

use super::{CallError, Ended, event_loop::Loop, jobs::at, writer::Outcome};
use headroom_allocator_core::{command::Command, epoch::Epoch, record::Record};
use tracing::{error, info};

impl Loop {
    /// Handles the outcome of the writer's job.
    pub(super) fn written(&mut self, outcome: Outcome) {
        self.writer.is_done();
        let now = self.now();
        match outcome {
            Outcome::Committed => {
                if self.is_read_only {
                    self.is_read_only = false;
                    self.tell(now, Command::RegistryWritable(true));
                }
                self.end_trouble();
                self.gate.committed(&mut self.leaving);
            }
            Outcome::Copied => {}
            Outcome::Begun(epoch, records) => {
                self.heard = None;
                info!(epoch = epoch.number, "a new epoch begins");
                let why = "a later epoch has begun";
                self.end_term(epoch, &records, why);
                // The new machine decides on everything again, so the next failure counts.
                self.is_read_only = false;
                self.end_trouble();
            }
            Outcome::Failed(problem, durable) => {
                let text = problem.to_string();
                self.report_trouble(text.clone());
                // While the registry is read-only, the core decides on nothing that needs a record. So a
                // further failure loses nothing, and the term continues.
                if !self.is_read_only {
                    match durable {
                        Ok(records) => self.end_term(self.machine.term(), &records, &text),
                        Err(problem) => self.give_up(&problem),
                    }
                    self.is_read_only = true;
                    self.tell(now, Command::RegistryWritable(false));
                }
                self.forget_later_epoch();
            }
        }
        let is_read_only = self.is_read_only;
        self.status.send_if_modified(|status| {
            std::mem::replace(&mut status.is_read_only, is_read_only) != is_read_only
        });
        self.carry_out(now);
    }

    /// Who has told of one has to do so again.
    fn forget_later_epoch(&mut self) {
        self.heard = None;
        self.heard_from.clear();
    }

    /// Logs why records cannot be committed now, and adds the reason to the status.
    pub(super) fn report_trouble(&self, trouble: String) {
        if self.status.borrow().trouble.as_ref() != Some(&trouble) {
            error!("{trouble}");
        }
        self.status.send_modify(|status| status.trouble = Some(trouble));
    }

    fn end_trouble(&self) {
        if self.status.borrow().trouble.is_some() {
            info!("the registry can be written again");
            self.status.send_modify(|status| status.trouble = None);
        }
    }

    fn end_term(&mut self, epoch: Epoch, records: &[Record], why: &str) {
        let refusal = CallError::NotDurable(why.to_owned());
        for answer in self.gate.abandon() {
            answer.refuse(refusal.clone());
        }
        self.streams.end_all(&Ended::NewTerm(why.to_owned()));
        let now = self.now();
        let keys = records.iter().map(Record::key).collect();
        let with_owners = records.iter().map(|record| self.with_owner(record));
        let next = self.machine.next_term(now, epoch, with_owners).and_then(|machine| {
            Ok((self.jobs.next_term(at(now), machine.state(), records)?, machine))
        });
        let _ = self.job_changes.send(0);
        match next {
            Ok(next) => (self.jobs, self.machine) = next,
            Err(problem) => return self.give_up(&problem),
        }
        // The core accepted the same settings at the start, but with other records it may refuse them.
        if let Err((setting, refusal)) = self.seeds.apply(&mut self.machine, now, &keys) {
            error!("cannot apply {setting} of the configuration: {refusal}");
        }
        self.history.begin_term();
        self.status.send_modify(|status| status.epoch = epoch.number);
    }

    /// A framework's record lacks the person that it counts for. The framework says that when it subscribes again, but
    /// no job does so while the registry is read-only.
    fn with_owner(&self, record: &Record) -> Record {
        let mut record = record.clone();
        if let Record::Framework(id, info) = &mut record
            && let Some(known) = self.machine.state().frameworks.get(id)
        {
            info.person.clone_from(&known.info.person);
        }
        record
    }

    /// Stops the allocator. The next start restores the state from the registry.
    fn give_up(&mut self, problem: &dyn std::fmt::Display) {
        error!("the allocator must stop: {problem}");
        self.stopping = true;
        self.gate.abandon().into_iter().for_each(|answer| answer.refuse(CallError::Stopped));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::history::Bounds,
        driver::{Driver, InitialConfig},
        state::{
            history::History,
            registry::{Changes, Content, RegistryError, Snapshot, Store},
        },
    };
    use headroom_allocator_core::{
        command::AgentHello,
        machine::{Machine, Settings},
        record::FORMAT,
    };
    use headroom_types::ids::AgentId;
    use std::time::Duration;

    const AGENT: AgentId = AgentId::from_number(1);

    /// A store on a full disk, which has room again after the second refusal of records.
    #[derive(Default)]
    struct Full {
        refusals: usize,
        epoch: Option<Epoch>,
    }

    impl Store for Full {
        fn read(&mut self) -> Result<Snapshot, RegistryError> {
            let record = Record::Agent(AGENT, "n".into());
            let values = [(record.key(), record.value().expect("a value"))].into();
            let content =
                Content { values, epoch: self.epoch, is_complete: true, ..Content::default() };
            Ok(Snapshot { path: "x".into(), format: FORMAT, content })
        }

        fn migrate(&mut self, _: Changes) -> Result<(), RegistryError> {
            unreachable!("it has the present format")
        }

        fn begin_epoch(&mut self, epoch: Epoch) -> Result<(), RegistryError> {
            self.epoch = Some(epoch);
            Ok(())
        }

        fn commit(&mut self, records: &[Record]) -> Result<(), RegistryError> {
            self.refusals += usize::from(!records.is_empty());
            let has_room = records.is_empty() && self.refusals == 2;
            if has_room { Ok(()) } else { Err(RegistryError::Full { path: "x".into() }) }
        }

        fn replace(&mut self, _: Epoch, _: &Content) -> Result<(), RegistryError> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_commit_that_fails_after_a_new_epoch_confirms_nothing() {
        let settings = Settings { step: Duration::from_millis(10), ..Settings::default() };
        let bounds = Bounds { frameworks: 1, tasks_a_framework: 1 };
        let (machine, history) = (Machine::new(settings, 1), History::new(bounds));
        let (store, metrics) = (Box::new(Full::default()), Default::default());
        let started = Driver::start(
            machine,
            InitialConfig::default(),
            (history, crate::jobs::Jobs::empty()),
            store,
            metrics,
        );
        let (driver, _core_thread, _requests) = started.unwrap();
        let set = || driver.call(Command::SetWeights(vec![("a".into(), 2_000)]));
        assert!(matches!(set().await, Err(CallError::NotDurable(_))));
        let (agent, hostname) = (Some(AGENT), "n".to_owned());
        let hello = AgentHello { agent, hostname, epoch: 9, ..AgentHello::default() };
        // It is refused until a later epoch has begun.
        while driver.connect_agent(hello.clone(), Vec::new()).await.is_err() {}
        assert!(matches!(set().await, Err(CallError::NotDurable(_))));
    }
}
