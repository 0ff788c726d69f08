//! The file `lending.redb` in the state directory. It is created when there is something to count.

use super::{
    counter::{Counter, HOUR_MS, Reading, Subject, Totals, count, hour_of},
    user_hours::{self, MAX_USER_HOURS, Sample, UserSums},
};
use crate::ownership::open_flags;
use redb::{
    Builder, Database, ReadableDatabase as _, ReadableTable as _, ReadableTableMetadata as _,
    TableDefinition, WriteTransaction, backends::FileBackend,
};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};
use tracing::warn;

/// A file of a later format is left alone.
const FORMAT: u64 = 1;
/// Older hours are removed.
pub const MAX_REPORT_DAYS: u64 = 90;
pub const MAX_AGE_MS: u64 = MAX_REPORT_DAYS * 24 * HOUR_MS;
/// Rows of one hour and one subject. Above that, the oldest hours are removed.
const MAX_REPORT_ROWS: u64 = 500_000;
/// Above that, the oldest counters that no longer grow are removed. Until then they recognise a
/// repeated end.
const MAX_COUNTERS: u64 = 100_000;
/// A counter without a reading for this long counts as finished, for that purpose.
const ABANDONED_MS: u64 = 24 * HOUR_MS;
/// The latest periods of leadership are kept.
const MAX_TERMS: u64 = 1_000;
/// While nothing is lent, the end of this term is written this often.
const IDLE_WRITE_MS: u64 = 60_000;
const CACHE_BYTES: usize = 4 << 20;

const META: TableDefinition<'_, &str, u64> = TableDefinition::new("meta");
/// By the start of the hour and the [`Subject`] as JSON: the fields of [`Totals`].
const HOURS: TableDefinition<'_, (u64, &str), (f64, u64, f64, u64)> = TableDefinition::new("hours");
/// By [`Reading::key`]: the fields of [`Counter`].
const COUNTERS: TableDefinition<'_, &str, (f64, u64, bool, bool)> =
    TableDefinition::new("counters");
/// From when until when this allocator has led.
const TERMS: TableDefinition<'_, u64, u64> = TableDefinition::new("terms");

/// The time that the file knows of. Times are in milliseconds since 1970.
#[derive(Debug, PartialEq, Eq)]
pub struct Coverage {
    pub since_ms: u64,
    /// The periods between two terms.
    pub gaps: Vec<(u64, u64)>,
}

/// The file, during one term.
#[derive(Debug)]
pub struct Store {
    pub path: PathBuf,
    /// None after a failure: redb then has to open the file again.
    database: Option<Database>,
    term_ms: u64,
    written_ms: Option<u64>,
    max_rows: u64,
    max_counters: u64,
    max_user_hours: u64,
}

impl Store {
    pub fn new(state_dir: &Path, term_ms: u64) -> Self {
        Self {
            path: state_dir.join("lending.redb"),
            database: None,
            term_ms,
            written_ms: None,
            max_rows: MAX_REPORT_ROWS,
            max_counters: MAX_COUNTERS,
            max_user_hours: MAX_USER_HOURS,
        }
    }

    /// Counts all readings and samples, or none of them.
    pub fn write(
        &mut self,
        now_ms: u64,
        readings: &[Reading],
        samples: &[Sample],
    ) -> Result<(), redb::Error> {
        if readings.is_empty() && samples.is_empty() && !self.path.exists() {
            return Ok(());
        }
        let database = self.database.take().map_or_else(|| open(&self.path), Ok)?;
        let transaction = database.begin_write()?;
        let since_ms = self.begin(&transaction, now_ms)?;
        let has_changed = add(&transaction, readings, since_ms, now_ms)? || !samples.is_empty();
        user_hours::add(&transaction, samples, self.term_ms)?;
        if has_changed || self.written_ms.is_none_or(|at| now_ms.abs_diff(at) >= IDLE_WRITE_MS) {
            remove_hours(&transaction, since_ms, self.max_rows)?;
            remove_counters(&transaction, now_ms, self.max_counters)?;
            user_hours::remove(
                &transaction,
                hour_of(now_ms.saturating_sub(MAX_AGE_MS)),
                self.max_user_hours,
            )?;
            transaction.commit()?;
            self.written_ms = Some(now_ms);
        } else {
            transaction.abort()?;
        }
        self.database = Some(database);
        Ok(())
    }

