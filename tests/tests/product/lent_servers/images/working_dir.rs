//! Outputs and checkpoints are relative to where a task starts, and do not change that place.

use super::with_one_node;

#[test]
fn results_and_checkpoints_come_from_the_working_directory_of_an_image() {
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        r#"mkdir -p top/app; echo 'echo $PWD $(cat ck/n) "$@" > new; ln -sf $PWD/new model
            if [ -d ck ] && [ ! -e ck/n ]; then echo saved > n; ln n ck/n; exit 85; fi' | tee top/main.sh > top/app/main.sh
        tar -cf top.tar -C top .; image app base.tar top.tar
        umoci config --image oci:app --config.workingdir /app --config.entrypoint sh --config.entrypoint main.sh
        umoci config --image oci:app --tag top --config.workingdir /; push app; push top"#,
    );
    let array = "headroom run --image app -n two --array 1-2 -o model --wait >&2; headroom job fetch two >&2";
    assert_eq!(ann.out(&format!("{array}; cat two/*/model")), "/app\n/app");
    for (arguments, expected) in [
        ("--image app --checkpoint ck -- --lr 1", "/app saved --lr 1"),
        ("--image top --checkpoint ck -- --lr 1", "/ saved --lr 1"),
        ("--image app --no-entrypoint sh -c 'pwd > ~/model'", "/app"),
    ] {
        assert_eq!(ann.out(&format!("headroom run -o model {arguments}; cat model")), expected);
    }
    let done =
        ann.run("headroom run -o out --mount /etc:/app/out:ro --image app --no-entrypoint true");
    assert!(
        done.code != 0 && done.err.contains("in the node's /etc, and not be saved as out"),
        "{done:?}"
    );
}

#[test]
fn a_result_gets_what_its_link_leads_to_in_the_tmp_of_an_image() {
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let line = "headroom run --image http://allocator:5002/library/base -o r sh -c 'echo t > /tmp/t; ln -s /tmp/t r'";
    assert_eq!(cluster.laptop.shell("ann").out(&format!("{line}; cat r")), "t");
}
