//! A job gets the whole results of another one, or does not succeed without saying so.

use super::with_one_node;
use headroom_test_support::needs;
use headroom_tests::Shell;

const SMALL: &str = "-c 0.1 -m 16MiB";

/// Submits an array of three tasks, each of which runs `script` with its index in `$i`.
fn source(name: &str, script: &str) -> String {
    format!(
        "headroom run {SMALL} -n {name} --array 1-3 -o r sh -c 'i=$HEADROOM_INDEX; {script}' >&2"
    )
}

fn absent_and_deleted_results_are_named(ann: Shell<'_>) {
    ann.out(&source("gaps", "[ $i = 2 ] || echo $i > r").replace("-o r", "--optional-output r"));
    ann.out(&format!("headroom run {SMALL} -n later --input-from gaps --wait true"));
    ann.out("headroom job fetch gaps-1 one --delete; headroom inspect gaps | grep 'r of gaps-1 was deleted'");
    ann.fails("headroom run --input-from gaps true", "r of gaps-1 was deleted");
    ann.fails("headroom job fetch gaps-1 again", "was deleted");
    ann.out("headroom job delete gaps");
    ann.fails("headroom job retry later", "which was deleted");

    ann.out(&source("linked", "mkdir r; ln -s /no/such/file r/link"));
    ann.fails("headroom run --wait --input-from linked true", "not included: r/link");
}

fn a_retry_takes_the_repaired_source(ann: Shell<'_>) {
    ann.out(&format!("headroom run {SMALL} --queue -n gate sleep 600"));
    let broken = ann.run(&format!("headroom run {SMALL} --json -n prep --after-any gate --array 1-2 -o r sh -c 'echo 0 > r; [ $HEADROOM_INDEX = 1 ]'")).json();
    ann.out(&format!("headroom run {SMALL} -n sum --input-from prep sh -c 'cat prep/*/r | xargs'; headroom kill gate"));
    ann.fails("headroom wait prep", "prep-2");
    ann.out(&source("prep", "echo $i > r"));
    assert_eq!(
        ann.out(
            "headroom job retry sum --after prep >&2; headroom wait sum >&2; headroom logs sum"
        ),
        "1 2 3"
    );
    let number = &broken["number"];
    ann.fails(
        &format!("headroom run --input-from prep --input-from {number} --after-any {number} true"),
        "share a directory",
    );
}

fn all_tasks_get_the_same_input(ann: Shell<'_>) {
    ann.out(&source("data", "echo v$HEADROOM_ATTEMPT > r"));
    let read = "cat data/1/r; [ $HEADROOM_INDEX$HEADROOM_ATTEMPT != 21 ]";
    ann.fails(
        &format!(
            "headroom run {SMALL} -n read --array 1-2 --input-from data --wait sh -c '{read}'"
        ),
        "read-2",
    );
    let resumes = "cat data/1/r >> state/seen; case $HEADROOM_ATTEMPT in 1) exit 85;; 2) exit 1;; esac; xargs < state/seen";
    ann.out(&format!("! headroom run {SMALL} -n resumes --input-from data --checkpoint state --wait sh -c '{resumes}'"));
    ann.out("headroom job retry data; headroom wait data; headroom job retry resumes");
    assert_eq!(ann.out("headroom wait resumes >&2; headroom logs resumes"), "v1 v1");
    ann.out("headroom job retry read --failed 2>&1 | grep 'keeps the results'");
    let seen = "headroom wait read >&2; headroom logs read-1; headroom logs read-2";
    assert_eq!(ann.out(seen), "v1\nv1");
    assert_eq!(ann.out(&format!("headroom job retry read >&2; {seen}")), "v2\nv2");
}

fn damage_on_a_node_reaches_no_task(ann: Shell<'_>, node: Shell<'_>) {
    ann.out(&source("cached", "echo intact > r"));
    ann.out("mkdir folder; echo intact | tee single folder/inner");
    let read = format!(
        "headroom run {SMALL} -n reader --upload single --upload folder --input-from cached --wait \
         cat single folder/inner cached/1/r >&2; headroom logs reader | xargs"
    );
    assert_eq!(ann.out(&read), "intact intact intact");
    node.out(
        "files=$(grep -rlas intact state/meta/inputs state/meta/spare || true); [ -n \"$files\" ]
        for file in $files; do sed s/intact/broken/ $file > damaged; cat damaged > $file; done",
    );
    assert_eq!(ann.out(&read), "intact intact intact");
}

