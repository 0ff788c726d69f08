//! The address in an invitation, and the port behind it. Each host has two networks and no default route.

use std::fs;

use headroom_test_support::needs;
use headroom_tests::{Allocators, Done, Hosts, can_run};

use super::{ip, join, ok, refused, start_allocator};

const LOOPBACK: &str = "127.0.0.1:5050";
/// Host 0 in its other network.
const OTHER: &str = "10.215.1.2:5050";

fn invite(hosts: &Hosts, flags: &[&str]) -> Done {
    hosts.headroom(0, &[&["--address", LOOPBACK, "--json", "invite"], flags].concat())
}

/// An invitation, which must name this address.
fn invitation(hosts: &Hosts, flags: &[&str], address: &str) -> String {
    let invited = ok(invite(hosts, flags)).json();
    let line = invited["invitation"].as_str().expect("an invitation");
    assert!(line.starts_with(&format!("{address}/")), "{address}: {line}");
    line.to_owned()
}

#[test]
fn the_members_port_moves_until_members_depend_on_it() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let hosts = Allocators::hosts_of_one(2);
    let right = hosts.address(0);
    let allocator = start_allocator(&hosts, &["--listen", LOOPBACK]);
    refused(&invite(&hosts, &[]), "several addresses (10.215.");
    invitation(&hosts, &["--listen", LOOPBACK], LOOPBACK);
    let wrong = invitation(&hosts, &["--listen", OTHER], OTHER);
    ok(join(&hosts, "a", &[], &invitation(&hosts, &["--listen", &right], &right)));
    refused(&join(&hosts, "b", &[], &wrong), "refused");
    refused(&invite(&hosts, &["--listen", OTHER]), "would be cut off");

    // All addresses, with the port that the allocator has on loopback. Only one of them is left to name.
    ip(&hosts, 0, "link set ensemble down");
    ok(join(&hosts, "b", &[], &invitation(&hosts, &["--listen", "0.0.0.0:5050"], &right)));
    hosts.kill(allocator);
    let _allocator = start_allocator(&hosts, &["--listen", LOOPBACK]);
    ok(join(&hosts, "c", &[], &invitation(&hosts, &[], &right)));
    refused(&hosts.start_allocator(0, &["--listen", LOOPBACK]).done(), LOOPBACK);
}

#[test]
fn invitations_and_members_use_the_advertised_name() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let hosts = Allocators::hosts_of_one(1);
    let _allocator =
        start_allocator(&hosts, &["--listen", "0.0.0.0:5050", "--advertise", "localhost:5050"]);
    let line = invitation(&hosts, &[], "localhost:5050");
    let state = hosts.dir(0).join("agent");
    ok(hosts.paste(0, &["join", "--no-start", "--state-dir", &state.to_string_lossy()], &line));
    let membership = fs::read_to_string(state.join("meta/membership.json")).expect("a file");
    assert!(membership.contains("localhost:5050"), "{membership}");
    refused(&invite(&hosts, &["--listen", "10.215.2.2:6000"]), "change `listen`");
}

#[test]
fn a_machine_with_only_an_ipv6_address_invites() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let hosts = Allocators::hosts_of_one(2);
    ip(&hosts, 0, "-4 address flush scope global");
    ip(&hosts, 0, "address add fd00::2/64 dev agents nodad");
    ip(&hosts, 1, "address add fd00::3/64 dev agents nodad");
    let _allocator = start_allocator(&hosts, &["--listen", LOOPBACK]);
    ok(join(&hosts, "a", &[], &invitation(&hosts, &[], "[fd00::2]:5050")));
}
