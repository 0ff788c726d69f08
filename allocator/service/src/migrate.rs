//! Converts the records of an earlier format to the present one. All other code knows only the present format.
//!
//! An allocator migrates its registry when it begins to lead, and commits all changes together with the new format. A
//! crash before that commit leaves the earlier format, and the next start converts the same records again. A backup is
//! migrated in memory when it is read.
//!
//! | format | what it changed |
//! |---|---|
//! | 1 | quotas had an amount for each position; the roles of the settings file were recorded |
//! | 2 | amounts have names; switches for lending; volumes that an agent still has to delete |
//! | 3 | removed agents and frameworks of a lost registry |
//! | 4 | the maintenance schedule is in several records |
//! | 5 | members, rights, and whether the cluster is closed |
//! | 6 | jobs and their attempts, as protobuf messages |
//! | 7 | jobs are JSON, and a job's progress is apart from its specification; lost nodes |
//! | 8 | attempts name results and checkpoints in the store |
//! | 9 | results have their own records; the clock of expiry; the store and its owner |
//! | 10 | limits of users and roles |
//! | 11 | arrays of gangs |
//! | 12 | pools of Python's executors |
//! | 13 | verdicts, secrets, revocations, people's user IDs, the parents of jobs, the bucket's lease |
//! | 14 | all records have this format; a lost node is an object |
//!
//! Up to format 13 a record was rewritten only when it changed, so such a registry can hold records of every format.

mod cluster;
mod protobuf_jobs;

use crate::config::Config;
use headroom_allocator_core::record::{NotRestored, Record};
use headroom_types::time::millis;
use std::{collections::BTreeMap, error::Error};

/// Keys and values of records.
pub type Values = BTreeMap<String, Vec<u8>>;

/// New values by their keys. A key without a value is removed.
pub type Changes = Vec<(String, Option<Vec<u8>>)>;

/// What earlier formats did not store. The default is for a registry that no allocator has opened, such as a backup.
#[derive(Debug)]
pub struct MigrationSettings {
    /// The keys of the roles and quotas that the settings file has.
    configured_keys: Vec<String>,
    store_retention_ms: u64,
}

impl MigrationSettings {
    pub fn of(config: &Config) -> Self {
        let keys = config.roles.iter().flat_map(|(name, role)| {
            let has_quota = role.guarantee.is_some() || role.limit.is_some();
            [Some(format!("role/{name}")), has_quota.then(|| format!("quota/{name}"))]
        });
        Self {
            configured_keys: keys.flatten().collect(),
            store_retention_ms: millis(config.store_retention),
        }
    }
}

impl Default for MigrationSettings {
    fn default() -> Self {
        Self::of(&Config::default())
    }
}

/// Converts `values`, which have this `format`. Returns what it has changed.
///
/// # Errors
/// A record is damaged. `values` are then of no use.
pub fn run(
    format: u64,
    values: &mut Values,
    settings: &MigrationSettings,
) -> Result<Changes, NotRestored> {
    let before = values.clone();
    if format == 1 {
        // Its allocators recorded these at each start, as if an operator had made them. So the file had no effect.
        values.retain(|key, _| !settings.configured_keys.contains(key));
    }
    let descriptions = cluster::convert(values)?;
    let jobs = protobuf_jobs::convert(values, &descriptions)?;
    apply(values, jobs);
    let jobs = values.iter().filter(|(key, _)| key.starts_with("job"));
    let jobs =
        jobs.map(|(key, value)| Record::read(key, value).map_err(|error| damaged(key, &error)));
    let jobs = jobs.collect::<Result<Vec<_>, _>>()?;
    apply(values, headroom_jobs::migrate::changes(&jobs, settings.store_retention_ms)?);
    let removed =
        before.keys().filter(|key| !values.contains_key(*key)).map(|key| (key.clone(), None));
    let changed = values.iter().filter(|(key, value)| before.get(*key) != Some(value));
    Ok(removed.chain(changed.map(|(key, value)| (key.clone(), Some(value.clone())))).collect())
}

fn apply(values: &mut Values, records: Vec<Record>) {
    for record in records {
        match record.value() {
            Some(value) => values.insert(record.key(), value),
            None => values.remove(&record.key()),
        };
    }
}

fn damaged(key: &str, problem: &dyn Error) -> NotRestored {
    NotRestored { key: key.to_owned(), problem: problem.to_string() }
}