#[test]
fn a_consumer_gets_whole_results_or_hears_why_not() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    absent_and_deleted_results_are_named(ann);
    a_retry_takes_the_repaired_source(ann);
    all_tasks_get_the_same_input(ann);
    damage_on_a_node_reaches_no_task(ann, cluster.nodes[0].shell("root"));
}

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_mix_no_inputs_after_a_restore() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(&format!(
        "headroom run {SMALL} --queue -n gate sleep 600
        headroom run {SMALL} --queue -n once --no-requeue sh -c 'echo started; sleep 600'
        headroom run {SMALL} -n made --after-any gate -o v sh -c 'date +%s%N > v'
        headroom run {SMALL} -n used --array 1-2%1 --input-from made sh -c 'cat made/v; sleep 20'"
    ));
    ann.until("headroom logs once | grep started");
    cluster.operator().out("headroom registry save backup.jsonl");
    ann.out("headroom kill once; headroom kill gate");
    ann.until("headroom logs used-1 | grep .");
    cluster.kill_allocator();
    cluster.operator().out("headroom registry restore backup.jsonl state --replace");
    cluster.start_allocator();
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom kill gate; headroom job resume made; headroom job resume used; headroom wait used");
    let made = ann.out("headroom job fetch made >&2; cat made/v");
    assert_eq!(ann.out("headroom logs used-1; headroom logs used-2"), format!("{made}\n{made}"));
    ann.fails("headroom job resume once || true; headroom wait once", "may start only once");
}

fn each_run_of_a_cron_job_can_be_fetched(ann: Shell<'_>) {
    ann.out(&format!(
        "headroom run {SMALL} -n daily --cron '0 0 29 2 *' -o r sh -c 'echo $HEADROOM_ATTEMPT > r; [ $HEADROOM_ATTEMPT != 3 ]'"
    ));
    for run in 1..=3 {
        ann.out("headroom job restart daily");
        ann.until(&format!(
            "[ $(headroom inspect daily --json | grep -o 'state.:.stored' | wc -l) = {run} ]"
        ));
    }
    assert_eq!(ann.out("headroom job fetch daily >&2; cat daily/r"), "2");
    let record = ann.run("headroom inspect daily --json").json();
    let first = &record["tasks"][0]["results"][2]["start_id"];
    assert_eq!(
        ann.out(&format!("headroom job fetch daily --attempt {first} >&2; cat daily/r")),
        "1"
    );
}

fn a_checkpoint_is_saved_at_every_stop(ann: Shell<'_>) {
    ann.out(&format!(
        "headroom run {SMALL} --queue -n long --checkpoint state -o rows sh -c 'ln -sf /etc/hosts state; echo $HEADROOM_ATTEMPT | tee -a rows state/n
        [ $HEADROOM_ATTEMPT = 3 ] || sleep 600'"
    ));
    ann.until("headroom logs long | grep -x 1");
    ann.out("headroom job retry long --max-time 1h");
    ann.until("headroom logs long | grep -x 2");
    ann.out("headroom kill long");
    ann.until("headroom job fetch long --checkpoint; grep 2 long/state/n");
    let rows = "headroom job retry long >&2; headroom wait long >&2; headroom job fetch long >&2; xargs < long/rows";
    assert_eq!(ann.out(rows), "1 2 3");
    ann.out("headroom wait long 2>&1 | grep 'a checkpoint was incomplete: .*state/hosts'");
}

fn a_success_after_the_signal_keeps_its_checkpoint(ann: Shell<'_>) {
    ann.out(&format!(
        "headroom run {SMALL} --queue -n early --checkpoint state --max-time 605s --signal USR1@600s sh -c '
        trap \"echo half > state/n; exit 0\" USR1; cat state/n && exit; sleep 600 & wait'
        headroom wait early 2>&1 | grep 'may have stopped early'"
    ));
    ann.out("headroom job retry early --max-time 1h; headroom wait early > said 2>&1; ! grep 'stopped early' said");
    assert_eq!(ann.out("headroom logs early"), "half");
}

