//! Which input files there are, and which have to go. It does no I/O.

use headroom_proto::jobs::MAX_INPUT_BYTES;
use headroom_server::inputs::{InputId, StoredInput};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};
use thiserror::Error;

const MAX_BYTES_PER_USER: u64 = 64 << 30;
/// A file counts as at least so much, which bounds their number to 32,768 for a user.
const LEAST_BYTES: u64 = MAX_BYTES_PER_USER / 32_768;
/// How long a file stays that no job names.
const UNUSED_FOR: Duration = Duration::from_secs(3_600);

#[derive(Debug, Error, PartialEq, Eq)]
pub(super) enum NoSpace {
    #[error("it has {0} bytes, and an input file may have {MAX_INPUT_BYTES}")]
    File(u64),
    #[error(
        "the input files of your live jobs would exceed {} GiB; wait for a job, or cancel one",
        MAX_BYTES_PER_USER >> 30
    )]
    User,
    #[error("the allocator's disk is too full for {0} more bytes; free some space there")]
    Disk(u64),
}

#[derive(Debug)]
pub(super) struct Index {
    /// Each with its sequence number.
    files: BTreeMap<InputId, (StoredInput, u64)>,
    /// By owner's key: the bytes of running uploads.
    reserved: BTreeMap<String, u64>,
    sequence: u64,
}

impl Default for Index {
    /// To standbys, 0 means "nothing yet".
    fn default() -> Self {
        Self { files: BTreeMap::new(), reserved: BTreeMap::new(), sequence: 1 }
    }
}

impl Index {
    pub(super) const fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns its sequence number.
    pub(super) fn insert(&mut self, file: StoredInput) -> u64 {
        self.sequence += 1;
        self.files.insert(file.id.clone(), (file, self.sequence));
        self.sequence
    }

    pub(super) fn contains(&self, id: &InputId) -> bool {
        self.files.contains_key(id)
    }

    pub(super) fn touch(&mut self, id: &InputId, now: SystemTime) -> bool {
        self.files.get_mut(id).map(|(file, _)| file.used = now).is_some()
    }

    pub(super) fn after(&self, sequence: u64) -> impl Iterator<Item = &InputId> {
        self.files.iter().filter(move |(_, (_, at))| *at > sequence).map(|(id, _)| id)
    }

    /// Makes space for an upload. Returns the files to remove for it: the owner's oldest that are not `live`.
    pub(super) fn reserve(
        &mut self,
        owner_key: &str,
        bytes: u64,
        free_bytes: u64,
        live: &BTreeSet<InputId>,
    ) -> Result<Vec<InputId>, NoSpace> {
        if bytes > MAX_INPUT_BYTES {
            return Err(NoSpace::File(bytes));
        }
        let counted = |bytes: u64| bytes.max(LEAST_BYTES);
        if counted(bytes) + self.reserved.values().sum::<u64>() > free_bytes {
            return Err(NoSpace::Disk(bytes));
        }
        let all = self.files.values().map(|(file, _)| file);
        let mut own: Vec<_> = all.filter(|file| file.id.owner_key() == owner_key).collect();
        let mut total = own.iter().map(|file| counted(file.bytes)).sum::<u64>()
            + self.reserved.get(owner_key).unwrap_or(&0)
            + counted(bytes);
        own.retain(|file| total > MAX_BYTES_PER_USER && !live.contains(&file.id));
        own.sort_by_key(|file| file.used);
        let (mut evicted, mut oldest) = (Vec::new(), own.into_iter());
        while total > MAX_BYTES_PER_USER {
            let file = oldest.next().ok_or(NoSpace::User)?;
            total -= counted(file.bytes);
            evicted.push(file.id.clone());
        }
        evicted.iter().for_each(|id| _ = self.files.remove(id));
        *self.reserved.entry(owner_key.to_owned()).or_default() += counted(bytes);
        Ok(evicted)
    }

    pub(super) fn release(&mut self, owner_key: &str, bytes: u64) {
        self.reserved.entry(owner_key.to_owned()).and_modify(|it| *it -= bytes.max(LEAST_BYTES));
        self.reserved.retain(|_, bytes| *bytes > 0);
    }

    /// Returns the files to remove: those that no job names, and that nobody is about to name.
    pub(super) fn expire(&mut self, named: &BTreeSet<InputId>, now: SystemTime) -> Vec<InputId> {
        let is_unused = |id: &InputId, (file, _): &mut (StoredInput, u64)| {
            !named.contains(id) && file.used + UNUSED_FOR < now
        };
        self.files.extract_if(.., is_unused).map(|(id, _)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(owner: &str, number: u64) -> InputId {
        InputId::new(owner, &format!("{number:064x}")).unwrap()
    }

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    /// Ann is at her limit with four files, of which the fourth is the oldest.
    fn full() -> Index {
        let mut index = Index::default();
        for number in 1..=4 {
            let (id, used) = (id("ann", number), at(10 - number));
            index.insert(StoredInput { id, bytes: MAX_INPUT_BYTES, used });
        }
        index
    }

    #[test]
    fn only_files_of_the_owners_finished_jobs_make_space() {
        let (mut index, ann) = (full(), InputId::key_of("ann"));
        let live = |numbers: &[u64]| numbers.iter().map(|number| id("ann", *number)).collect();
        assert_eq!(index.reserve(&ann, 1, u64::MAX, &live(&[1, 2, 3, 4])), Err(NoSpace::User));
        assert_eq!(index.reserve(&InputId::key_of("bob"), 1, u64::MAX, &live(&[])), Ok(vec![]));
        assert_eq!(index.reserve(&ann, 1, u64::MAX, &live(&[4])), Ok(vec![id("ann", 3)]));
        let rest = live(&[1, 2, 4]);
        assert_eq!(index.reserve(&ann, MAX_INPUT_BYTES, u64::MAX, &rest), Err(NoSpace::User));
        index.release(&ann, 1);
        assert_eq!(index.reserve(&ann, MAX_INPUT_BYTES, u64::MAX, &rest), Ok(vec![]));
    }

    #[test]
    fn running_uploads_count_against_the_disk() {
        let (mut index, none) = (Index::default(), BTreeSet::new());
        assert_eq!(index.reserve("a", 6 << 20, 10 << 20, &none), Ok(vec![]));
        assert_eq!(index.reserve("b", 6 << 20, 10 << 20, &none), Err(NoSpace::Disk(6 << 20)));
        assert_eq!(index.reserve("b", u64::MAX, u64::MAX, &none), Err(NoSpace::File(u64::MAX)));
    }

    #[test]
    fn a_file_goes_with_its_last_job_unless_it_was_just_used() {
        let (mut index, later) = (full(), at(20) + UNUSED_FOR);
        assert!(index.touch(&id("ann", 2), at(30)));
        assert_eq!(index.expire(&[id("ann", 1)].into(), later), [id("ann", 3), id("ann", 4)]);
        assert_eq!(index.after(0).count(), 2);
    }
}
