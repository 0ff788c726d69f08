//! Which files the store has, and which have to go. It does no I/O.

use headroom_proto::jobs::MAX_INPUT_BYTES;
use headroom_server::store::{ObjectId, StoredObject};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant, SystemTime},
};
use thiserror::Error;

const MAX_INPUT_BYTES_PER_USER: u64 = 64 << 30;
/// How long an input file stays that no job names: its owner may be about to submit one.
const UNUSED_FOR: Duration = Duration::from_secs(3_600);
/// The same if the disk is full, and for what a node has uploaded.
const JUST_USED_FOR: Duration = Duration::from_secs(30);
/// For so long after its hash was right, an input file is sent without another check. Many nodes ask for it at once,
/// and each checks its copy.
const CHECKED_FOR: Duration = Duration::from_secs(60);

/// Each has a bound of its own, so that results never keep their owner from submitting a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    Input,
    /// From a node: results, output and checkpoints.
    Result,
}

impl Class {
    /// A small file counts as more, which bounds their number.
    fn counted(self, bytes: u64) -> u64 {
        bytes.max(if self == Self::Input { 2 << 20 } else { 256 << 10 })
    }
}

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub(super) enum NoSpace {
    #[error("it has {bytes} bytes, and a file in the store may have {most}")]
    File { bytes: u64, most: u64 },
    #[error(
        "the input files of your live jobs would exceed {} GiB; wait for a job, or cancel one",
        MAX_INPUT_BYTES_PER_USER >> 30
    )]
    Inputs,
    #[error(
        "its owner's results and checkpoints would exceed {} MiB (store_user_mib); `headroom job fetch --delete` and \
         `headroom job delete` free some",
        .0 >> 20
    )]
    Results(u64),
    #[error("the allocator's disk is too full for {0} more bytes; free some space there")]
    Disk(u64),
}

/// The files that the jobs' records name.
#[derive(Debug, Default)]
pub(super) struct Named {
    /// Each with whether a job that has not finished needs it.
    pub(super) inputs: BTreeMap<ObjectId, bool>,
    pub(super) results: BTreeSet<ObjectId>,
}

impl Named {
    pub(super) fn all(&self) -> impl Iterator<Item = &ObjectId> {
        self.inputs.keys().chain(&self.results)
    }
}

#[derive(Debug)]
struct Entry {
    bytes: u64,
    used: SystemTime,
    checked: Option<Instant>,
    class: Class,
    /// By which standbys copy input files.
    sequence: u64,
}

#[derive(Debug)]
pub(super) struct Index {
    files: BTreeMap<ObjectId, Entry>,
    /// By owner's key: the counted bytes of files and of running uploads.
    totals: BTreeMap<(String, Class), u64>,
    /// The bytes of running uploads.
    reserved_bytes: u64,
    max_result_bytes_per_user: u64,
    sequence: u64,
    /// Files that are no longer listed, until they are deleted.
    pub(super) doomed: BTreeSet<ObjectId>,
    /// By ticket: whose files a node uploads, and those that it has. No record names them yet.
    pub(super) tickets: BTreeMap<Vec<u8>, (String, BTreeSet<ObjectId>)>,
}

impl Index {
    pub(super) const fn new(max_result_bytes_per_user: u64) -> Self {
        Self {
            files: BTreeMap::new(),
            totals: BTreeMap::new(),
            reserved_bytes: 0,
            max_result_bytes_per_user,
            // To standbys, 0 means "nothing yet".
            sequence: 1,
            doomed: BTreeSet::new(),
            tickets: BTreeMap::new(),
        }
    }

    pub(super) const fn sequence(&self) -> u64 {
        self.sequence
    }

    fn count(&mut self, (owner_key, class): (&str, Class), bytes: u64, adds: bool) {
        let (key, counted) = ((owner_key.to_owned(), class), class.counted(bytes));
        let before = self.totals.remove(&key).unwrap_or(0);
        let total = if adds { before + counted } else { before - counted };
        self.totals.extend((total > 0).then_some((key, total)));
    }

    fn take(&mut self, id: &ObjectId) -> Option<Entry> {
        let entry = self.files.remove(id)?;
        self.count((id.owner_key(), entry.class), entry.bytes, false);
        Some(entry)
    }

    /// Returns its sequence number.
    pub(super) fn insert(
        &mut self,
        StoredObject { id, bytes, used }: StoredObject,
        class: Class,
    ) -> u64 {
        self.take(&id);
        self.count((id.owner_key(), class), bytes, true);
        self.sequence += 1;
        self.files.insert(id, Entry { bytes, used, checked: None, class, sequence: self.sequence });
        self.sequence
    }

    pub(super) fn doom(&mut self, id: &ObjectId) {
        if self.take(id).is_some() {
            self.doomed.insert(id.clone());
        }
    }

    pub(super) fn contains(&self, id: &ObjectId) -> bool {
        self.files.contains_key(id)
    }

    pub(super) fn touch(&mut self, id: &ObjectId, now: SystemTime) -> bool {
        self.files.get_mut(id).map(|entry| entry.used = now).is_some()
    }

