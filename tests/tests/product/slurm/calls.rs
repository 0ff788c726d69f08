//! The calls that clients make, against what Debian's Slurm answers.

use super::{OWN, Site, source};
use headroom_tests::{LONG, Started};
use std::{fs, process::Command};

#[test]
fn answers_are_those_of_slurm_apart_from_the_listed_differences() {
    let Some(site) = Site::start(&[OWN]) else { return };
    let done = site.spawn(&format!("bash {:?}", source("calls.sh"))).done_within(LONG * 2);
    let ours = site.cluster.workspace.write("calls.txt", &done.out);
    let mut diff = Command::new("diff");
    diff.arg(source("calls.txt")).arg(ours);
    let found = Started::new(diff, site.cluster.workspace.path()).done().out;
    let listed = fs::read_to_string(source("differences.diff")).expect("the list");
    let listed: String =
        listed.split_inclusive('\n').filter(|line| !line.starts_with('#')).collect();
    assert!(found == listed, "{found}\n{}", done.err);
}

#[test]
fn an_allocator_that_is_away_is_a_temporary_error() {
    let Some(mut site) = Site::start(&[OWN]) else { return };
    site.cluster.kill_allocator();
    let away = "Unable to contact slurm controller (connect failure)\n";
    for (line, beginning) in [
        ("squeue -h -j 1", "slurm_load_jobs error: "),
        ("sbatch --wrap true", "sbatch: error: Batch job submission failed: "),
        ("scancel 1", "scancel: error: "),
    ] {
        let done = site.run(&format!("HEADROOM_SLURM_TIMEOUT_S=0 {line}"));
        assert!(
            done.code == 1
                && done.out.is_empty()
                && done.err.starts_with(&format!("{beginning}{away}")),
            "{done:?}"
        );
    }
    let waiting = site.spawn("sbatch --wait --wrap 'echo ran >> count; exit 3'");
    site.cluster.start_allocator(&headroom_tests::Settings::quick());
    let done = waiting.done();
    assert_eq!(done.code, 3, "{done:?}");
    assert_eq!(site.out("cat count; ls -A | grep -c probe || true"), "ran\n0");
}
