use super::*;
use crate::store::quota::Purpose;
use headroom_proto::jobs::MAX_INPUT_BYTES;
use std::sync::LazyLock;

const GIB: u64 = 1 << 30;
const DAY_S: u64 = 86_400;

fn id(number: u64) -> ObjectId {
    ObjectId::new("ann", &format!("{number:064x}")).unwrap()
}

fn at(seconds: u64) -> Instant {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    *START + Duration::from_secs(seconds)
}

fn date(seconds: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
}

fn file(number: u64, bytes: u64) -> StoredObject {
    StoredObject { id: id(number), bytes, used: date(10 - number) }
}

fn live(numbers: &[u64], seconds: u64) -> Named {
    let inputs = numbers.iter().map(|number| (id(*number), true)).collect();
    Named { inputs, results: BTreeSet::new(), read_at: at(seconds) }
}

fn input(owner_key: &str, bytes: u64) -> Demand<'_> {
    Demand { owner_key, purpose: Purpose::Input, bytes, needs_disk: true, shares_disk: false }
}

fn listing(index: &Index, numbers: &[u64]) -> Listing {
    let files = numbers.iter().map(|number| (id(*number), (file(*number, 1), Medium::Directory)));
    Listing { files: files.collect(), sequence: index.sequence(), at: date(40 * DAY_S) }
}

/// Ann is at her limit with four input files, of which the fourth is the oldest. The fifth file is a result.
fn full() -> Index {
    let mut index = Index::new(2 * GIB);
    for number in 1..=4 {
        index.insert(file(number, MAX_INPUT_BYTES), Class::Input, Medium::Directory);
    }
    index.insert(file(5, GIB + 1), Class::Result, Medium::Directory);
    index.sweep(&live(&[], 0), at(0));
    index
}

#[test]
fn only_an_input_that_was_just_checked_is_sent_without_a_check() {
    let mut index = full();
    index.set_checked(&id(1), at(0));
    index.set_checked(&id(5), at(0));
    let needed = |now| [1, 2, 5].map(|number| index.needs_check(&id(number), now));
    assert_eq!(needed(at(0)), [false, true, true]);
    assert_eq!(needed(at(0) + CHECKED_FOR), [true; 3]);
}

#[test]
fn a_user_at_the_bound_loses_the_oldest_input_that_no_live_job_needs() {
    let mut index = full();
    let ann = ObjectId::key_of("ann");
    let small = input(&ann, 1);
    let large = input(&ann, MAX_INPUT_BYTES);
    assert_eq!(index.quota.reserve(small, u64::MAX), Err(NoSpace::Inputs));
    index.evict(small, u64::MAX, &live(&[1, 2, 3, 4], 10));
    assert!(index.doomed.is_empty());
    index.evict(small, u64::MAX, &live(&[4], 10));
    assert_eq!(index.doomed, [id(3)].into());
    assert_eq!(index.quota.reserve(small, u64::MAX), Ok(()));
    assert_eq!(index.quota.reserve(large, u64::MAX), Err(NoSpace::Inputs), "uploads count");
    index.quota.release(small);
    assert_eq!(index.quota.reserve(large, u64::MAX), Ok(()));
    let huge = index.quota.reserve(input(&ann, MAX_INPUT_BYTES + 1), u64::MAX);
    assert!(matches!(huge, Err(NoSpace::File { .. })));
}

#[test]
fn a_full_disk_costs_the_inputs_of_finished_jobs_but_only_if_that_helps() {
    let mut index = full();
    let bobs = input("bob", GIB);
    assert_eq!(index.quota.reserve(bobs, 0), Err(NoSpace::Disk(GIB)));
    index.evict(bobs, 0, &live(&[], 10));
    assert!(index.doomed.is_empty(), "Ann may be about to submit them");
    index.quota.reserve(input("bob", MAX_INPUT_BYTES), u64::MAX).unwrap();
    index.evict(bobs, 0, &live(&[1, 2, 3], 100));
    assert!(index.doomed.is_empty() && index.contains(&id(4)));
    index.evict(bobs, 0, &live(&[1], 100));
    assert_eq!(index.doomed, [id(3), id(4)].into());
}

#[test]
fn results_have_a_bound_of_their_own_and_are_never_evicted() {
    let mut index = full();
    let ann = ObjectId::key_of("ann");
    let result = |bytes| Demand { purpose: Purpose::Result, ..input(&ann, bytes) };
    assert_eq!(
        index.quota.reserve(result(GIB), u64::MAX),
        Err(NoSpace::ResultBytes { mib: 2_048 })
    );
    index.evict(result(GIB), u64::MAX, &live(&[], 100));
    assert!(index.doomed.is_empty());
    assert_eq!(index.quota.reserve(result(GIB - 4_096), u64::MAX), Ok(()));
}

#[test]
fn a_file_goes_when_nobody_names_it_or_is_about_to() {
    let mut index = full();
    index.insert(file(6, 1), Class::Result, Medium::Directory);
    index.tickets.insert(vec![1], (String::new(), [id(6)].into()));
    let named = |seconds| Named { results: [id(2)].into(), ..live(&[1], seconds) };
    index.sweep(&named(100), at(100));
    assert_eq!(index.doomed, [id(5)].into());
    assert!(!index.inputs_after(0).any(|it| *it == id(2)), "standbys copy no results");
    assert!(index.touch(&id(3), date(3_000)));
    index.sweep(&named(4_000), at(4_000));
    assert_eq!(index.doomed, [id(4), id(5)].into());
    index.insert(file(5, 1), Class::Result, Medium::Directory);
    assert_eq!(index.doomed, [id(4)].into(), "it was stored again");
}

#[test]
fn a_jump_of_the_wall_clock_neither_hastens_nor_delays_a_deletion() {
    let mut index = Index::new(GIB);
    index.reconcile(listing(&index, &[1, 2]), &live(&[], 0));
    index.touch(&id(2), date(80 * DAY_S));
    for seconds in [0, 20] {
        index.sweep(&live(&[], seconds), at(seconds));
        index.evict(input("bob", 1), 4_095, &live(&[], seconds));
    }
    assert!(index.doomed.is_empty());
    index.sweep(&live(&[], 4_000), at(4_000));
    assert_eq!(index.doomed, [id(1), id(2)].into());
}

#[test]
fn a_listing_finds_what_has_vanished_but_not_what_came_after_it() {
    let mut index = full();
    let named = Named { results: [id(5), id(6)].into(), ..live(&[1, 2], 0) };
    let listing = listing(&index, &[1]);
    index.insert(file(6, 1), Class::Result, Medium::Directory);
    index.reconcile(listing, &named);
    index.find_missing(&named);
    assert_eq!(*index.missing(), [id(5)].into());
    assert_eq!(index.lost_count(), 2);
    index.is_report_due = false;
    index.insert(file(5, 1), Class::Result, Medium::Directory);
    assert!(index.is_report_due && index.missing().is_empty());
}
