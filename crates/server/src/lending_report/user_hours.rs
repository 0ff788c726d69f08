//! What each user has held, used and waited in each hour: the table behind `headroom usage`.
//!
//! It adds samples up, because a node has no counter for what is held or waits. So nothing counts for the time in
//! which this allocator did not lead.

use super::counter::{HOUR_MS, hour_of};
use redb::{
    Database, ReadableDatabase as _, ReadableTable as _, ReadableTableMetadata as _,
    TableDefinition, WriteTransaction,
};
use std::{collections::BTreeMap, ops::AddAssign};

/// Rows of one hour and one user. Above that, the oldest hours are removed.
pub(super) const MAX_USER_HOURS: u64 = 500_000;

type Stored = ([f64; 6], Option<f64>);

/// By the start of the hour and the user. Releases without this table ignore it.
const USER_HOURS: TableDefinition<'_, (u64, &str), Stored> = TableDefinition::new("user_hours");
/// From when that table is complete. The file may be older.
const SINCE_MS: TableDefinition<'_, (), u64> = TableDefinition::new("user_hours_since_ms");

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct UserTotals {
    pub held_cpu_seconds: f64,
    pub held_memory_mib_seconds: f64,
    pub held_gpu_seconds: f64,
    pub lent_cpu_seconds: f64,
    pub waiting_seconds: f64,
    pub waiting_task_seconds: f64,
    /// `None`: no task was measured.
    pub used_cpu_seconds: Option<f64>,
}

impl From<Stored> for UserTotals {
    fn from(([cpu, memory, gpu, lent, waiting, waiting_tasks], used): Stored) -> Self {
        Self {
            held_cpu_seconds: cpu,
            held_memory_mib_seconds: memory,
            held_gpu_seconds: gpu,
            lent_cpu_seconds: lent,
            waiting_seconds: waiting,
            waiting_task_seconds: waiting_tasks,
            used_cpu_seconds: used,
        }
    }
}

impl UserTotals {
    const fn stored(self) -> Stored {
        let sums = [
            self.held_cpu_seconds,
            self.held_memory_mib_seconds,
            self.held_gpu_seconds,
            self.lent_cpu_seconds,
            self.waiting_seconds,
            self.waiting_task_seconds,
        ];
        (sums, self.used_cpu_seconds)
    }
}

impl AddAssign for UserTotals {
    fn add_assign(&mut self, other: Self) {
        let (own, own_used) = self.stored();
        let (more, more_used) = other.stored();
        let used = own_used.into_iter().chain(more_used).reduce(|one, two| one + two);
        *self = (std::array::from_fn(|at| own[at] + more[at]), used).into();
    }
}

/// What counts for a user since the last sample.
#[derive(Clone, Debug)]
pub struct Sample {
    pub user: String,
    pub at_ms: u64,
    pub totals: UserTotals,
}

/// Adds the samples. `first_ms`: from when a new table has data.
pub(super) fn add(
    transaction: &WriteTransaction,
    samples: &[Sample],
    first_ms: u64,
) -> Result<(), redb::Error> {
    let mut since = transaction.open_table(SINCE_MS)?;
    if since.is_empty()? {
        since.insert((), first_ms)?;
    }
    let mut rows = transaction.open_table(USER_HOURS)?;
    for sample in samples {
        let key = (hour_of(sample.at_ms), sample.user.as_str());
        let mut sum = rows.get(key)?.map(|row| UserTotals::from(row.value())).unwrap_or_default();
        sum += sample.totals;
        rows.insert(key, sum.stored())?;
    }
    Ok(())
}

/// Removes whole hours: those before `oldest_ms`, and the oldest ones while there are too many rows.
pub(super) fn remove(
    transaction: &WriteTransaction,
    oldest_ms: u64,
    max_rows: u64,
) -> Result<(), redb::Error> {
    let mut since = transaction.open_table(SINCE_MS)?;
    let mut since_ms = since.get(())?.map_or(0, |it| it.value()).max(oldest_ms);
    let mut rows = transaction.open_table(USER_HOURS)?;
    loop {
        let Some(hour) = rows.first()?.map(|(key, _)| key.value().0) else { break };
        if hour >= hour_of(since_ms) && rows.len()? <= max_rows {
            break;
        }
        since_ms = since_ms.max(hour + HOUR_MS);
        rows.pop_first()?;
    }
    since.insert((), since_ms)?;
    Ok(())
}

#[derive(Debug, Default)]
pub struct UserSums {
    /// The table has no data from before.
    pub since_ms: u64,
    pub by_user: BTreeMap<String, UserTotals>,
}

/// From the hour of `from_ms` on.
pub(super) fn sum(database: &Database, from_ms: u64) -> Result<UserSums, redb::Error> {
    let transaction = database.begin_read()?;
    let since_ms = transaction.open_table(SINCE_MS)?.get(())?.map_or(0, |it| it.value());
    let mut by_user = BTreeMap::<String, UserTotals>::new();
    for row in transaction.open_table(USER_HOURS)?.range((hour_of(from_ms), "")..)? {
        let (key, totals) = row?;
        *by_user.entry(key.value().1.to_owned()).or_default() += totals.value().into();
    }
    Ok(UserSums { since_ms, by_user })
}