    /// Extends this term to now. Returns the time from which the file has data.
    fn begin(&self, transaction: &WriteTransaction, now_ms: u64) -> Result<u64, redb::Error> {
        let mut meta = transaction.open_table(META)?;
        let format = meta.get("format")?.map_or(FORMAT, |format| format.value());
        if format > FORMAT {
            let text = "a later release has written it; run that release, or delete the file";
            return Err(io::Error::other(text).into());
        }
        let since_ms = meta.get("since_ms")?.map_or(self.term_ms, |since| since.value());
        let since_ms = since_ms.max(hour_of(now_ms.saturating_sub(MAX_AGE_MS)));
        meta.insert("format", FORMAT)?;
        meta.insert("since_ms", since_ms)?;
        let mut terms = transaction.open_table(TERMS)?;
        terms.insert(self.term_ms, now_ms)?;
        while terms.len()? > MAX_TERMS {
            terms.pop_first()?;
        }
        Ok(since_ms)
    }

    /// Visits the rows from the hour of `from_ms` on. Call it after a [`Self::write`] has succeeded.
    pub fn read(
        &self,
        from_ms: u64,
        on_row: &mut dyn FnMut(u64, Subject, Totals),
    ) -> Result<Coverage, redb::Error> {
        let Some(database) = &self.database else {
            return Ok(Coverage { since_ms: self.term_ms, gaps: Vec::new() });
        };
        let transaction = database.begin_read()?;
        for row in transaction.open_table(HOURS)?.range((hour_of(from_ms), "")..)? {
            let (key, value) = row?;
            let (hour, subject) = key.value();
            // A later release may know further subjects.
            if let Ok(subject) = serde_json::from_str(subject) {
                on_row(hour, subject, totals(value.value()));
            }
        }
        let (mut gaps, mut last_ms) = (Vec::new(), None);
        for term in transaction.open_table(TERMS)?.iter()? {
            let (start, end) = term?;
            let gap = last_ms.replace(end.value()).map(|last_ms| (last_ms, start.value()));
            gaps.extend(gap.filter(|(from_ms, to_ms)| from_ms < to_ms));
        }
        let since = transaction.open_table(META)?.get("since_ms")?;
        Ok(Coverage { since_ms: since.map_or(self.term_ms, |since| since.value()), gaps })
    }

    /// As [`Self::read`], for what users have held.
    pub fn read_users(&self, from_ms: u64) -> Result<(UserSums, Coverage), redb::Error> {
        let sums = match &self.database {
            Some(database) => user_hours::sum(database, from_ms)?,
            None => UserSums { since_ms: self.term_ms, ..UserSums::default() },
        };
        Ok((sums, self.read(u64::MAX, &mut |_, _, _| {})?))
    }
}

/// Sets a damaged file aside.
fn open(path: &Path) -> Result<Database, redb::Error> {
    let open = || -> Result<Database, redb::Error> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.custom_flags(path.parent().map_or(0, open_flags)).open(path)?;
        let mut builder = Builder::new();
        builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
        Ok(builder.create_with_backend(FileBackend::new(file)?)?)
    };
    match open() {
        Err(error) if is_damage(&error) => {
            let aside = path.with_extension("redb.bad");
            warn!("the lending report begins again; {} is damaged: {error}", aside.display());
            fs::rename(path, aside)?;
            open()
        }
        opened => opened,
    }
}

fn is_damage(error: &redb::Error) -> bool {
    use io::ErrorKind::{InvalidData, UnexpectedEof};
    match error {
        redb::Error::Io(error) => matches!(error.kind(), InvalidData | UnexpectedEof),
        error => matches!(error, redb::Error::Corrupted(_)),
    }
}

const fn totals(stored: (f64, u64, f64, u64)) -> Totals {
    let (cpu_seconds, preempted_tasks, lost_cpu_seconds, guard_actions) = stored;
    Totals { cpu_seconds, preempted_tasks, lost_cpu_seconds, guard_actions }
}

