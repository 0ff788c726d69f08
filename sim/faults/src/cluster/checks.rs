//! What the cluster promises, judged by the journal alone: the checks share no code with the core.

mod absences;
mod durable;
mod gangs;
mod holdings;
mod kills;
mod leaders;
mod members;
mod releases;
mod streams;
mod tasks;
mod updates;

use super::journal::{Entry, Journal, Subject};
use absences::Absences;

/// A promise that was not kept.
#[derive(Clone, Debug)]
pub(crate) struct Broken {
    /// In words.
    pub(crate) what: String,
    pub(crate) about: Vec<Subject>,
}

pub(crate) type Verdict = Result<(), Broken>;

/// One kind of promise.
trait Check {
    /// Judges the next event.
    fn judge(&mut self, now: u64, entry: &Entry, absences: &Absences) -> Verdict;

    /// Judges the end of the run.
    fn finish(&self, _now: u64, _absences: &Absences) -> Verdict {
        Ok(())
    }
}

/// All checks, and how far they have read.
pub(crate) struct Checks {
    checks: Vec<Box<dyn Check>>,
    absences: Absences,
    read: usize,
}

impl Checks {
    pub(crate) fn new(agent_timeout_ms: u64) -> Self {
        let checks: Vec<Box<dyn Check>> = vec![
            Box::new(leaders::Leaders::default()),
            Box::new(holdings::Holdings::default()),
            Box::new(tasks::Tasks::default()),
            Box::new(updates::Updates::default()),
            Box::new(durable::Durable::default()),
            Box::new(streams::Streams::default()),
            Box::new(gangs::Gangs::default()),
            Box::new(releases::Releases::default()),
            Box::new(kills::Kills::default()),
            Box::new(members::Members::default()),
        ];
        Self { checks, absences: Absences::new(agent_timeout_ms), read: 0 }
    }

    /// Judges what happened since the last time.
    pub(crate) fn read(&mut self, journal: &Journal) -> Verdict {
        for (now, entry) in journal.since(self.read) {
            self.read += 1;
            self.absences.see(*now, entry);
            for check in &mut self.checks {
                check.judge(*now, entry, &self.absences)?;
            }
        }
        Ok(())
    }

    pub(crate) fn finish(&self, now: u64) -> Verdict {
        self.checks.iter().try_for_each(|check| check.finish(now, &self.absences))
    }
}

/// A broken promise, if `kept` is false.
fn expect(kept: bool, about: Vec<Subject>, what: impl FnOnce() -> String) -> Verdict {
    if kept { Ok(()) } else { Err(Broken { what: what(), about }) }
}
