//! Names that a shell completes: those of the cluster's tasks, nodes, frameworks and roles.

use std::time::Duration;

use clap::{Arg, Command};
use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use headroom_client::{Client, ClientError};
use headroom_proto::v1::Cluster;

use crate::sign_in;

/// Whoever presses the tabulator waits at most so long.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of names for one word.
const MAX_NAMES: usize = 1_000;

/// What `<TASK>` and others in `--help` stand for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Task,
    Node,
    Framework,
    Role,
    /// Of `headroom why`.
    Any,
}

impl Kind {
    fn of(arg: &Arg) -> Option<Kind> {
        match arg.get_value_names()?.first()?.as_str() {
            "TASK" => Some(Kind::Task),
            "NODE" => Some(Kind::Node),
            "FRAMEWORK" => Some(Kind::Framework),
            "ROLE" => Some(Kind::Role),
            "SUBJECT" => Some(Kind::Any),
            _ => None,
        }
    }

    fn names(self, cluster: Cluster) -> Vec<String> {
        let is = |kind| self == kind || self == Kind::Any;
        let mut names = Vec::new();
        if is(Kind::Task) {
            names.extend(cluster.tasks.into_iter().map(|task| task.task_id));
        }
        if is(Kind::Node) {
            names.extend(cluster.agents.into_iter().map(|agent| agent.hostname));
        }
        if is(Kind::Framework) {
            names.extend(cluster.frameworks.into_iter().map(|framework| framework.name));
        }
        if self == Kind::Role {
            names.extend(cluster.roles.into_iter().map(|role| role.name));
        }
        names.sort_unstable();
        names.dedup();
        names.truncate(MAX_NAMES);
        names
    }
}

/// The command line, which also knows these names.
pub(super) fn command() -> Command {
    with_names(crate::help::command())
}

fn with_names(command: Command) -> Command {
    let command = command.mut_args(|arg| match Kind::of(&arg) {
        Some(kind) => arg.add(ArgValueCandidates::new(move || candidates(kind))),
        None => arg,
    });
    command.mut_subcommands(with_names)
}

/// None if no allocator answers: a shell has no place for errors.
fn candidates(kind: Kind) -> Vec<CompletionCandidate> {
    let cluster = ask().unwrap_or_default();
    kind.names(cluster).into_iter().map(CompletionCandidate::new).collect()
}

fn ask() -> Option<Cluster> {
    let given = std::env::var("HEADROOM_ADDRESS").ok().and_then(|address| address.parse().ok());
    let address = sign_in::resolve(given).ok()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let asked = async { Client::connect(&address).await?.cluster(false).await };
    let answer: Result<Result<_, ClientError>, _> =
        runtime.block_on(async { tokio::time::timeout(TIMEOUT, asked).await });
    answer.ok()?.ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::{AgentState, TaskInstance};

    #[test]
    fn each_word_has_its_names() {
        let task = |id: &str| TaskInstance { task_id: id.into(), ..TaskInstance::default() };
        let cluster = Cluster {
            tasks: vec![task("web-2"), task("crunch"), task("crunch")],
            agents: vec![AgentState { hostname: "node7".into(), ..AgentState::default() }],
            ..Cluster::default()
        };
        assert_eq!(Kind::Task.names(cluster.clone()), ["crunch", "web-2"]);
        assert_eq!(Kind::Node.names(cluster.clone()), ["node7"]);
        assert_eq!(Kind::Any.names(cluster), ["crunch", "node7", "web-2"]);
    }

    #[test]
    fn the_commands_for_tasks_complete_them() {
        let command = command();
        let kill = command.find_subcommand("kill").expect("a command");
        let tasks = kill.get_positionals().next().expect("tasks");
        assert!(tasks.get::<ArgValueCandidates>().is_some());
    }
}