const fn counter((value, at_ms, is_finished, was_preempted): (f64, u64, bool, bool)) -> Counter {
    Counter { value, at_ms, is_finished, was_preempted }
}

/// Returns whether any counter has changed.
fn add(
    transaction: &WriteTransaction,
    readings: &[Reading],
    since_ms: u64,
    now_ms: u64,
) -> Result<bool, redb::Error> {
    let mut counters = transaction.open_table(COUNTERS)?;
    let mut rows = transaction.open_table(HOURS)?;
    let mut has_changed = false;
    for reading in readings {
        // An agent's clock may be ahead.
        let reading = Reading { at_ms: reading.at_ms.min(now_ms), ..reading.clone() };
        let known = counters.get(reading.key.as_str())?.map(|stored| counter(stored.value()));
        let (new, hours) = count(&reading, known, since_ms);
        has_changed |= known.is_none_or(|known| new != Counter { at_ms: new.at_ms, ..known });
        let stored = (new.value, new.at_ms, new.is_finished, new.was_preempted);
        counters.insert(reading.key.as_str(), stored)?;
        let subject = serde_json::to_string(&reading.subject).map_err(io::Error::from)?;
        for (hour, mut sum) in hours {
            let key = (hour, subject.as_str());
            sum += rows.get(key)?.map(|stored| totals(stored.value())).unwrap_or_default();
            let Totals { cpu_seconds, preempted_tasks, lost_cpu_seconds, guard_actions } = sum;
            rows.insert(key, (cpu_seconds, preempted_tasks, lost_cpu_seconds, guard_actions))?;
        }
    }
    Ok(has_changed)
}

/// Removes whole hours: those before `since_ms`, and the oldest ones while there are too many rows.
fn remove_hours(
    transaction: &WriteTransaction,
    mut since_ms: u64,
    max_rows: u64,
) -> Result<(), redb::Error> {
    let mut rows = transaction.open_table(HOURS)?;
    loop {
        let Some(oldest) = rows.first()?.map(|(key, _)| key.value().0) else { break };
        if oldest >= hour_of(since_ms) && rows.len()? <= max_rows {
            break;
        }
        since_ms = since_ms.max(oldest + HOUR_MS);
        rows.pop_first()?;
    }
    transaction.open_table(META)?.insert("since_ms", since_ms)?;
    Ok(())
}

