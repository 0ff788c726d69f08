//! Agents that pose as another one, and allocators that pose as the cluster's.

use super::{
    callers::{Answer, Caller},
    world::World,
};
use headroom_tests::{Daemon, Json, Workspace, program, wait_for, wait_until};
use serde_json::json;
use std::{fs, path::Path};

/// An agent that gets no further says so, and goes on trying.
const AGAIN: &str = "; retrying in ";
/// What our own programs say of a foreign allocator.
const OTHER_KEY: &str = "does not prove the cluster's key";

/// What an agent of another machine gives itself out as.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Posing {
    /// As a node, without a key.
    WithoutKey,
    /// As a node that has no key of its own, because it runs beside the allocator.
    AsTheLocalOne,
    /// As another member, with its own key.
    AsAnotherMember,
    /// As one that knows of a later epoch, which it did before.
    FromTheFuture,
}

impl Posing {
    pub(crate) const ALL: [(Self, &'static str, &'static str); 4] = [
        (Self::WithoutKey, "connects without a key", "headroom invite"),
        (
            Self::AsTheLocalOne,
            "connects with the id of the allocator's own node",
            "another member's",
        ),
        (Self::AsAnotherMember, "connects with another member's id", "has proved another key"),
        (Self::FromTheFuture, "ends all streams a second time", "told of a later epoch before"),
    ];

    pub(crate) fn tries(self, world: &World) -> Answer {
        let workspace = Workspace::new();
        let state = workspace.path().join("state");
        if !matches!(self, Self::WithoutKey) {
            world.join_node(&state, &world.invite(&[]));
        }
        let own = || fs::create_dir_all(state.join("meta")).expect("a directory");
        match self {
            Self::WithoutKey => own(),
            Self::AsTheLocalOne => {
                let mut identity = read_identity(&state);
                identity["agent_id"] = world.named("{agent}").into();
                write_identity(&state, &identity);
            }
            Self::AsAnotherMember => {
                let other = Workspace::new();
                let place = other.path().join("state");
                world.join_node(&place, &world.invite(&[]));
                run(world, &place, other.cgroups.parent(), "connected to");
                fs::copy(place.join("meta/agent.json"), state.join("meta/agent.json"))
                    .expect("copied");
            }
            Self::FromTheFuture => {
                for epoch in [1, 2] {
                    let mut identity = read_identity(&state);
                    identity["epoch"] = (epoch_of(world) + 10).into();
                    write_identity(&state, &identity);
                    if epoch == 1 {
                        run(world, &state, workspace.cgroups.parent(), "connected to");
                    }
                }
            }
        }
        run(world, &state, workspace.cgroups.parent(), "")
    }
}

fn epoch_of(world: &World) -> u64 {
    let text = world.operate(&["status", "--json"]);
    let status: Json = serde_json::from_str(&text).expect("JSON");
    status["epoch"].as_u64().expect("an epoch")
}

/// That of an agent, or of one that was never started.
fn read_identity(state: &Path) -> Json {
    let new = json!({"agent_id": "", "epoch": 0, "instance": "a guess"});
    let text = fs::read(state.join("meta/agent.json")).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or(new)
}

fn write_identity(state: &Path, identity: &Json) {
    fs::write(state.join("meta/agent.json"), identity.to_string()).expect("written");
}

/// Runs an agent of the other machine until it is refused, or has logged `words`.
fn run(world: &World, state: &Path, cgroups: &str, words: &str) -> Answer {
    let address = world.cluster.address().to_owned();
    run_at(world, &address, state, cgroups, words)
}

fn run_at(world: &World, address: &str, state: &Path, cgroups: &str, words: &str) -> Answer {
    let mut command = program("headroom agent");
    command.args(["--allocator", address, "--cgroup-parent", cgroups, "--listen", ""]);
    command.arg("--state-dir").arg(state).args(["--hostname", "elsewhere"]);
    let log = state.with_extension("log");
    let _ = fs::remove_file(&log);
    world.elsewhere(|| {
        let agent = Daemon::start(command, &log);
        let said = wait_for("the agent's fate", || {
            let said = agent.log();
            let is_linked = said.contains("connected to");
            (is_linked || said.contains(AGAIN) && words.is_empty()).then_some(said)
        });
        agent.kill();
        let is_refused = !said.contains("connected to");
        let line = said.lines().find(|line| line.contains(AGAIN));
        Answer { is_refused, said: line.unwrap_or("it is linked").to_owned() }
    })
}

/// An allocator of somebody else stands where the cluster's should be, on the other machine: its address
/// was taken over. Who meets it, and what they say.
pub(crate) fn meet_a_false_leader(world: &World) -> Vec<(&'static str, &'static str, Answer)> {
    let (workspace, place) = (Workspace::new(), "10.215.2.2:5050");
    let state = workspace.path().join("state");
    world.join_node(&state, &world.invite(&[]));
    let membership = world.path("alice/.config/headroom/membership.json");
    let own = fs::read_to_string(&membership).expect("a membership");
    fs::write(&membership, own.replace(world.cluster.address(), place)).expect("written");
    let answers = world.elsewhere(|| {
        let mut allocator = program("headroom allocator");
        allocator.args(["--open", "--listen", place]);
        allocator.arg("--state-dir").arg(workspace.path().join("false"));
        let log = workspace.path().join("false.log");
        let _false_leader = Daemon::start(allocator, &log);
        wait_until("the false leader listens", || {
            fs::read_to_string(&log).is_ok_and(|log| log.contains("listening"))
        });
        let (cgroups, tool) = (workspace.cgroups.parent(), "a tool with `headroom ca`");
        let tries = |caller: Caller, what| caller.tries_at(world, place, what);
        vec![
            ("a node's agent", OTHER_KEY, run_at(world, place, &state, cgroups, "")),
            ("a person", OTHER_KEY, tries(Caller::Person("alice"), "headroom ps")),
            ("a framework", OTHER_KEY, tries(Caller::Token("spark"), "headroom ps")),
            (tool, "SSL certificate problem", tries(Caller::Token("spark"), "GET /state")),
        ]
    });
    fs::write(&membership, own).expect("written");
    answers
}
