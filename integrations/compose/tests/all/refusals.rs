//! Errors name the place, the value and the next step.

use crate::{project, with};

#[test]
fn each_refusal_says_where_and_what_next() {
    for (text, expected) in [
        ("web: {image: a}", "compose.yaml:1: there are no services; write them below `services:`"),
        (
            "version: 3.8\nservices: {}",
            "compose.yaml:1: `version` is \"3.8\"; write it in quotes, or leave it out",
        ),
        (
            "services:\n  web:\n    ports: [a]",
            "compose.yaml:3: `ports` is \"a\"; write HOST:CONTAINER, such as 8080:80",
        ),
        (
            "services:\n  web: {user: a}",
            "compose.yaml:2: service \"web\" has neither `image` nor `build`",
        ),
        (
            "services:\n  web: {image: a, image: b}",
            "compose.yaml:2: the key \"image\" appears twice",
        ),
        (
            "services:\n  a: {image: a, depends_on: [b]}",
            "compose.yaml:2: there is no service \"b\"; \"a\" waits for it",
        ),
        (
            "services:\n  a: {image: a, env_file: no.env}",
            "compose.yaml:2: there is no file \"no.env\"; create it",
        ),
        (
            "services:\n  a: {image: '${TAG:?name a tag}'}",
            "compose.yaml:2: the variable TAG has no value (name a tag)",
        ),
        ("services:\n  a: {extends: a}", "compose.yaml:2: `extends` leads back to itself"),
        ("include: [compose.yaml]", "compose.yaml:1: `include` leads back to itself"),
        ("services:\n\tweb: a", "compose.yaml:2: this is not valid YAML: tabs"),
        ("services: {}\n---\na: b", "compose.yaml:2: a second document starts here"),
        (
            "services:\n  a: {image: a, volumes: ['b:/b']}",
            "compose.yaml:2: there is no volume \"b\"; add it",
        ),
    ] {
        let error = project(&[("compose.yaml", text)]).expect_err(text).to_string();
        assert!(error.starts_with(expected), "{text}\n{error}");
    }
}

#[test]
fn errors_print_no_passwords() {
    for (text, variables) in [
        ("a: ${", "A='hunter2"),
        ("a: b", "hunter2 and more"),
        ("services:\n  a: {image: a, environment: A=hunter2}", ""),
        ("services:\n  a: {image: a, environment: ['A=${A hunter2']}", ""),
    ] {
        let files = [("compose.yaml", text), (".env", variables)];
        let error = project(&files).expect_err(text).to_string();
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn circles_name_their_services() {
    let text = "services:\n  a: {image: a, depends_on: [b]}\n  b: {image: b, depends_on: [c]}\n  \
                c: {image: c, depends_on: [b]}\n";
    let error = project(&[("compose.yaml", text)]).expect_err("a circle").to_string();
    assert!(
        error.starts_with("compose.yaml:3: services wait for each other: b -> c -> b"),
        "{error}"
    );
}

#[test]
fn a_service_without_its_profile_cannot_be_waited_for() {
    let text = "services:\n  a: {image: a, depends_on: [b]}\n  b: {image: b, profiles: [dev]}\n";
    let files = [("compose.yaml", text)];
    let error = project(&files).expect_err("it does not start").to_string();
    assert!(error.ends_with("add --profile dev"), "{error}");
    for profile in ["dev", "*"] {
        assert_eq!(with(&files, &files, &[profile], false).expect("both").services.len(), 2);
    }
}

#[test]
fn unread_keys_are_named_once() {
    let text = "x-own: 1\nservices:\n  a:\n    image: a\n    cpuset: 0\n  b: {image: b, cpuset: 0, x-own: 1}\n";
    let files = [("compose.yaml", text)];
    let ignored = project(&files).expect("a project").ignored;
    assert_eq!((ignored.len(), &*ignored[0].key, ignored[0].line), (1, "cpuset", 5));
    assert_eq!(ignored[0].times, 2);
    let error = with(&files, &files, &[], true).expect_err("strict").to_string();
    assert!(error.starts_with("compose.yaml:5: Headroom does not read cpuset;"), "{error}");
}

#[test]
fn small_files_cannot_stand_for_huge_ones() {
    let mut text = "x0: &x0 [a, a, a, a, a, a, a, a, a, a]\n".to_owned();
    for level in 1..10 {
        let alias = format!("*x{}, ", level - 1).repeat(10);
        text += &format!("x{level}: &x{level} [{alias}]\n");
    }
    let error = project(&[("compose.yaml", &text)]).expect_err("too much").to_string();
    assert!(error.contains("there are more than"), "{error}");
    let deep = format!("a: {}", "[".repeat(100));
    assert!(project(&[("compose.yaml", &deep)]).is_err());
}
