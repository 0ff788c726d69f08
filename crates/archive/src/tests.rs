use super::*;
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::unix::fs::{FileExt as _, symlink},
    path::Path,
};
use tempfile::TempDir;

fn sandbox(files: &[&str]) -> (TempDir, Root) {
    let dir = tempfile::tempdir().unwrap();
    for file in files.iter().map(|file| dir.path().join(file)) {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "old").unwrap();
    }
    let root = Root::of_sandbox(File::open(&dir).unwrap().into(), vec!["/sandbox".into()]);
    (dir, root)
}

fn result(root: &Root, pattern: &str) -> Listing {
    Listing::of_result(root, &Selection::of_pattern(pattern)).unwrap()
}

fn packed(listing: &Listing) -> Vec<u8> {
    let mut bytes = Vec::new();
    listing.pack(&mut bytes).unwrap();
    bytes
}

/// Each path, with its content or target.
fn lines(listing: &Listing) -> Vec<String> {
    let line = |entry: io::Result<tar::Entry<'_, &[u8]>>| {
        let entry = entry.unwrap();
        let path = entry.path().unwrap().display().to_string();
        let target = entry.link_name().unwrap().map(|it| format!("-> {}", it.display()));
        format!("{path} {}", target.unwrap_or_else(|| io::read_to_string(entry).unwrap()))
    };
    let bytes = packed(listing);
    tar::Archive::new(&bytes[..]).entries().unwrap().map(line).collect()
}

#[test]
fn a_glob_takes_what_matches_and_all_below_it() {
    let (_dir, root) = sandbox(&["a.csv", "b.txt", "deep/c.csv", "d.csv/e", ".headroom-x.csv"]);
    let names = |glob| lines(&result(&root, glob));
    assert_eq!(names("*.csv"), ["a.csv old", "d.csv ", "d.csv/e old"]);
    assert_eq!(names("**/c.*"), ["deep/c.csv old"]);
    assert!(names("none").is_empty() && names("none/*").is_empty());
}

#[test]
fn links_stay_or_get_their_content_and_never_read_outside_of_the_sandbox() {
    for (target, expected, is_named) in [
        ("../model", "-> ../model", false),
        ("missing", "-> missing", false),
        ("z", "-> z", false),
        ("/sandbox/state/model", "-> ../model", false),
        ("../../state/sub", "-> .", false),
        ("../../scratch", "old", false),
        ("/sandbox/scratch", "old", false),
        ("../../missing", "-> ../../missing", true),
        ("../../loop", "-> ../../loop", true),
        ("../..", "-> ../..", true),
        ("../../../x", "-> ../../../x", true),
        ("../../etc/passwd", "-> ../../etc/passwd", true),
        ("/etc/passwd", "-> /etc/passwd", true),
    ] {
        let (dir, root) = sandbox(&["state/model", "state/sub/a", "scratch"]);
        for (link, target) in [("state/sub/z", target), ("etc", "/etc"), ("loop", "loop")] {
            symlink(target, dir.path().join(link)).unwrap();
        }
        let listing = result(&root, "state");
        assert_eq!(lines(&listing).pop().unwrap(), format!("state/sub/z {expected}"));
        assert_eq!(listing.warning().is_some(), is_named, "{target}");
        assert!(matches!(Listing::of_checkpoint(&root, "etc", &[]), Err(PackError::Outside(_))));
    }
}

#[test]
fn a_checkpoint_warns_of_an_output_behind_a_link_out_of_the_sandbox() {
    let (dir, root) = sandbox(&["state/model"]);
    symlink("/scratch", dir.path().join("out")).unwrap();
    let carried = [Selection::of_pattern("out/rows")];
    let listing = Listing::of_checkpoint(&root, "state", &carried).unwrap();
    assert_eq!(lines(&listing), ["state ", "state/model old"]);
    assert!(listing.warning().unwrap().contains(": out/rows;"));
}

#[test]
fn outputs_do_not_fill_an_empty_checkpoint_and_appear_once() {
    let (dir, root) = sandbox(&["out/state/model", "out/rows"]);
    symlink("out/state/model", dir.path().join("best")).unwrap();
    let carried = ["out", "out/state/model", "best", "none"].map(Selection::of_pattern);
    let names = || lines(&Listing::of_checkpoint(&root, "out/state", &carried).unwrap());
    assert_eq!(
        names(),
        ["best -> out/state/model", "out ", "out/rows old", "out/state ", "out/state/model old"]
    );
    fs::remove_file(dir.path().join("out/state/model")).unwrap();
    assert_eq!(names(), ["out/state "]);
}

#[test]
fn a_checkpoint_that_is_not_copied_may_be_replaced_while_it_is_sent_but_not_rewritten() {
    for can_copy in [false, true] {
        let (dir, root) = sandbox(&["state/model", "new"]);
        let model = dir.path().join("state/model");
        let writer = File::options().write(true).open(&model).unwrap();
        let mut listing = result(&root, "state");
        let open = listing.open_files();
        assert_eq!(open.len(), 1);
        let directory = dir.path().join(if can_copy { "" } else { "missing" });
        let limits = CopyLimits { directory, floor_bytes: 0 };
        assert_eq!(listing.hold(&open, &limits).is_ok(), can_copy);
        listing.hold(&BTreeSet::new(), &limits).unwrap();
        fs::rename(dir.path().join("new"), &model).unwrap();
        assert_eq!(lines(&listing), ["state ", "state/model old"]);
        writer.write_all_at(b"newer", 0).unwrap();
        assert_eq!(listing.pack(io::sink()).is_ok(), can_copy);
        if can_copy {
            listing.compare_copies(&open).unwrap();
            fs::write(&model, "new").unwrap();
            assert!(listing.compare_copies(&open).is_err());
        }
    }
}

#[test]
fn the_page_cache_changes_no_archive_and_half_of_one_is_not_joined() {
    let (dir, root) = sandbox(&[]);
    let file = File::create(dir.path().join("sparse")).unwrap();
    nix::fcntl::posix_fallocate(&file, 1 << 20, 1 << 20).unwrap();
    file.write_all_at(b"end", 4 << 20).unwrap();
    let first = packed(&result(&root, "sparse"));
    fs::read(dir.path().join("sparse")).unwrap();
    assert_eq!(packed(&result(&root, "sparse")), first);
    let join = |part: &[u8]| append_below(&mut tar::Builder::new(io::sink()), Path::new("a"), part);
    join(&first).unwrap();
    assert!([0, 100, 512, 1_024, 1_025, 1_536].iter().all(|end| join(&first[..*end]).is_err()));
}
