//! Damage to the registry's file is refused or reported, never passed over in silence.

use headroom_allocator_core::record::Record;
use headroom_allocator_service::state::registry::{Embedded, Store, begin};
use std::fs;

fn role(name: &str, weight_milli: u64) -> Record {
    Record::Role { name: name.to_owned(), weight_milli, opportunistic: false, gpu_shares: false }
}

#[test]
fn a_flipped_bit_never_loses_a_commit_in_silence() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = Embedded::open(dir.path()).unwrap();
    begin(&mut store, None).unwrap();
    for weight in 1..20 {
        store.commit(&[role("a", weight), role(&format!("r{weight}"), weight)]).unwrap();
    }
    let records = store.load().unwrap().records;
    let (file, lock) = (dir.path().join("registry.redb"), dir.path().join("lock"));
    // As a killed allocator leaves them.
    let (whole, noted) = (fs::read(&file).unwrap(), fs::read(&lock).unwrap());
    drop(store);

    let written: Vec<_> = (0..whole.len()).filter(|at| whole[*at] != 0).collect();
    let (mut refused, mut set_back) = (0, 0);
    for at in written.iter().step_by(written.len() / 200 + 1) {
        let mut damaged = whole.clone();
        damaged[*at] ^= 1 << (at % 8);
        fs::write(&file, damaged).unwrap();
        fs::write(&lock, &noted).unwrap();
        match Embedded::open(dir.path()).and_then(|mut store| store.load()) {
            Err(_) => refused += 1,
            Ok(found) if found.records == records => {}
            Ok(found) => {
                assert!(!found.is_complete, "byte {at}: a commit is lost, and nobody is warned");
                set_back += 1;
            }
        }
    }
    assert!(refused > 0 && set_back > 0, "{refused} refused, {set_back} set back: no real test");
}
