//! Declared results stay, and nothing else passes for them.

use super::with_one_node;
use headroom_test_support::needs;
use headroom_tests::ReferenceCluster;

#[test]
fn old_and_partial_files_are_no_results() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "headroom run -n s --array 1-3 -o out sh -c 'mkdir out; echo old > out/old'; headroom wait s; headroom job fetch s
        headroom run -n s --array 1-2 -o out sh -c 'mkdir out; echo new > out/new; [ $HEADROOM_INDEX = 1 ]'
        ! headroom wait s",
    );
    for _ in 0..2 {
        ann.fails("headroom job fetch s", "s-2");
        assert_eq!(ann.out("echo s/*/*/*"), "s/1/out/new s/2/out.partial/new");
        assert_eq!(
            ann.out("find s/.headroom-earlier*/* -type f | xargs cat | xargs"),
            "old old old"
        );
    }
    ann.fails(
        "echo good > model; headroom run -o model sh -c ': > model; exit 1'",
        "model.partial",
    );
    assert_eq!(ann.out("cat model"), "good");
    // The transfer stops at the file that cannot be read.
    ann.fails(
        "headroom run -o half sh -c 'mkdir half; touch half/a half/b; chmod 0 half/b'",
        "half",
    );
    ann.out("[ ! -e half ]");
}

#[test]
fn a_full_disk_loses_scratch_files_and_takes_no_more_results() {
    // Its inodes run out, which takes no memory.
    let disk =
        "mkdir state; mount -t tmpfs -o nr_inodes=20000,mode=755 disk state; mkdir state/filler";
    let Some(mut cluster) = with_one_node(disk, "") else { return };
    cluster.laptop.shell("ann").out(
        "headroom run -n kept --array 1-2 -o out/r sh -c 'mkdir out; echo $HEADROOM_INDEX | tee out/r out/scratch scratch'
        headroom wait kept; headroom inspect kept | grep 'kept until'",
    );
    let root = cluster.nodes[0].shell("root");
    root.until("[ -z \"$(ls state/meta/containers)\" ]");
    root.out("touch -d '-5 minutes' state/slaves/*/frameworks/*/executors/*/runs/*; cd state/filler; seq 18500 | xargs touch");
    // An agent collects sandboxes when it starts.
    cluster.join(0, "");
    let root = cluster.nodes[0].shell("root");
    let ann = cluster.laptop.shell("ann");
    root.until("! find state/slaves -name scratch | grep .");
    assert_eq!(
        ann.out("headroom job fetch kept >&2; cat kept/*/out/r; headroom logs kept-2"),
        "1\n2\n2"
    );

    cluster.operator().until("headroom status 2>&1 | grep 'no tasks with results'");
    ann.out("headroom run --queue -n next -o r touch r; headroom run true");
    ann.until("headroom why next | grep 'no tasks with results'");
    ann.out("headroom job fetch kept --delete");
    assert_eq!(root.out("find state/slaves -name r; rm -r state/filler"), "");
    ann.out("headroom wait next");
}

#[test]
fn a_service_that_crashes_leaves_no_copies_of_its_folder() {
    needs!(Git);
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    let root = cluster.nodes[0].shell("root");
    ann.out("mkdir app; echo 1 > app/input; headroom run --queue --restart -n loop --dir app cp input copy");
    root.until("[ $(find state/slaves -name copy | wc -l) -gt 1 ]");
    ann.out("headroom kill loop");
    root.until("! find state/slaves -name input | grep .");
}

#[test]
fn patterns_name_results_among_scratch_files_and_inputs() {
    needs!(Git);
    let Some(mut cluster) = with_one_node("", "") else { return };
    cluster.laptop.shell("ann").out(
        "mkdir app; touch app/sent.csv app/sent.txt
        headroom run -n globs --array 1-2 --dir app -o '*.csv' -o 'run[0-9]/r?' sh -c 'mkdir run1 runs; touch made.csv run1/r1 run1/r22 runs/r1'
        headroom wait globs",
    );
    let root = cluster.nodes[0].shell("root");
    root.until("[ -z \"$(ls state/meta/containers)\" ]");
    root.out("touch -d '-160 hours' state/slaves/*/frameworks/*/executors/*/runs/*");
    cluster.join(0, "");
    let root = cluster.nodes[0].shell("root");
    root.until("! find state/slaves -name r22 -o -path '*/runs/*/runs' | grep .");
    let left =
        "cd state/slaves/*/frameworks/*/executors/globs-1/runs/latest; find -type f | sort | xargs";
    assert_eq!(root.out(left), "./made.csv ./run1/r1 ./stderr ./stdout");
}