fn a_retry_repairs_a_file_in_a_saved_output_once(ann: Shell<'_>) {
    ann.out(&format!(
        "echo bad > config; ! headroom run {SMALL} --queue --wait -n repaired --upload config:run/config --checkpoint state \
        -o run sh -c 'echo $HEADROOM_ATTEMPT | tee -a state/n run/config run/log
        case $HEADROOM_ATTEMPT in 1|3) exit 85;; 2) exit 1;; esac'"
    ));
    ann.out("echo good > config; headroom job retry repaired --upload config:run/config; headroom wait repaired");
    assert_eq!(
        ann.out("headroom job fetch repaired >&2; cat repaired/run/* | xargs"),
        "good 3 4 1 3 4"
    );
}

fn a_retry_does_not_upload_over_the_results_of_another_job(ann: Shell<'_>) {
    ann.out(&format!(
        "headroom run {SMALL} --queue -n source -o r sh -c 'echo result > r'
        ! headroom run {SMALL} --wait -n reader --input-from source --checkpoint state sh -c '
        cat source/r | tee state/n; case $HEADROOM_ATTEMPT in 1) exit 85;; 2) exit 1;; esac'"
    ));
    ann.out("echo upload > other; headroom job retry reader --upload other:source/r; headroom wait reader");
    assert_eq!(ann.out("headroom logs reader"), "result");
}

#[test]
fn results_and_checkpoints_survive_later_attempts() {
    needs!(Git);
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    each_run_of_a_cron_job_can_be_fetched(ann);
    a_checkpoint_is_saved_at_every_stop(ann);
    a_success_after_the_signal_keeps_its_checkpoint(ann);
    a_retry_repairs_a_file_in_a_saved_output_once(ann);
    a_retry_does_not_upload_over_the_results_of_another_job(ann);
    let edited = "mkdir -p app/notes; cd app; echo old > notes/own; touch -d yesterday notes/own; touch ../go
        headroom run -n edit --dir . -o notes sh -c 'echo ready; until [ -e go ]; do sleep 0.1; done; echo made > notes/new' >&2 &
        until headroom logs edit | grep ready >&2; do sleep 0.1; done
        echo edited > notes/own; headroom cp ../go edit:; wait $!; cat notes/own notes/new";
    assert_eq!(ann.out(edited), "edited\nmade");
    let limited = format!(
        "headroom run {SMALL} -n f --array 1-4%1 --max-failures 1 --wait sh -c '[ $HEADROOM_INDEX -gt 2 ]'"
    );
    ann.fails(&limited, "f-1");
    ann.out("headroom job retry f --array 3-4; headroom wait f-4");
}

/// The results are too large for the store, so their node has the only copy.
fn fetch_deletes_nothing_that_is_still_needed(ann: Shell<'_>) {
    ann.out(&format!(
        "headroom run {SMALL} -n parts --array 1-2 --wait -o out -o out/b sh -c '
        mkdir out; head -c 3M /dev/urandom > out/large; echo $HEADROOM_INDEX | tee out/a out/b'
        headroom job fetch parts -o out/a --delete; headroom job fetch parts; ! ls -d parts/.headroom-earlier-*"
    ));
    ann.out("headroom job fetch parts-1 both --delete; headroom job fetch parts-2 both --delete");
    assert_eq!(ann.out("cat both/.headroom-earlier-*/out/a both/out/a"), "1\n2");
}

#[test]
fn a_node_with_the_only_copy_is_removed_only_by_force() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    cluster.allocator_settings = "store_user_mib = 1".into();
    cluster.start_allocator();
    let ann = cluster.laptop.shell("ann");
    fetch_deletes_nothing_that_is_still_needed(ann);
    ann.out("headroom run --queue -n gate sleep 600; headroom run --after-any gate -n huge -o r sh -c 'head -c 3M /dev/urandom > r'");
    ann.out("headroom run -n next --input-from huge true; headroom kill gate");
    ann.fails("headroom wait next", "r of huge is only on node1");
    let operator = cluster.operator();
    operator.fails("headroom drain node1 --wait --mark-gone", "only copy");
    cluster.start_allocator();
    let operator = cluster.operator();
    let ann = cluster.laptop.shell("ann");
    ann.until("headroom job fetch huge");
    operator.fails("headroom gone node1", "--force");
    operator.out("headroom gone node1 --force");
    ann.until("headroom inspect huge | grep 'r is lost'");
    ann.until("headroom events | grep 'cannot store the results'; headroom events | grep 'has lost results'");
}
