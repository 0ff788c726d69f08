//! The files of a backup.

use headroom_test_support::needs;

use super::{await_metric, store_result, with_one_node};

#[test]
fn a_backup_finds_verifies_and_repairs_its_files() {
    needs!(Curl);
    let Some(mut cluster) = with_one_node("", "") else { return };
    store_result(&cluster, "first");
    store_result(&cluster, "second");
    cluster.destroy(0);
    let root = cluster.operator();
    let fails = |line: &str, words: &str| {
        let done = root.run(&format!("headroom registry {line}"));
        assert!(
            done.code == 1 && done.err.contains(words) && !done.out.contains("sound"),
            "{line}: {done:?}"
        );
    };
    let has_both = |line: &str| {
        assert_eq!(
            root.run(&format!("headroom registry {line} --json")).json()["files"]["count"],
            2,
            "{line}"
        );
    };
    has_both("save b.jsonl");
    root.out(": > $(grep -la first b.jsonl.files/*)");
    fails("check b.jsonl", "damaged: 1 of 2");
    fails("restore b.jsonl damaged", "damaged: 1 of 2");
    has_both("save b.jsonl --replace");

    // As release 0.6 wrote it, and then compressed.
    root.out(r#"sed '1s/,"files":"b.jsonl.files"//' b.jsonl | gzip > b.jsonl.gz"#);
    has_both("check b.jsonl.gz");

    // A rotated backup keeps the files that the next one does not name.
    root.out("rm b.jsonl.gz; mv b.jsonl monday; gzip monday");
    cluster.laptop.shell("ann").out("headroom job delete first");
    root.out("headroom registry save b.jsonl");
    root.out("zcat monday.gz | base64 > b.jsonl.1.gpg; rm monday.gz; headroom registry save b.jsonl --replace");
    root.out("base64 -d b.jsonl.1.gpg | gzip > monday.gz; rm b.jsonl.1.gpg");
    has_both("restore monday.gz rotated");
    root.out(
        "mkdir away; mv monday.gz away; headroom registry check away/monday.gz --without-files",
    );
    fails("check away/monday.gz", "no directory away/b.jsonl.files");
    fails("restore away/monday.gz moved", "no directory away/b.jsonl.files");
    assert_eq!(
        root.out("headroom registry save b.jsonl --replace >&2; ls b.jsonl.files | wc -l"),
        "1"
    );

    root.out("headroom registry save bare.jsonl --without-files; headroom registry restore bare.jsonl bare");
    root.out("rm state/inputs/*");
    fails("save lacking.jsonl", "damaged: 1 of 1");
    await_metric(&cluster, "store_lost_files 1.0");
    root.out("headroom status | grep 'has lost 1 of the files'; headroom registry save b.jsonl --replace");
}
