//! Which files the store has, which it lacks, and which have to go. It does no I/O.

use super::quota::{Class, Demand, NoSpace, Quota};
use headroom_server::store::{ObjectId, StoredObject};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant, SystemTime},
};

/// How long an input file stays that no job names: its owner may be about to submit one.
const UNUSED_FOR: Duration = Duration::from_secs(3_600);
/// The same if the disk is full, and for what a node has uploaded.
const JUST_USED_FOR: Duration = Duration::from_secs(30);
/// For so long after its hash was right, an input file is sent without another check. Many nodes ask for it at once,
/// and each checks its copy.
const CHECKED_FOR: Duration = Duration::from_secs(60);

/// Where a file is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Medium {
    Directory,
    Bucket,
}

impl Medium {
    /// Whether a file here needs no other copy, if new files go to `own`. The owner of a foreign bucket may delete it.
    pub(super) fn is_safe(self, own: Self) -> bool {
        self == Self::Directory || own == Self::Bucket
    }
}

/// The files that the jobs' records name.
#[derive(Debug)]
pub(super) struct Named {
    /// Each with whether a job that has not finished needs it.
    pub(super) inputs: BTreeMap<ObjectId, bool>,
    pub(super) results: BTreeSet<ObjectId>,
    /// A time before the records were read.
    pub(super) read_at: Instant,
}

impl Named {
    pub(super) fn all(&self) -> impl Iterator<Item = &ObjectId> {
        self.inputs.keys().chain(&self.results)
    }

    /// Without the input files of finished jobs, which may have been evicted.
    pub(super) fn needed(&self) -> impl Iterator<Item = &ObjectId> {
        self.live_inputs().chain(&self.results)
    }

    fn live_inputs(&self) -> impl Iterator<Item = &ObjectId> {
        self.inputs.iter().filter(|(_, is_needed)| **is_needed).map(|(id, _)| id)
    }

    pub(super) fn class(&self, id: &ObjectId) -> Option<Class> {
        if self.inputs.contains_key(id) {
            Some(Class::Input)
        } else {
            self.results.contains(id).then_some(Class::Result)
        }
    }
}

/// What the directory and the bucket had.
#[derive(Debug)]
pub(super) struct Listing {
    pub(super) files: BTreeMap<ObjectId, (StoredObject, Medium)>,
    /// [`Index::sequence`] before it began.
    pub(super) sequence: u64,
    pub(super) at: SystemTime,
}

#[derive(Debug)]
struct Entry {
    bytes: u64,
    /// Only orders evictions, because the wall clock may jump.
    used: SystemTime,
    /// The first sweep since its last use.
    idle_since: Option<Instant>,
    checked: Option<Instant>,
    class: Class,
    medium: Medium,
    /// When it was stored or moved. Standbys copy input files by it.
    sequence: u64,
}

impl Entry {
    /// Whether its last user has had so much time to name it in a record.
    fn is_idle_for(&self, duration: Duration, named: &Named) -> bool {
        self.idle_since.is_some_and(|since| since + duration <= named.read_at)
    }
}

#[derive(Debug)]
pub(super) struct Index {
    files: BTreeMap<ObjectId, Entry>,
    /// The input files among them, by sequence number.
    inputs: BTreeMap<u64, ObjectId>,
    bytes: u64,
    sequence: u64,
    /// What nodes have uploaded and records name, and the store lacks.
    missing: BTreeSet<ObjectId>,
    /// The same for the input files of live jobs.
    missing_inputs: BTreeSet<ObjectId>,
    /// The engine may have another set than `missing`.
    pub(super) is_report_due: bool,
    pub(super) quota: Quota,
    /// Files that are no longer listed, until they are deleted.
    pub(super) doomed: BTreeSet<ObjectId>,
    /// By ticket: whose files a node uploads, and those that it has. No record names them yet.
    pub(super) tickets: BTreeMap<Vec<u8>, (String, BTreeSet<ObjectId>)>,
}

impl Index {
    pub(super) const fn new(max_result_bytes_per_user: u64) -> Self {
        Self {
            files: BTreeMap::new(),
            inputs: BTreeMap::new(),
            bytes: 0,
            // To standbys, 0 means "nothing yet".
            sequence: 1,
            missing: BTreeSet::new(),
            missing_inputs: BTreeSet::new(),
            is_report_due: true,
            quota: Quota::new(max_result_bytes_per_user),
            doomed: BTreeSet::new(),
            tickets: BTreeMap::new(),
        }
    }

