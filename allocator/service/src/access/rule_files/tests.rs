//! Files with secrets, as people save and mistype them.

use super::*;
use std::{fs, path::Path};

fn files(credentials: &Path) -> Files {
    Files { credentials: Some(credentials.to_owned()), ..Files::default() }
}

fn rules(files: &Files) -> Arc<Rules> {
    Arc::clone(&files.current.read().expect("rules"))
}

/// The form of Mesos' documentation, as several editors save it.
#[test]
fn secrets_are_found_however_the_file_was_saved() {
    let text = "{\n  \"credentials\": [\n    {\n      \"principal\": \"sherman\",\n      \"secret\": \"ki\u{e9}v\"\n    }\n  ]\n}";
    let utf_16 = |text: &str| {
        let units = text.encode_utf16().flat_map(u16::to_le_bytes);
        [0xff, 0xfe].into_iter().chain(units).collect::<Vec<_>>()
    };
    let lines = text.replace('\n', "\r\n");
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("credentials");
    let one = r#"{"principal": "sherman", "secret": "kiév"}"#;
    for bytes in [
        text.into(),
        format!("{text}\n\n").into_bytes(),
        format!("\u{feff}{lines}\r\n").into_bytes(),
        utf_16(&lines),
        one.into(),
    ] {
        fs::write(&path, &bytes).expect("written");
        let files = files(&path);
        files.reload().expect("credentials");
        let rules = rules(&files);
        assert!(matches!(rules.prove("sherman", "kiév"), Proof::Right(_)), "{bytes:?}");
        assert_eq!(rules.prove("sherman", "kiev"), Proof::Wrong);
        assert_eq!(rules.prove("grant", "kiév"), Proof::Unknown);
    }
    fs::write(&path, "\u{feff} \r\n").expect("written");
    let files = files(&path);
    files.reload().expect("an empty file");
    assert!(!rules(&files).know("sherman"));
}

#[test]
fn a_mistake_is_named_and_changes_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("credentials");
    fs::write(&path, r#"{"credentials": [{"principal": "a", "secret": "x"}]}"#).expect("written");
    let files = files(&path);
    assert!(files.reload().expect("credentials").is_empty());
    for (text, words) in [
        ("{\"credentials\": [\n{\"principal\": \"a\" \"secret\"", ":2:19: "),
        ("{\"credentials\": [\n{\"principal\": \"a\"}]}", ":2:18: missing field `secret`"),
        ("{\"principals\": []}", "write {\"credentials\": ["),
        (r#"{"credentials": [{"principal": "a", "secret": ""}]}"#, "write one"),
        (r#"{"credentials": [{"principal": "a:b", "secret": "x"}]}"#, "has a colon"),
    ] {
        fs::write(&path, text).expect("written");
        let fault = files.reload().expect_err(text).to_string();
        assert!(fault.contains("credentials") && fault.contains(words), "{fault}");
        assert!(rules(&files).know("a"));
    }
    fs::write(&path, r#"{"credentials": [{"principal": "a", "secret": "y"}]}"#).expect("written");
    assert_eq!(files.reload().expect("credentials"), [fingerprint("a", "x")]);
}
