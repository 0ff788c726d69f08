//! The kernel's answer about the other end of a connection. Whoever made that connection chooses the
//! addresses in it.
#![no_main]

#[allow(dead_code)]
#[path = "../../../crates/server/src/callers/sock_diag.rs"]
mod sock_diag;

use libfuzzer_sys::fuzz_target;

/// Where an answer says what it is (`struct nlmsghdr`), and how (`SOCK_DIAG_BY_FAMILY`).
const KIND: std::ops::Range<usize> = 4..6;
const BY_FAMILY: u16 = 20;

fuzz_target!(|bytes: &[u8]| {
    let _ = sock_diag::read(bytes);
    let mut answer = bytes.to_vec();
    if let Some(kind) = answer.get_mut(KIND) {
        kind.copy_from_slice(&BY_FAMILY.to_ne_bytes());
        let _ = sock_diag::read(&answer);
    }
});
