//! Grants, and when credentials are valid.

use super::*;

#[test]
fn an_invitation_ends_and_a_key_does_not() {
    let credential = |until_s| Credential {
        holder: Holder::Guest { guest: Guest::Node, terms: Terms::default() },
        until_s,
        by: String::new(),
        since_s: 0,
        listen: String::new(),
    };
    let mut access = Access::default();
    access.insert("a".to_owned(), credential(Some(100)));
    access.insert("b".to_owned(), credential(None));
    assert!(access.find("a", 99).is_some() && access.find("a", 100).is_none());
    assert!(access.find("b", u64::MAX).is_some());
}

#[test]
fn an_invitation_of_an_earlier_release_admits_one_and_is_stored_as_it_was() {
    let stored = r#"{"holder":"guest","guest":"node","until_s":9,"by":"root","since_s":7}"#;
    let read: Credential = serde_json::from_str(stored).expect("a credential");
    let terms = Terms { count: 1, used: 0, lend_only: false };
    assert_eq!(read.holder, Holder::Guest { guest: Guest::Node, terms });
    assert_eq!(serde_json::to_string(&read).expect("JSON"), stored);
}
