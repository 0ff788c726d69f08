//! What is known to be incomplete has not succeeded, and no later stage of a pipeline gets it.

use headroom_tests::{ReferenceCluster, Shell};

/// The first stage of a pipeline.
pub(super) struct Planted {
    pub(super) name: &'static str,
    /// What follows `headroom`, with the job's name and what it waits for in `$NAME`.
    command: &'static str,
    /// `None`: any but 0.
    exit_code: Option<i32>,
    /// As in JSON.
    cause: &'static str,
    pub(super) words: &'static str,
}

pub(super) const PLANTED: [Planted; 10] = [
    Planted {
        name: "silent",
        command: "run -n $NAME --array 1-3 -o n sh -c '[ $HEADROOM_INDEX = 2 ] || echo 10 > n'",
        exit_code: Some(125),
        cause: "missing_output",
        words: "it wrote no n",
    },
    Planted {
        name: "batched",
        command: "run -n $NAME --each-row rows.csv -o 'part-{id}' sh -c '[ $HEADROOM_ROW_ID = 57 ] || echo 1 > part-$HEADROOM_ROW_ID'",
        exit_code: Some(125),
        cause: "missing_output",
        words: "it wrote no part-57",
    },
    Planted {
        name: "glob",
        command: "run -n $NAME --queue --upload rows.csv -o '*.csv' sh -c 'cp rows.csv rows.txt'",
        exit_code: Some(125),
        cause: "missing_output",
        words: "it wrote no *.csv",
    },
    Planted {
        name: "link",
        command: "run -n $NAME --queue -o best ln -s model-9 best",
        exit_code: Some(125),
        cause: "missing_output",
        words: "it wrote no best",
    },
    Planted {
        name: "ranks",
        command: "gang --name $NAME -n 2 --queue -o model true",
        exit_code: Some(125),
        cause: "missing_output",
        words: "no rank wrote model",
    },
    Planted {
        name: "early",
        command: "run -n $NAME --queue --max-time 60s --signal USR1@56s -o rows sh -c 'trap \"exit 0\" USR1; seq 3 > rows; sleep 600 & wait'",
        exit_code: Some(124),
        cause: "stopped_early",
        words: "may have stopped early",
    },
    Planted {
        name: "deaf",
        command: "run -n $NAME --queue --max-time 4s --signal USR1@1s -o rows sh -c 'trap \"\" USR1; seq 3 > rows; sleep 600'",
        exit_code: Some(124),
        cause: "time_limit",
        words: "exceeded its time limit",
    },
    Planted {
        name: "pipe",
        command: "run -n $NAME --queue -m 32MiB --limit-memory 32MiB -o n sh -c '{ seq 400; head -c 200M /dev/zero | tail -n 1; } | wc -l > n'",
        exit_code: Some(137),
        cause: "memory_limit",
        words: "ran out of memory",
    },
    Planted {
        name: "large",
        command: "run -n $NAME --queue --disk 8MiB -o rows sh -c 'trap \"exit 0\" TERM; head -c 30M /dev/zero > rows; sleep 600 & wait'",
        exit_code: None,
        cause: "disk_limit",
        words: "exceeded its disk request",
    },
    Planted {
        name: "unasked",
        command: "run -n $NAME --queue --checkpoint state -o rows sh -c 'seq 3 > rows; exit 85'",
        exit_code: Some(85),
        cause: "checkpoint",
        words: "the directory is empty",
    },
];

/// Submits all pipelines. The later stages of NAME are NAME-second and NAME-third.
pub(super) fn submit_pipelines(user: Shell<'_>) {
    user.out("{ echo id; seq 80; } > rows.csv; headroom run --queue -n gate sleep 600");
    for Planted { name, command, .. } in &PLANTED {
        user.out(&format!(
            "NAME='{name} --after-any gate'; headroom {command}
            headroom run -n {name}-second --input-from {name} -o sum sh -c 'ls -R > sum'
            headroom run -n {name}-third --input-from {name}-second true"
        ));
    }
    user.out("headroom kill gate");
}