    pub(super) fn set_checked(&mut self, id: &ObjectId, now: Instant) {
        if let Some(entry) = self.files.get_mut(id) {
            entry.checked = Some(now);
        }
    }

    /// Results and checkpoints always do, because the store replaces one that it finds damaged.
    pub(super) fn needs_check(&self, id: &ObjectId, now: Instant) -> bool {
        let input = self.files.get(id).filter(|entry| entry.class == Class::Input);
        input.and_then(|entry| entry.checked).is_none_or(|checked| now >= checked + CHECKED_FOR)
    }

    /// The input files that were stored after this sequence number.
    pub(super) fn inputs_after(&self, sequence: u64) -> impl Iterator<Item = &ObjectId> {
        let is_wanted =
            move |entry: &Entry| entry.class == Class::Input && entry.sequence > sequence;
        self.files.iter().filter(move |(_, entry)| is_wanted(entry)).map(|(id, _)| id)
    }

    /// `free_bytes`: what the disk has for this class.
    fn check(
        &self,
        (owner_key, class): (&str, Class),
        bytes: u64,
        free_bytes: u64,
    ) -> Result<(), NoSpace> {
        let (bound, full) = match class {
            Class::Input => (MAX_INPUT_BYTES_PER_USER, NoSpace::Inputs),
            Class::Result => {
                (self.max_result_bytes_per_user, NoSpace::Results(self.max_result_bytes_per_user))
            }
        };
        let (total, most) =
            (self.totals.get(&(owner_key.to_owned(), class)), MAX_INPUT_BYTES.min(bound));
        match () {
            () if bytes > most => Err(NoSpace::File { bytes, most }),
            () if total.unwrap_or(&0) + class.counted(bytes) > bound => Err(full),
            () if self.reserved_bytes + class.counted(bytes) > free_bytes => {
                Err(NoSpace::Disk(bytes))
            }
            () => Ok(()),
        }
    }

    pub(super) fn reserve(
        &mut self,
        owner: (&str, Class),
        bytes: u64,
        free_bytes: u64,
    ) -> Result<(), NoSpace> {
        self.check(owner, bytes, free_bytes)?;
        self.count(owner, bytes, true);
        self.reserved_bytes += bytes;
        Ok(())
    }

    pub(super) fn release(&mut self, owner: (&str, Class), bytes: u64) {
        self.count(owner, bytes, false);
        self.reserved_bytes -= bytes;
    }

    /// Makes space for an upload, if that is possible, at the cost of the oldest input files that no live job needs: at
    /// the user's bound those of that user, and on a full disk those of all.
    pub(super) fn evict(
        &mut self,
        owner: (&str, Class),
        (bytes, mut free_bytes): (u64, u64),
        named: &Named,
        now: SystemTime,
    ) {
        let is_spare = |(id, entry): &(&ObjectId, &Entry)| {
            entry.class == Class::Input
                && named.inputs.get(id) != Some(&true)
                && !named.results.contains(id)
        };
        let mut spare: Vec<_> =
            self.files.iter().filter(is_spare).map(|(id, it)| (it.used, id.clone())).collect();
        spare.sort_unstable();
        let mut evicted = Vec::new();
        for (used, id) in spare {
            let helps = match self.check(owner, bytes, free_bytes) {
                Err(NoSpace::Inputs) => id.owner_key() == owner.0,
                Err(NoSpace::Disk(_)) => used + JUST_USED_FOR < now,
                _ => break,
            };
            if let Some(entry) = helps.then(|| self.take(&id)).flatten() {
                free_bytes = free_bytes.saturating_add(entry.bytes);
                evicted.push((id, entry));
            }
        }
        let has_helped = self.check(owner, bytes, free_bytes).is_ok();
        for (id, entry) in evicted {
            if has_helped {
                self.doomed.insert(id);
            } else {
                self.count((id.owner_key(), entry.class), entry.bytes, true);
                self.files.insert(id, entry);
            }
        }
    }

