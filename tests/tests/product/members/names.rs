//! No command changes the rights of a name, or opens a cluster, without saying so.

use headroom_test_support::needs;
use headroom_tests::{Allocators, can_run};

use super::{ok, refused, start_allocator};

#[test]
fn invitations_and_tokens_keep_the_rights_of_their_name() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let hosts = Allocators::hosts_of_one(1);
    let _allocator = start_allocator(&hosts, &[]);
    let run = |line: &str| hosts.headroom(0, &line.split(' ').collect::<Vec<_>>());
    let says = |line: &str, words: &str| {
        let done = ok(run(line));
        assert!(done.out.contains(words) || done.err.contains(words), "{line}: {done:?}");
    };
    says("invite --person ann --role eng --user x", "ann may: roles eng; users x\n");
    says("invite --person ann", "ann may: roles eng; users x (unchanged)");
    refused(&run("token create ann --viewer"), "ann is a person");
    says("token create ann", "ann may: roles eng; users x (unchanged)");
    says("token create ci --role ci", "ci may: roles ci");
    refused(&run("invite --person ci --operator"), "ci is a token");
    says("token create ci --viewer", "ci may: see all (before: roles ci)");
    says("invite --person ci", "ci may: see all (unchanged)");
    refused(&run("token create user:ann --operator"), "a user of the allocator's machine");
    says("invite --person new", "Their tasks run as new, with access");
    refused(&run("invite --person root"), "root is a system account");
    refused(&run("invite --person 41070"), "cannot be the name of an account");
    says("invite --person root --user root", "root may: see all; roles *; users root");
    refused(&run("invite --operator"), "add --person");

    let members = ok(run("members --json")).json();
    let members = members["members"].as_array().expect("a list");
    let of = |name: &'static str| members.iter().filter(move |member| member["name"] == name);
    assert!(of("ann").all(|member| member["rights"] == "roles eng; users x"), "{members:?}");
    assert_eq!(of("ci").filter(|member| member["kind"] == "token").count(), 2);
}

#[test]
fn closing_names_all_credentials_and_a_restore_does_not_undo_it() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let hosts = Allocators::hosts_of_one(2);
    let allocator = start_allocator(&hosts, &["--open"]);
    let address = hosts.address(0);
    let _agent = hosts.start_agent(1, &["--allocator", &address]);
    hosts.start_long_task(0);
    let abroad = |line: &[&str]| hosts.headroom(1, &[&["--address", &address], line].concat());
    ok(abroad(&["token", "create", "unknown", "--operator"]));
    let [backup, state] =
        ["b.jsonl", "allocator"].map(|name| hosts.dir(0).join(name).display().to_string());
    ok(hosts.headroom(0, &["registry", "save", &backup]));
    for flag in ["--warn", "--yes"] {
        let listed = ok(hosts.headroom(0, &["secure", flag])).out;
        let is_named =
            listed.contains("token unknown") && listed.contains("by 10.215.2.3): everything");
        assert!(is_named, "{listed}");
    }
    refused(&hosts.headroom(0, &["secure", "--warn"]), "--warn opens it");
    ok(hosts.headroom(0, &["revoke", "unknown"]));

    hosts.kill(allocator);
    let restored =
        ok(hosts.headroom(0, &["registry", "restore", &backup, &state, "--replace"])).out;
    assert!(restored.contains("stays closed") && !restored.contains("token unknown"), "{restored}");
    let _allocator = start_allocator(&hosts, &[]);
    refused(&abroad(&["members"]), "lets in only whom it knows");
    hosts.wait_for_long_task(0);
}
