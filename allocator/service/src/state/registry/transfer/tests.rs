//! Names of backups.

use super::*;

#[test]
fn a_backup_keeps_its_meaning_under_any_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let place =
        |name: &str| -> Place { dir.path().join(name).to_string_lossy().parse().expect("a place") };
    let content = Content { epoch: Some(Epoch::from(7)), ..Content::default() };
    let copy = export::encode(&content).expect("encoded");
    for name in ["a.jsonl", "b.json", "c.jsonl.1", "d.jsonl.gz", "e"] {
        let path = dir.path().join(name);
        save(&copy, &path, CopyOptions::default()).expect(name);
        assert_eq!(place(name), Place::File(path.clone()));
        assert_eq!(export::read(&path).expect(name).epoch.map(|epoch| epoch.number), Some(7));
    }
    let size = |name| std::fs::metadata(dir.path().join(name)).expect("a file").len();
    assert_ne!(size("d.jsonl.gz"), size("a.jsonl"), "it is not compressed");
    assert_eq!(place("new.json"), Place::File(dir.path().join("new.json")));
    assert_eq!(place("new"), Place::Directory(dir.path().join("new")));

    let replace = CopyOptions { replace: true, with_files: true };
    save(&copy, &dir.path().join("c.jsonl.1"), replace).expect("it replaces a backup");
    let other = dir.path().join("registry.redb");
    std::fs::write(&other, "redb").expect("written");
    let error = save(&copy, &other, replace).expect_err("it is an allocator's registry");
    assert!(matches!(error, TransferError::NoBackup(_)), "{error}");
}
