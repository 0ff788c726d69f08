//! Compares the estimate of reread files with what a thread has read.

use std::{fs::File, io, thread::sleep, time::Duration};

use super::skip;
use crate::probe::{Probe, ProbeConfig};
use headroom_linux::clock::now;

#[test]
fn a_file_is_hot_once_another_process_has_read_it_again() {
    if skip() {
        return;
    }
    let probe =
        Probe::load(&ProbeConfig { sched: false, page_reads: true, ..ProbeConfig::default() });
    if probe.absences().iter().any(|it| it.reason == "that needs Linux 6.12") {
        return headroom_test_support::skip!("needs Linux 6.12");
    }
    let bytes = crate::files::memory_info().unwrap().total_bytes / 32;
    let file = tempfile::NamedTempFile::new_in("/var/tmp").unwrap();
    file.as_file().set_len(bytes).unwrap();
    // The agent's own reads do not count.
    let read = || -> io::Result<u64> {
        assert!(
            std::process::Command::new("cat")
                .arg(file.path())
                .stdout(File::create("/dev/null")?)
                .status()?
                .success()
        );
        Ok(probe.reread_bytes(now()).unwrap())
    };
    let once = read().unwrap();
    sleep(Duration::from_secs(2));
    let twice = read().unwrap();
    // Other tests read their files too.
    assert!((bytes * 8 / 10..2 * bytes).contains(&(twice - once)), "{once} and {twice} of {bytes}");
}
