//! Invitations for many machines, and what becomes of a node from its join to its removal.

use std::fs;

use headroom_test_support::needs;
use headroom_tests::{Allocators, Json, can_run, wait_until};

use super::{join, ok, refused, start_allocator, task_process};

fn text(json: &Json) -> &str {
    json.as_str().expect("a text")
}

#[test]
fn an_invitation_admits_several_machines_until_it_is_used_up_or_cancelled() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let hosts = Allocators::hosts_of_one(2);
    let _allocator = start_allocator(&hosts, &[]);
    let run = |line: &[&str]| hosts.headroom(0, line);
    let two = hosts.invite(0, &["--count", "2", "--for", "2h"]);
    // The second machine has the first one's name, as after a new installation.
    for state in ["a", "a", "b"] {
        ok(join(&hosts, state, &["--hostname", "web"], &two));
    }
    refused(&join(&hosts, "c", &[], &two), "used up or cancelled");
    let many = ok(run(&["invite", "--json", "--count", "9", "--lend-only"])).json();
    ok(join(&hosts, "c", &[], text(&many["invitation"])));
    let listed = ok(run(&["members"])).out;
    assert!(listed.contains("join 8 times") && listed.contains(text(&many["id"])), "{listed}");
    assert!(ok(run(&["revoke", text(&many["id"])])).out.contains("is cancelled"));
    refused(&join(&hosts, "d", &[], text(&many["invitation"])), "used up or cancelled");
    let one = hosts.invite(0, &[]);
    ok(run(&["revoke", "a node"]));
    refused(&join(&hosts, "d", &[], &one), "used up or cancelled");
    refused(&run(&["invite", "--for", "31d"]), "at most 30 days");
    refused(&run(&["invite", "--count", "10001"]), "10000 machines");

    let ambiguous = run(&["revoke", "web"]);
    refused(&ambiguous, "revoke one by its id");
    let id = ambiguous.err.split("its id: ").nth(1).and_then(|ids| ids.split(' ').next());
    ok(run(&["revoke", id.expect("an id")]));
    assert_eq!(ok(run(&["members"])).out.matches("web").count(), 1);
}

#[test]
fn a_node_keeps_what_join_was_told() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let hosts = Allocators::hosts_of_one(2);
    let _allocator = start_allocator(&hosts, &[]);
    let invitation = hosts.invite(0, &["--lend-only"]);
    let joined = ok(join(&hosts, "agent", &["--hostname", "shop"], &invitation));
    assert!(joined.out.contains("`headroom agent --state-dir"), "{joined:?}");
    let membership = fs::read_to_string(hosts.dir(1).join("agent/meta/membership.json"));
    assert!(membership.expect("a file").contains("\"format\": 2"), "an earlier agent would run");
    // Neither another invitation nor opening the cluster makes it forget.
    ok(join(&hosts, "agent", &[], &hosts.invite(0, &[])));
    for opens in [true, false] {
        let agent = hosts.start_agent(1, &[]);
        wait_until("it connects", || agent.err().contains("connected to"));
        let nodes = ok(hosts.headroom(0, &["nodes"])).out;
        assert!(nodes.contains("shop") && nodes.contains("lend-only"), "{nodes}");
        if opens {
            ok(hosts.headroom(0, &["secure", "--off"]));
            wait_until("it connects again", || agent.err().matches("connected to").count() > 1);
        }
        hosts.kill(agent);
    }
}

#[test]
fn a_member_that_was_declared_gone_while_it_was_stopped_kills_its_tasks() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let hosts = Allocators::hosts_of_one(2);
    let allocator = start_allocator(&hosts, &[]);
    let agent = hosts.join_node(1, &hosts.invite(0, &[]));
    hosts.start_long_task(0);
    let status = ok(hosts.headroom(0, &["status", "--json"])).json();
    hosts.kill(agent);
    ok(hosts.headroom(0, &["gone", text(&status["agents"][0]["agent_id"])]));
    hosts.kill(allocator);
    let _allocator = start_allocator(&hosts, &[]);
    assert!(ok(hosts.headroom(0, &["members"])).out.contains("nobody yet"));
    assert_eq!(task_process(&hosts.dir(1)).len(), 1);

    let _agent = hosts.start_agent(1, &[]);
    wait_until("its task is killed", || task_process(&hosts.dir(1)).is_empty());
    let invitation = hosts.invite(0, &[]);
    refused(&join(&hosts, "agent", &[], &invitation), "removed this agent permanently");
    ok(join(&hosts, "new", &[], &invitation));
}
