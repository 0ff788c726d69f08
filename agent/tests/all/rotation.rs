//! Output that grows too long, and what tasks do to its files meanwhile.

use crate::support;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

use crate::support::{Bench, can_run, exited, output, shell, wait, wait_exit};
use headroom_agent::link::logs;
use headroom_agent_runtime::{
    containers::{ContainerSpec, Layout},
    outputs::Cuts,
};
use headroom_proto::v1::ReadFile;

/// Reads an output to its end as `headroom logs` does: a piece shorter than asked for is the last for now.
fn read_all(layout: &Layout, task: &str) -> (String, bool) {
    const PIECE: u32 = 7_001;
    let (mut offset, mut text) = (0, Vec::new());
    loop {
        let request = ReadFile {
            framework_id: "f-1".into(),
            task_id: task.into(),
            file: "stdout".into(),
            offset,
            max_bytes: PIECE,
            ..Default::default()
        };
        let chunk = logs::read(layout, &request);
        assert_eq!(chunk.error, "");
        offset = chunk.next_offset;
        text.extend(&chunk.data);
        if chunk.data.len() < PIECE as usize {
            let request = ReadFile { offset, ..request };
            let ended = logs::read(layout, &request).ended;
            return (String::from_utf8(text).expect("utf-8"), ended);
        }
    }
}

fn size(sandbox: &Path, name: &str) -> u64 {
    fs::symlink_metadata(sandbox.join(name)).map_or(0, |data| data.len())
}

/// The sandbox's files together; one with two names counts once.
fn all_sizes(sandbox: &Path) -> u64 {
    let entries = fs::read_dir(sandbox).expect("a sandbox").flatten();
    let files = entries.filter_map(|entry| entry.metadata().ok());
    let files: BTreeMap<u64, u64> = files.map(|data| (data.ino(), data.len())).collect();
    files.values().sum()
}

#[test]
fn nothing_is_lost_and_offsets_go_on() {
    if !can_run() {
        return;
    }
    let bench = Bench::rotating(40_000, 1_000);
    let layout = Layout::new(bench.state.path());
    let lines = 60_000;
    let spec = shell(&format!("i=0; while [ $i -lt {lines} ]; do i=$((i+1)); echo line $i; done"));
    let (container, exit) = bench.run(&spec);
    assert_eq!(exit.outcome, exited(0));
    let all: String = (1..=lines).map(|line| format!("line {line}\n")).collect();
    let (text, ended) = read_all(&layout, &spec.task);
    assert!(text == all && ended, "{} of {} bytes were read", text.len(), all.len());
    assert!(size(container.sandbox(), "stdout") <= 40_000);
    assert_eq!(size(container.sandbox(), "stdout.1"), 40_000);
    let cuts = Cuts::load(&layout, &spec.id);
    assert_eq!(cuts.stdout + size(container.sandbox(), "stdout"), all.len() as u64);
    assert!(!cuts.is_rotating && cuts.stderr == 0);
}

#[test]
fn old_output_goes_and_readers_get_all_that_is_left() {
    if !can_run() {
        return;
    }
    let bench = Bench::rotating(50_000, 3);
    let layout = Layout::new(bench.state.path());
    let spec = ContainerSpec {
        user: Some("nobody".into()),
        ..shell("for i in 1 2 3 4 5 6; do head -c 100000 /dev/zero | tr '\\0' $i; done; echo end")
    };
    let (container, exit) = bench.run(&spec);
    assert_eq!(exit.outcome, exited(0));
    let sizes = ["stdout", "stdout.1", "stdout.2", "stdout.3"];
    let sizes = sizes.map(|name| size(container.sandbox(), name));
    assert_eq!(sizes, [4, 50_000, 50_000, 0]);
    let (text, ended) = read_all(&layout, &spec.task);
    assert!(ended && text.len() == 100_004 && text.ends_with("66end\n"), "{} bytes", text.len());
    let owner = fs::metadata(container.sandbox()).expect("there").uid();
    for name in ["stdout", "stdout.1", "stderr"] {
        assert_eq!(fs::metadata(container.sandbox().join(name)).expect("there").uid(), owner);
    }
}

/// The bound holds while the task writes as fast as it can, and though it links its output elsewhere.
#[test]
fn output_never_takes_much_more_than_its_bound() {
    if !can_run() {
        return;
    }
    const MIB: u64 = 1 << 20;
    let bench = Bench::rotating(MIB, 3);
    let line = "ln stdout kept; head -c 300M /dev/zero & while kill -0 $! 2>/dev/null; do \
                sleep 0.01; ln -f stdout kept; done";
    let container = bench.containers.launch(&shell(line)).expect("launch");
    let mut most = 0;
    while container.exit().expect("exit").is_none() {
        most = most.max(all_sizes(container.sandbox()));
    }
    assert_eq!(wait_exit(&container).outcome, exited(0));
    // Three files and the one that is linked, which was the newest once.
    assert!(most <= 2 * 3 * MIB, "{most} bytes at most");
    assert!(Cuts::load(&Layout::new(bench.state.path()), &container.spec().id).stdout > 290 * MIB);
}

/// A task puts a pipe, a link and another's file where its outputs are; checks go on writing, and nothing hangs.
#[test]
fn what_a_task_puts_in_its_outputs_place_is_left_alone() {
    if !can_run() {
        return;
    }
    let bench = Bench::rotating(1_000, 3);
    let others = bench.state.path().join("others");
    fs::write(&others, "another's").expect("a file");
    let line = format!(
        "rm stdout stderr; mkfifo stdout; ln {0} stderr; ln -s {0} stdout.1; mkdir stdout.2; echo done > placed; \
         while [ ! -e go ]; do sleep 0.01; done; head -c 5000 /dev/zero; head -c 5000 /dev/zero >&2; exit 3",
        others.display()
    );
    let monitoring = support::checked_by("echo looked >&2; touch looked");
    let spec = ContainerSpec { monitoring, ..shell(&line) };
    let container = bench.containers.launch(&spec).expect("launch");
    assert!(wait(|| output(&container, "placed") == "done\n"));
    fs::remove_file(container.sandbox().join("looked")).unwrap_or_default();
    assert!(wait(|| container.sandbox().join("looked").exists()), "its checks hang");
    let (text, _) = read_all(bench.containers.layout(), &spec.task);
    assert_eq!(text, "", "a pipe was read");
    fs::write(container.sandbox().join("go"), "").expect("go");
    assert_eq!(wait_exit(&container).outcome, exited(3));
    let kept = fs::metadata(&others).expect("there");
    assert_eq!((kept.len(), kept.uid()), (9, 0), "another's file was written or given away");

    // Nor does it hang when it is asked to end.
    let line = "rm stdout; mkfifo stdout; echo done > placed; exec sleep 1000";
    let monitoring = support::checked_by("true");
    let container =
        bench.containers.launch(&ContainerSpec { monitoring, ..shell(line) }).expect("launch");
    assert!(wait(|| output(&container, "placed") == "done\n"));
    assert!(fs::metadata(container.sandbox().join("stdout")).expect("there").file_type().is_fifo());
    container.kill(None).expect("kill");
    assert!(wait_exit(&container).kill_requested);
}
