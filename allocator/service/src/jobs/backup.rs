//! What the jobs in a copy of the registry need besides it.

use super::Jobs;
use headroom_allocator_core::{
    machine::{Machine, Settings},
    record::{NotRestored, Record},
};
use headroom_jobs::{context::Now, engine::NamedFiles, limits::Limits};
use headroom_server::{clock::since_1970, store::ObjectId};
use headroom_types::time::{Time, millis};
use serde::Serialize;
use std::collections::BTreeSet;

#[derive(Debug, Serialize)]
pub struct LiveJob {
    pub number: u64,
    pub name: String,
    pub owner: String,
}

#[derive(Debug)]
pub struct Contents {
    /// Those that a restore pauses, the oldest first.
    pub live_jobs: Vec<LiveJob>,
    /// The files of the store that the jobs name.
    pub files: BTreeSet<ObjectId>,
    /// Those that the store must have: not the inputs of finished jobs, and nothing that may have expired.
    pub needed_files: BTreeSet<ObjectId>,
}

impl Contents {
    /// # Errors
    /// A record is damaged.
    pub fn of(records: &[Record]) -> Result<Self, NotRestored> {
        let mut machine = Machine::new(Settings::default(), 1);
        let now = Now { time: Time::ZERO, unix_ms: millis(since_1970()) };
        machine.restore(now.time, records.iter().cloned())?;
        let engine = Jobs::restore(now, machine.state(), records, 0, Limits::default())?.engine;
        let live = engine.unfinished_below(u64::MAX).filter(|job| job.is_live() && job.has_spec());
        let mut live_jobs: Vec<_> = live
            .map(|job| LiveJob {
                number: job.number(),
                name: job.summary().name.clone(),
                owner: job.summary().owner.clone(),
            })
            .collect();
        live_jobs.reverse();
        let mut needed = engine.files_unexpired_at(now.unix_ms);
        needed.inputs.retain(|(_, is_needed)| *is_needed);
        Ok(Self { live_jobs, files: ids(&engine.named_files()), needed_files: ids(&needed) })
    }
}

fn ids(named: &NamedFiles) -> BTreeSet<ObjectId> {
    let inputs = named.inputs.iter().filter_map(|(uri, _)| ObjectId::of_uri(uri)?.ok());
    inputs.chain(named.uploaded.iter().filter_map(|id| id.parse().ok())).collect()
}