/// Removes a quarter more than it must, because it has to read all counters.
fn remove_counters(
    transaction: &WriteTransaction,
    now_ms: u64,
    max_counters: u64,
) -> Result<(), redb::Error> {
    let mut counters = transaction.open_table(COUNTERS)?;
    let length = counters.len()?;
    if length <= max_counters {
        return Ok(());
    }
    let mut finished = Vec::new();
    for row in counters.iter()? {
        let (key, stored) = row?;
        let Counter { at_ms, is_finished, .. } = counter(stored.value());
        if is_finished || at_ms + ABANDONED_MS < now_ms {
            finished.push((at_ms, key.value().to_owned()));
        }
    }
    finished.sort_unstable();
    for (_, key) in finished.iter().take((length - max_counters * 3 / 4) as usize) {
        counters.remove(key.as_str())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::{
        counter::{Phase, tests::task},
        user_hours::UserTotals,
    };
    use super::*;

    fn sum(store: &Store) -> (Totals, Coverage) {
        let mut sum = Totals::default();
        let coverage = store.read(0, &mut |_, _, totals| sum += totals).unwrap();
        (sum, coverage)
    }

    #[test]
    fn a_restart_counts_what_was_missed_and_nothing_twice() {
        let dir = tempfile::tempdir().unwrap();
        let mut store = Store::new(dir.path(), 0);
        store.write(1_000, &[], &[]).unwrap();
        assert!(!store.path.exists(), "nothing was lent");
        let preempted = task(2, 5.0, 9_000, Phase::Preempted);
        store
            .write(10_000, &[task(1, 10.0, 10_000, Phase::Running), preempted.clone()], &[])
            .unwrap();
        let mut next = Store::new(dir.path(), 50_000);
        let readings = [task(1, 60.0, 60_000, Phase::Running), preempted];
        assert!(next.write(60_000, &readings, &[]).is_err(), "the last term still has the file");
        drop(store);
        next.write(60_000, &readings, &[]).unwrap();
        let totals = Totals {
            cpu_seconds: 65.0,
            preempted_tasks: 1,
            lost_cpu_seconds: 5.0,
            guard_actions: 0,
        };
        assert_eq!(sum(&next), (totals, Coverage { since_ms: 0, gaps: vec![(10_000, 50_000)] }));
    }

    #[test]
    fn the_file_is_bounded_and_says_from_when_it_has_data() {
        let dir = tempfile::tempdir().unwrap();
        let mut store = Store { max_rows: 4, max_counters: 4, ..Store::new(dir.path(), 0) };
        for hour in 1..=10 {
            let now_ms = hour * HOUR_MS;
            let long = task(0, hour as f64, now_ms, Phase::Running);
            let short = task(hour, 1.0, now_ms, Phase::Finished);
            store.write(now_ms, &[long, Reading { started_ms: now_ms - 1, ..short }], &[]).unwrap();
        }
        let (totals, coverage) = sum(&store);
        assert_eq!((totals.cpu_seconds, coverage.since_ms), (8.0, 6 * HOUR_MS));
        let transaction = store.database.as_ref().unwrap().begin_read().unwrap();
        assert!(transaction.open_table(COUNTERS).unwrap().len().unwrap() <= 4);
        store.write(MAX_AGE_MS + 9 * HOUR_MS, &[], &[]).unwrap();
        let (totals, coverage) = sum(&store);
        assert_eq!((totals.cpu_seconds, coverage.since_ms), (2.0, 9 * HOUR_MS));
    }

    #[test]
    fn the_hours_of_users_add_up_over_terms_and_are_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let sample = |user: &str, hour, used_cpu_seconds| Sample {
            user: user.into(),
            at_ms: hour * HOUR_MS,
            totals: UserTotals { held_cpu_seconds: 2.0, used_cpu_seconds, ..UserTotals::default() },
        };
        let first = [sample("ann", 1, Some(1.0)), sample("ann", 1, None), sample("bob", 1, None)];
        Store::new(dir.path(), 5).write(HOUR_MS, &[], &first).unwrap();
        let mut store = Store { max_user_hours: 3, ..Store::new(dir.path(), 2 * HOUR_MS) };
        store.write(2 * HOUR_MS, &[], &[sample("ann", 2, Some(0.5))]).unwrap();
        let (sums, coverage) = store.read_users(0).unwrap();
        let of =
            |user: &str| (sums.by_user[user].held_cpu_seconds, sums.by_user[user].used_cpu_seconds);
        assert_eq!((of("ann"), of("bob")), ((6.0, Some(1.5)), (2.0, None)));
        assert_eq!((sums.since_ms, coverage.gaps), (5, vec![(HOUR_MS, 2 * HOUR_MS)]));

        store.write(3 * HOUR_MS, &[], &[sample("ann", 3, None)]).unwrap();
        let (sums, _) = store.read_users(0).unwrap();
        assert_eq!((sums.since_ms, sums.by_user.len()), (2 * HOUR_MS, 1));
    }

    #[test]
    fn a_damaged_file_is_set_aside() {
        let damages: [fn(Vec<u8>) -> Vec<u8>; 2] =
            [|_| vec![7; 9_000], |bytes| bytes[..5_000].to_vec()];
        for damage in damages {
            let dir = tempfile::tempdir().unwrap();
            Store::new(dir.path(), 0).write(1, &[task(1, 1.0, 1, Phase::Finished)], &[]).unwrap();
            let mut store = Store::new(dir.path(), 7);
            fs::write(&store.path, damage(fs::read(&store.path).unwrap())).unwrap();
            store.write(9, &[], &[]).unwrap();
            assert_eq!(sum(&store), (Totals::default(), Coverage { since_ms: 7, gaps: vec![] }));
            assert!(dir.path().join("lending.redb.bad").exists());
        }
    }
}