    pub(super) const fn sequence(&self) -> u64 {
        self.sequence
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn file_count(&self) -> usize {
        self.files.len()
    }

    pub(super) const fn missing(&self) -> &BTreeSet<ObjectId> {
        &self.missing
    }

    pub(super) fn lost_count(&self) -> usize {
        self.missing.len() + self.missing_inputs.len()
    }

    fn take(&mut self, id: &ObjectId) -> Option<Entry> {
        let entry = self.files.remove(id)?;
        self.inputs.remove(&entry.sequence);
        self.quota.subtract(id.owner_key(), entry.class, entry.bytes);
        self.bytes -= entry.bytes;
        Some(entry)
    }

    fn put(&mut self, id: ObjectId, entry: Entry) {
        if entry.class == Class::Input {
            self.inputs.insert(entry.sequence, id.clone());
        }
        self.quota.add(id.owner_key(), entry.class, entry.bytes);
        self.bytes += entry.bytes;
        self.files.insert(id, entry);
    }

    /// Changes a file's entry, which then counts as the newest.
    fn update(&mut self, id: &ObjectId, change: impl FnOnce(&mut Entry)) {
        if let Some(mut entry) = self.take(id) {
            change(&mut entry);
            self.sequence += 1;
            self.put(id.clone(), Entry { sequence: self.sequence, ..entry });
        }
    }

    /// Returns its sequence number.
    pub(super) fn insert(&mut self, file: StoredObject, class: Class, medium: Medium) -> u64 {
        let StoredObject { id, bytes, used } = file;
        self.take(&id);
        self.doomed.remove(&id);
        self.missing_inputs.remove(&id);
        self.is_report_due |= self.missing.remove(&id);
        self.sequence += 1;
        let sequence = self.sequence;
        self.put(
            id,
            Entry { bytes, used, idle_since: None, checked: None, class, medium, sequence },
        );
        sequence
    }

    pub(super) fn set_in_bucket(&mut self, id: &ObjectId) {
        self.update(id, |entry| entry.medium = Medium::Bucket);
    }

    /// Forgets a file that has vanished or is damaged.
    pub(super) fn lose(&mut self, id: &ObjectId) {
        match self.take(id).map(|entry| entry.class) {
            Some(Class::Result) => self.is_report_due |= self.missing.insert(id.clone()),
            Some(Class::Input) => _ = self.missing_inputs.insert(id.clone()),
            None => {}
        }
    }

    pub(super) fn contains(&self, id: &ObjectId) -> bool {
        self.files.contains_key(id)
    }

    /// The file whose ID begins like this one, with its size.
    pub(super) fn find(&self, least: &ObjectId, prefix_bytes: usize) -> Option<(ObjectId, u64)> {
        let (id, entry) = self.files.range(least..).next()?;
        let is_match = id.owner_key() == least.owner_key()
            && id.sha256()[..prefix_bytes] == least.sha256()[..prefix_bytes];
        is_match.then(|| (id.clone(), entry.bytes))
    }

    pub(super) fn medium(&self, id: &ObjectId) -> Option<Medium> {
        self.files.get(id).map(|entry| entry.medium)
    }

    pub(super) fn class(&self, id: &ObjectId) -> Option<Class> {
        self.files.get(id).map(|entry| entry.class)
    }

    pub(super) fn touch(&mut self, id: &ObjectId, now: SystemTime) -> bool {
        let Some(entry) = self.files.get_mut(id) else { return false };
        entry.used = now;
        entry.idle_since = None;
        true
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

    /// The input files in the directory that were stored after this sequence number.
    pub(super) fn inputs_after(&self, sequence: u64) -> impl Iterator<Item = &ObjectId> {
        let newer = self.inputs.range(sequence.saturating_add(1)..).map(|(_, id)| id);
        newer.filter(|id| self.medium(id) == Some(Medium::Directory))
    }

    pub(super) fn inputs_of<'a>(
        &'a self,
        owner_key: &'a str,
    ) -> impl Iterator<Item = &'a ObjectId> {
        self.inputs.values().filter(move |id| id.owner_key() == owner_key)
    }

