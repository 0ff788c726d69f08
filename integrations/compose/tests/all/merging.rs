//! Several files that make one project.

use crate::{project, with};

const BASE: &str = "\
services:
  web:
    image: nginx
    command: serve
    ports: [80:80]
    environment: [A=1, B=1]
    labels: {x: y}
    volumes: [./a:/a]
";

#[test]
fn later_files_change_earlier_ones() {
    let second = "services:\n  web:\n    command: [other]\n    ports: ['81:81']\n    environment: {B: 2}\n    \
                  labels: !reset null\n    volumes: !override [./b:/b]\n";
    let files = [("compose.yaml", BASE), ("deep/more.yaml", second)];
    let project = with(&files, &files, &[], false).expect("a project");
    let web = &project.services[0];
    assert_eq!(web.command.as_deref(), Some(&["other".to_owned()][..]));
    assert_eq!(web.ports.iter().map(|port| port.target).collect::<Vec<_>>(), [80, 81]);
    assert_eq!(web.environment["A"].clone() + &web.environment["B"], "12");
    assert!(web.container.labels.is_empty());
    let mounts = serde_json::to_value(&web.mounts).expect("JSON");
    assert_eq!(mounts[0]["source"]["path"], "b", "paths start at the first file");
    assert_eq!(web.mounts.len(), 1);
}

#[test]
fn anchors_merge() {
    let text = "x-a: &a {image: one, user: u}\nx-b: &b {image: two, hostname: h}\nservices:\n  web:\n    \
                <<: [*a, *b]\n    user: own\n";
    let web = project(&[("compose.yaml", text)]).expect("a project").services.remove(0);
    assert_eq!(web.image.as_deref(), Some("one"), "the first anchor beats the second");
    assert_eq!(web.container.user.as_deref(), Some("own"));
    assert_eq!(web.container.hostname.as_deref(), Some("h"));
}

#[test]
fn extended_and_included_files_have_their_own_paths() {
    let main = "include: [db/compose.yaml]\nservices:\n  web:\n    extends: {file: base/b.yaml, service: base}\n    \
                depends_on: [db]\n    environment: {B: own}\n";
    let base = "services:\n  base: {image: nginx, volumes: ['./a:/a'], environment: [A=1, B=1]}\n";
    let db = "services:\n  db: {image: 'pg:$TAG', volumes: ['./data:/data'], env_file: db.env}\n";
    let files = [
        ("compose.yaml", main),
        ("base/b.yaml", base),
        ("db/compose.yaml", db),
        ("db/.env", "TAG=17"),
        ("db/db.env", "PASSWORD='a$b'"),
    ];
    let project = project(&files).expect("a project");
    let [db, web] = &project.services[..] else { panic!("{:?}", project.services) };
    assert_eq!(db.image.as_deref(), Some("pg:17"));
    assert_eq!(db.environment["PASSWORD"], "a$b");
    assert_eq!(web.environment["A"].clone() + &web.environment["B"], "1own");
    let path = |it| serde_json::to_value(it).expect("JSON")["source"]["path"].clone();
    assert_eq!((path(&db.mounts[0]), path(&web.mounts[0])), ("db/data".into(), "base/a".into()));
}

#[test]
fn variables_come_from_the_caller_then_from_the_file() {
    let text = "services:\n  web:\n    image: ${IMAGE:-nginx}:$TAG$MISSING\n    user: $FROM_CALLER\n    \
                command: echo $$HOME\n";
    let files = [("compose.yaml", text), (".env", "TAG=1\nFROM_CALLER=there")];
    let project = project(&files).expect("a project");
    let web = &project.services[0];
    assert_eq!(web.image.as_deref(), Some("nginx:1"));
    assert_eq!(web.container.user.as_deref(), Some("here"));
    assert_eq!(web.command.as_ref().expect("a command")[1], "$HOME");
    assert_eq!(project.blank, ["MISSING"]);
}