#[test]
fn no_pipeline_succeeds_with_an_incomplete_stage_and_each_names_the_cause() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    submit_pipelines(ann);
    for Planted { name, exit_code, cause, words, .. } in PLANTED {
        let first = ann.run(&format!("headroom wait {name}"));
        assert!(first.code != 0 && first.err.contains(words), "{name}: {first:?}");
        assert!(exit_code.is_none_or(|code| first.code == code), "{name}: {first:?}");
        for stage in ["second", "third"] {
            let later = ann.run(&format!("headroom wait {name}-{stage}"));
            assert!(later.code == 125 && later.err.contains(words), "{name}-{stage}: {later:?}");
            let record = ann.run(&format!("headroom inspect --json {name}-{stage}")).out;
            assert!(
                record.contains(r#""started_ms": null"#) || record.contains(r#""started_ms":null"#),
                "{record}"
            );
        }
        for line in [format!("why {name}"), format!("why {name}-third"), format!("events {name}")] {
            ann.until(&format!("headroom {line} 2>&1 | cat > answer || true; grep -F -- '{words}' answer || {{ cat answer; false; }}"));
        }
        ann.out(&format!("headroom inspect --json {name} | grep -E '\"cause\": ?\"{cause}\"'"));
        assert_ne!(ann.run(&format!("headroom job fetch {name}")).code, 0, "{name}");
    }
    assert_eq!(ann.out("cat early/rows.partial; ls early | grep -c rows"), "1\n2\n3\n1");

    // A stage that is submitted after the failure does not get the tasks that have succeeded either.
    ann.fails("headroom run --wait -n late --input-from silent true", "silent has not succeeded");
    // The repair lets the whole pipeline go on.
    ann.out("echo 1 > model-9; headroom job retry link --failed --upload model-9; headroom wait link-third");
}

#[test]
fn an_optional_output_may_be_missing_and_one_rank_may_write_for_its_gang() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "headroom run -n filter --array 1-3 --optional-output n sh -c '[ $HEADROOM_INDEX = 2 ] || echo 10 > n'",
    );
    let sum = ann.run("headroom run --wait -n sum --input-from filter -o total sh -c 'cat filter/*/n | wc -l > total'");
    assert_eq!((sum.code, sum.err.contains("incomplete")), (0, false), "{sum:?}");
    assert_eq!(
        ann.out(
            "headroom job fetch filter >&2; headroom job fetch sum >&2; cat sum/total filter/*/n"
        ),
        "2\n10\n10"
    );
    ann.out("headroom run --optional-output none -o some touch some; ls some");
    ann.out("headroom gang -n 3 --name one --queue --wait -o model sh -c '[ $RANK != 1 ] || touch model'");

    let missing = ann.run("headroom run -o none true");
    assert!(missing.code == 125 && missing.err.contains("--optional-output"), "{missing:?}");
    let unasked = ann.run("headroom run sh -c 'exit 85'");
    assert!(unasked.code == 85 && unasked.err.contains("only with --checkpoint"), "{unasked:?}");
    let alarm = ann.run("headroom run sh -c 'kill -ALRM $$'");
    assert!(alarm.err.contains("SIGALRM") && !alarm.err.contains("Slurm"), "{alarm:?}");
}

#[test]
fn a_run_that_is_stopped_is_no_success_and_a_fetch_keeps_edits() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    let script = "trap \"exit 0\" TERM INT; echo half > rows; echo ready; sleep 600 & wait";
    let stopped = ann.run(&format!(
        "headroom run -o rows sh -c '{script}' > log & until test -s log; do sleep 0.1; done; kill $!; wait $!"
    ));
    assert_eq!((stopped.code, ann.out("echo rows*").as_str()), (143, "rows.partial"));

    ann.out(
        "headroom run -n pair --array 1-2 -o v --wait sh -c 'echo 1 > v'; headroom job fetch pair",
    );
    ann.out("echo edited > pair/1/v; headroom job fetch pair");
    assert_eq!(ann.out("cat pair/1/v pair/1/.headroom-earlier-*/v"), "1\nedited");
}

#[test]
fn a_job_cannot_be_made_to_wait_for_itself() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "headroom run --queue -n first sleep 600
        headroom run --after first -n second true; headroom run --after second -n third true",
    );
    for earlier in ["second", "third"] {
        ann.fails(&format!("headroom job retry second --after {earlier}"), "wait for itself");
    }
}