    /// Each with its size.
    pub(super) fn in_directory(&self) -> Vec<(ObjectId, u64)> {
        let local = self.files.iter().filter(|(_, entry)| entry.medium == Medium::Directory);
        local.map(|(id, entry)| (id.clone(), entry.bytes)).collect()
    }

    fn has_ticket(&self, id: &ObjectId) -> bool {
        self.tickets.values().any(|(_, ids)| ids.contains(id))
    }

    /// Takes the listing for the truth, except for the files that have changed since it began.
    pub(super) fn reconcile(&mut self, listing: Listing, named: &Named) {
        let outdated = self.files.iter().filter(|(id, entry)| {
            let found = listing.files.get(id).map(|(_, medium)| *medium);
            entry.sequence <= listing.sequence && found != Some(entry.medium)
        });
        for id in outdated.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.take(&id);
        }
        for (id, (file, medium)) in listing.files {
            if self.contains(&id) || self.doomed.contains(&id) {
                continue;
            }
            let is_old_input =
                named.inputs.contains_key(&id) && file.used + JUST_USED_FOR < listing.at;
            // A file without a name may be an input file, and those are kept longer.
            self.insert(file, named.class(&id).unwrap_or(Class::Input), medium);
            if is_old_input {
                self.update(&id, |entry| {
                    entry.idle_since = named.read_at.checked_sub(JUST_USED_FOR)
                });
            }
        }
    }

    /// Makes space for an upload, if that is possible, at the cost of the oldest input files that no live job needs: at
    /// the user's bound those of that user, and on a full disk those of all.
    pub(super) fn evict(&mut self, demand: Demand<'_>, mut free_bytes: u64, named: &Named) {
        let spare = self.inputs.values().filter(|id| {
            named.inputs.get(id) != Some(&true)
                && !named.results.contains(id)
                && !self.has_ticket(id)
        });
        let mut spare: Vec<_> = spare.map(|id| (self.files[id].used, id.clone())).collect();
        spare.sort_unstable();
        let mut evicted = Vec::new();
        for (_, id) in spare {
            let entry = &self.files[&id];
            let is_on_disk = entry.medium == Medium::Directory;
            let helps = match self.quota.check(demand, free_bytes) {
                Err(NoSpace::Inputs) => id.owner_key() == demand.owner_key,
                Err(NoSpace::Disk(_) | NoSpace::Share { .. }) => {
                    is_on_disk && entry.is_idle_for(JUST_USED_FOR, named)
                }
                _ => break,
            };
            if helps && let Some(entry) = self.take(&id) {
                if is_on_disk {
                    free_bytes = free_bytes.saturating_add(entry.bytes);
                }
                evicted.push((id, entry));
            }
        }
        let has_helped = self.quota.check(demand, free_bytes).is_ok();
        for (id, entry) in evicted {
            if has_helped {
                self.doomed.insert(id);
            } else {
                self.put(id, entry);
            }
        }
    }

    pub(super) fn find_missing(&mut self, named: &Named) {
        let missing: BTreeSet<_> =
            named.results.iter().filter(|id| !self.contains(id)).cloned().collect();
        // Also if it is the same set: the engine forgets it when a commit fails.
        self.is_report_due |= !(missing.is_empty() && self.missing.is_empty());
        self.missing = missing;
        self.missing_inputs =
            named.live_inputs().filter(|id| !self.contains(id)).cloned().collect();
    }

    /// Gives each file the class that it is named for, and dooms those that nobody names or is about to.
    pub(super) fn sweep(&mut self, named: &Named, now: Instant) {
        let mut reclassified = Vec::new();
        let mut unused = Vec::new();
        for (id, entry) in &mut self.files {
            entry.idle_since.get_or_insert(now);
            let kept_for = if entry.class == Class::Input { UNUSED_FOR } else { JUST_USED_FOR };
            match named.class(id) {
                Some(class) if class != entry.class => reclassified.push((id.clone(), class)),
                None if entry.is_idle_for(kept_for, named) => unused.push(id.clone()),
                _ => {}
            }
        }
        for (id, class) in reclassified {
            self.update(&id, |entry| entry.class = class);
        }
        for id in unused {
            if !self.has_ticket(&id) {
                self.take(&id);
                self.doomed.insert(id);
            }
        }
    }
}

#[cfg(test)]
mod tests;
