//! Whether enough of this process' descriptors are left for another task.

use headroom_server::descriptors::bound;
use std::{fs::File, os::fd::AsRawFd as _};

/// For connections, documents and threads, beside those of tasks.
const RESERVE: usize = 64;

/// Fails with instructions for the operator if one more task could leave too few for everything else.
pub(crate) fn free_for_launch() -> Result<(), String> {
    let bound = bound();
    // The kernel gives the lowest free number: all below it are in use.
    check(File::open("/dev/null").map_or(bound, |file| file.as_raw_fd() as usize), bound)
}

fn check(used: usize, bound: usize) -> Result<(), String> {
    let left = bound.saturating_sub(used);
    if left >= RESERVE {
        return Ok(());
    }
    Err(format!(
        "the agent has {left} of {bound} descriptors left, too few to launch; \
         raise its limit (LimitNOFILE= under systemd)"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn launches_are_refused_while_descriptors_are_short() {
        assert_eq!(free_for_launch(), Ok(()));
        assert_eq!(check(1_024 - RESERVE, 1_024), Ok(()));
        let reason = check(1_000, 1_024).expect_err("too few");
        assert!(reason.contains("24 of 1024") && reason.contains("LimitNOFILE"), "{reason}");
        assert!(check(1_024, 1_024).is_err());
    }
}