    /// Gives each file the class that it is named for, and dooms those that nobody names or is about to. `now`: before
    /// `named` was read.
    pub(super) fn sweep(&mut self, named: &Named, now: SystemTime) {
        let uploading: BTreeSet<_> = self.tickets.values().flat_map(|(_, ids)| ids).collect();
        let (mut moved, mut unused) = (Vec::new(), Vec::new());
        for (id, entry) in &self.files {
            let kept_for = if entry.class == Class::Input { UNUSED_FOR } else { JUST_USED_FOR };
            let class = match () {
                () if named.inputs.contains_key(id) => Class::Input,
                () if named.results.contains(id) => Class::Result,
                () => {
                    unused.extend(
                        (entry.used + kept_for < now && !uploading.contains(id))
                            .then(|| id.clone()),
                    );
                    entry.class
                }
            };
            let object = || StoredObject { id: id.clone(), bytes: entry.bytes, used: entry.used };
            moved.extend((class != entry.class).then(|| (object(), class)));
        }
        moved.into_iter().for_each(|(object, class)| _ = self.insert(object, class));
        unused.iter().for_each(|id| self.doom(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn id(owner: &str, number: u64) -> ObjectId {
        ObjectId::new(owner, &format!("{number:064x}")).unwrap()
    }

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    /// Ann is at her limit with four input files, of which the fourth is the oldest.
    fn full() -> Index {
        let mut index = Index::new(2 * GIB);
        for number in 1..=4 {
            let (id, used) = (id("ann", number), at(10 - number));
            index.insert(StoredObject { id, bytes: MAX_INPUT_BYTES, used }, Class::Input);
        }
        index
    }

    fn live(numbers: &[u64]) -> Named {
        Named {
            inputs: numbers.iter().map(|number| (id("ann", *number), true)).collect(),
            ..Named::default()
        }
    }

    #[test]
    fn only_an_input_that_was_just_checked_is_sent_without_a_check() {
        let (mut index, now) = (full(), Instant::now());
        index.insert(StoredObject { id: id("ann", 5), bytes: 1, used: at(0) }, Class::Result);
        index.set_checked(&id("ann", 1), now);
        index.set_checked(&id("ann", 5), now);
        let needed = |now| [1, 2, 5].map(|number| index.needs_check(&id("ann", number), now));
        assert_eq!(needed(now), [false, true, true]);
        assert_eq!(needed(now + CHECKED_FOR), [true; 3]);
    }

    #[test]
    fn a_user_at_the_bound_loses_the_oldest_input_that_no_live_job_needs() {
        let (mut index, key) = (full(), ObjectId::key_of("ann"));
        let ann = (key.as_str(), Class::Input);
        assert_eq!(index.reserve(ann, 1, u64::MAX), Err(NoSpace::Inputs));
        index.evict(ann, (1, u64::MAX), &live(&[1, 2, 3, 4]), at(10));
        assert!(index.doomed.is_empty());
        index.evict(ann, (1, u64::MAX), &live(&[4]), at(10));
        assert_eq!(index.doomed, [id("ann", 3)].into());
        assert_eq!(index.reserve(ann, 1, u64::MAX), Ok(()));
        assert_eq!(
            index.reserve(ann, MAX_INPUT_BYTES, u64::MAX),
            Err(NoSpace::Inputs),
            "uploads count"
        );
        index.release(ann, 1);
        assert_eq!(index.reserve(ann, MAX_INPUT_BYTES, u64::MAX), Ok(()));
        assert!(matches!(
            index.reserve(ann, MAX_INPUT_BYTES + 1, u64::MAX),
            Err(NoSpace::File { .. })
        ));
    }

    #[test]
    fn a_full_disk_costs_the_inputs_of_finished_jobs_but_only_if_that_helps() {
        let (mut index, key) = (full(), ObjectId::key_of("bob"));
        let bob = (key.as_str(), Class::Input);
        assert_eq!(index.reserve(bob, GIB, 0), Err(NoSpace::Disk(GIB)));
        index.evict(bob, (GIB, 0), &live(&[]), at(10));
        assert!(index.doomed.is_empty(), "Ann may be about to submit them");
        index.reserve(bob, MAX_INPUT_BYTES, u64::MAX).unwrap();
        index.evict(bob, (GIB, 0), &live(&[1, 2, 3]), at(100));
        assert!(index.doomed.is_empty() && index.contains(&id("ann", 4)));
        index.evict(bob, (GIB, 0), &live(&[1]), at(100));
        assert_eq!(index.doomed, [id("ann", 3), id("ann", 4)].into());
    }

    #[test]
    fn results_have_a_bound_of_their_own_and_are_never_evicted() {
        let (mut index, key) = (full(), ObjectId::key_of("ann"));
        let ann = (key.as_str(), Class::Result);
        index.insert(StoredObject { id: id("ann", 5), bytes: GIB + 1, used: at(0) }, Class::Result);
        assert_eq!(index.reserve(ann, GIB, u64::MAX), Err(NoSpace::Results(2 * GIB)));
        index.evict(ann, (GIB, u64::MAX), &Named::default(), at(100));
        assert!(index.doomed.is_empty());
        assert_eq!(index.reserve(ann, GIB - 1, u64::MAX), Ok(()));
    }

    #[test]
    fn a_file_goes_when_nobody_names_it_or_is_about_to() {
        let mut index = full();
        index.insert(StoredObject { id: id("ann", 5), bytes: 1, used: at(0) }, Class::Result);
        index.insert(StoredObject { id: id("ann", 6), bytes: 1, used: at(0) }, Class::Result);
        index.tickets.insert(vec![1], (String::new(), [id("ann", 6)].into()));
        let named = Named { results: [id("ann", 2)].into(), ..live(&[1]) };
        index.sweep(&named, at(100));
        assert_eq!(index.doomed, [id("ann", 5)].into());
        assert!(!index.inputs_after(0).any(|it| *it == id("ann", 2)), "standbys copy no results");
        assert!(index.touch(&id("ann", 3), at(3_000)));
        index.sweep(&named, at(4_000));
        assert_eq!(index.doomed, [id("ann", 4), id("ann", 5)].into());
    }
}
