//! Commands to a cluster, and waits for what they show.

use super::Cluster;
use crate::{
    Json,
    command::{Done, Started},
    daemon::program,
    wait::{wait_for, wait_or, wait_until},
};
use std::{collections::BTreeSet, process::Command};

impl Cluster {
    /// Waits until the agent is connected.
    pub fn wait_until_connected(&self) {
        // The cluster may know agents of an earlier time.
        wait_until("the agent is linked", || {
            let status = self.status();
            let mut agents = status["agents"].as_array().into_iter().flatten();
            agents.any(|agent| agent["connected"] == true)
        });
    }

    /// The only node in `headroom status --json`, or null.
    #[must_use]
    pub fn node(&self) -> Json {
        self.status()["agents"].get(0).cloned().unwrap_or_default()
    }

    /// The output of `headroom status --json`, or null if the command fails.
    #[must_use]
    pub fn status(&self) -> Json {
        let done = self.headroom(&["status", "--json"]);
        if done.code == 0 { done.json() } else { Json::Null }
    }

    /// A task by its name, also if it has ended. Null if there is none.
    #[must_use]
    pub fn task(&self, name: &str) -> Json {
        let done = self.headroom(&["ps", "--all", "--json"]);
        let mut listing = if done.code == 0 { done.json() } else { Json::Null };
        let tasks = listing["tasks"].as_array_mut().map(std::mem::take).unwrap_or_default();
        tasks.into_iter().find(|task| task["task_id"] == name).unwrap_or_default()
    }

    /// Waits until the task is in this state, and for an end also until its reason or exit code is known. An agent
    /// reports the state at once, and the rest when the task's earlier updates are acknowledged.
    ///
    /// # Panics
    /// The task does not reach the state.
    pub fn wait_for_state(&self, name: &str, state: &str) -> Json {
        let mut task = Json::Null;
        let is_so = wait_or(|| {
            task = self.task(name);
            let is_end = matches!(state, "finished" | "failed" | "killed" | "lost");
            let is_explained = !task["reason"].is_null() || !task["exit_code"].is_null();
            task["state"] == state && (!is_end || is_explained)
        });
        assert!(is_so, "timed out waiting for task {name} to be {state}; it is {task}");
        task
    }

    /// Waits until the reported usage of a task, `cpus` or `memory_mib`, exceeds a value.
    ///
    /// # Panics
    /// The usage does not reach the value.
    pub fn wait_for_usage(&self, name: &str, what: &str, more_than: f64) {
        let mut task = Json::Null;
        let is_so = wait_or(|| {
            task = self.task(name);
            task["used"][what].as_f64() > Some(more_than)
        });
        assert!(is_so, "timed out waiting for {what} above {more_than}: {task}; {}", self.node());
    }

    /// The command `headroom` with this cluster's address and these arguments.
    #[must_use]
    pub fn command(&self, line: &[&str]) -> Command {
        let mut command = program("headroom");
        command.args(["--address", &self.address]).args(line);
        command
    }

    /// Starts `headroom` with these arguments.
    #[must_use]
    pub fn start(&self, line: &[&str]) -> Started {
        Started::new(self.command(line), self.workspace.path())
    }

    /// Runs `headroom` with these arguments and waits until it ends.
    #[must_use]
    pub fn headroom(&self, line: &[&str]) -> Done {
        self.start(line).done()
    }

    /// As [`Self::headroom`], for a command that has to succeed. Returns its output.
    ///
    /// # Panics
    /// It fails.
    pub fn expect_success(&self, line: &[&str]) -> String {
        let done = self.headroom(line);
        assert_eq!(done.code, 0, "{line:?}: {done:?}");
        done.out
    }

    /// Runs `headroom run` with these arguments and waits until it ends. The task gets 64 MiB
    /// unless the arguments say otherwise.
    #[must_use]
    pub fn run(&self, line: &[&str]) -> Done {
        self.headroom(&run_arguments(line))
    }

    /// Starts `headroom run` for a task with this name, and waits until the task runs.
    ///
    /// # Panics
    /// The command ended before that.
    #[must_use]
    pub fn run_named(&self, name: &str, line: &[&str]) -> Started {
        let mut started = self.start(&run_arguments(&[&["--name", name], line].concat()));
        wait_until(&format!("task {name} runs"), || {
            assert!(!started.has_ended(), "it ended: {}", started.err());
            self.task(name)["state"] == "running"
        });
        started
    }

    /// Waits until a task has processes and returns their ids. A task is already reported as
    /// running when its process is being started.
    #[must_use]
    pub fn task_pids(&self) -> BTreeSet<i32> {
        wait_for("a task's process", || {
            Some(self.workspace.cgroups.task_pids()).filter(|pids| !pids.is_empty())
        })
    }

    /// Waits until no container has a process or a directory.
    pub fn wait_until_empty(&self) {
        wait_until("no container is left", || self.workspace.cgroups.containers().is_empty());
    }
}

/// The arguments of `headroom run` for a task of 64 MiB, unless they say otherwise.
#[must_use]
pub fn run_arguments<'a>(line: &[&'a str]) -> Vec<&'a str> {
    let memory: &[&str] = if line.contains(&"--memory") { &[] } else { &["--memory", "64MiB"] };
    [&["run"], memory, line].concat()
}
