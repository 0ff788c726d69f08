//! Jobs and steps run with the layouts that Debian's Slurm has given them. The Slurm crate compares all recorded
//! combinations with its pure functions; this runs some of them.

use super::{OWN, Site, source};
use headroom_harness::daemon::wrapped;
use headroom_tests::LONG;
use std::{fs, process::Command};

const JOBS: usize = 12;

#[test]
fn jobs_and_steps_have_the_recorded_layouts_or_are_refused() {
    // Both nodes are this machine, so they must not offer the same ports.
    let other_ports = format!("{OWN}reserved = 'ports(other):[31000-31499]'\n");
    let with_names = |agent: Command| {
        let mut own = Command::new("unshare");
        let line = "hosts=$(mktemp); echo 127.0.0.1 localhost node1 node2 > $hosts
            mount --bind $hosts /etc/hosts && rm $hosts && exec \"$0\" \"$@\"";
        own.args(["--mount", "sh", "-c", line]);
        wrapped(own, &agent)
    };
    let Some(site) = Site::start_with(&[OWN, &other_ports], with_names) else { return };
    let record = fs::read_to_string(source("layouts.txt")).expect("the record");
    let jobs = record.split("sbatch").filter(|job| job.contains('B') && !job.contains("gpu"));
    // These get a warning, or run though Slurm refuses them.
    let is_comparable = |line: &&str| {
        !["--ntasks-per-node", "Pack"].iter().any(|it| line.contains(it))
            && !line.ends_with("refused")
    };
    let sample: Vec<_> = jobs
        .take(JOBS)
        .flat_map(|job| {
            let (first, steps) = job.split_once('\n').expect("a job with steps");
            [format!("sbatch{first}")]
                .into_iter()
                .chain(steps.lines().filter(is_comparable).map(str::to_owned))
        })
        .collect();
    fs::write(site.dir().join("sample"), sample.join("\n") + "\n").expect("a file");
    let line = format!("STEP_TIMEOUT_S=60 bash {:?} run < sample", source("layouts.sh"));
    let done = site.spawn(&line).done_within(LONG);
    assert_eq!(done.out.lines().count(), sample.len(), "{done:?}");
    let different: Vec<_> =
        done.out.lines().zip(&sample).filter(|(ours, slurms)| ours != slurms).collect();
    let is_refused_step = |ours: &str| ours.starts_with("  srun") && ours.ends_with("refused");
    assert!(different.iter().all(|(ours, _)| is_refused_step(ours)), "{different:#?}");
    assert!(different.len() * 10 < sample.len(), "{different:#?}");
}
