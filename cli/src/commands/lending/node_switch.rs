//! `headroom lending on`, `off`, `pause` and `drain` with `--local`: the node's own switch.

use std::path::Path;
use std::time::{Duration, Instant};

use headroom_agent::daemon::{lending_switch, teardown};
use headroom_agent_core::local_lending::{Restriction, Switch};
use headroom_server::clock::since_1970;
use serde::Serialize;
use tokio::time::sleep;

use crate::failure::Failure;
use crate::local_node::Node;
use crate::render::output::Output;
use crate::{amount, duration};

/// A pause keeps the tasks' memory, so one that is forgotten has to end.
const DEFAULT_PAUSE: Duration = Duration::from_secs(600);
/// The agent needs at most a second, unless a task is stuck in the kernel.
const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Less is not worth the owner's attention.
const MIN_NAMED_BYTES: u64 = 1 << 20;

#[derive(Serialize)]
struct Record<'a> {
    state_dir: &'a Path,
    /// `on`, `off`, `paused` or `draining`.
    lending: &'static str,
    agent_runs: bool,
    /// In milliseconds since 1970.
    until_ms: Option<i64>,
    /// What killed tasks have left on a tmpfs or in shared memory.
    left_memory_bytes: Option<u64>,
}

/// Adds a restriction for `time`, or for good. `None` lifts all.
pub(super) async fn set(
    node: &Node,
    restriction: Option<Restriction>,
    time: Option<Duration>,
    output: Output,
) -> Result<(), Failure> {
    let is_pause = restriction == Some(Restriction::Paused);
    if is_pause && !node.agent_runs() {
        return Err(node.without_answer());
    }
    let time = time.or(is_pause.then_some(DEFAULT_PAUSE));
    lending_switch::set(&node.state_dir, restriction.map(|it| switch(it, time)))
        .map_err(|source| Failure::Io { action: "cannot set this node's switch", source })?;
    let lending = lending_switch::current(&node.state_dir, None);
    let until = lending
        .until
        .map(|_| format!(" ({})", lending_switch::describe(lending)))
        .unwrap_or_default();
    let mut left_memory_bytes = None;
    let (word, mut text) = match lending.restriction {
        None => ("on", resume(node)?.to_owned()),
        Some(Restriction::Paused) => {
            wait_for_pause(node).await?;
            ("paused", format!("lent tasks are frozen, and none starts{until}"))
        }
        Some(Restriction::Draining) => (
            "draining",
            format!(
                "lent tasks may finish, and none starts{until}; `headroom ps --local` lists them"
            ),
        ),
        Some(_) => {
            left_memory_bytes = kill_lent_tasks(node).await?;
            ("off", format!("this node lends nothing, and no lent task runs{until}"))
        }
    };
    if let Some(bytes) = left_memory_bytes.filter(|bytes| *bytes >= MIN_NAMED_BYTES) {
        text += &format!(
            "\n{} of memory did not come back: tasks without isolation have left files on a tmpfs such as /tmp or /dev/shm",
            amount::memory((bytes >> 20) as f64)
        );
    }
    let until_ms = lending.until.map(|until| until.as_millisecond());
    let record = Record {
        state_dir: &node.state_dir,
        lending: word,
        agent_runs: node.agent_runs(),
        until_ms,
        left_memory_bytes,
    };
    output.either(&record, || text)
}

fn switch(restriction: Restriction, time: Option<Duration>) -> Switch {
    let until_ms =
        time.and_then(|time| duration::millis(since_1970().saturating_add(time)).try_into().ok());
    let until_ms = until_ms.unwrap_or(Switch::FOR_GOOD);
    match restriction {
        Restriction::Paused => Switch { paused_until_ms: until_ms, ..Switch::default() },
        Restriction::Draining => Switch { draining_until_ms: until_ms, ..Switch::default() },
        _ => Switch { off_until_ms: until_ms, ..Switch::default() },
    }
}

/// An agent that has crashed during a pause has left its tasks frozen.
fn resume(node: &Node) -> Result<&'static str, Failure> {
    let Ok(Some(lock)) = lending_switch::lock_unless_agent_runs(&node.state_dir) else {
        return Ok(
            "this node lends again, as far as its hours and the allocator's switches allow it",
        );
    };
    teardown::thaw_lent_tasks(&node.state_dir, &lock).map_err(|error| Failure::Call {
        action: "lending is on, but lent tasks may be frozen",
        message: error.to_string(),
    })?;
    Ok("this node lends again when its agent starts")
}

/// Returns when they are gone, with the memory that they have left.
async fn kill_lent_tasks(node: &Node) -> Result<Option<u64>, Failure> {
    let failed = |message| Failure::Call {
        action: "lending is off, but not all lent tasks have exited",
        message,
    };
    if let Ok(Some(lock)) = lending_switch::lock_unless_agent_runs(&node.state_dir) {
        return teardown::kill_lent_tasks(&node.state_dir, &lock)
            .map_err(|error| failed(error.to_string()));
    }
    let started = Instant::now();
    while let Some(task) = node.tasks()?.into_iter().find(|task| task.is_lent) {
        if started.elapsed() > TIMEOUT {
            return Err(failed(format!("{} still runs; see the agent's log", task.id)));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(node.try_state().await.ok().flatten().and_then(|state| state.lent_shared_memory_bytes))
}

/// A deploy script goes on as soon as this command returns.
async fn wait_for_pause(node: &Node) -> Result<(), Failure> {
    let started = Instant::now();
    let is_paused =
        || lending_switch::current(&node.state_dir, None).restriction == Some(Restriction::Paused);
    while is_paused() && !node.state().await?.is_frozen {
        if started.elapsed() > TIMEOUT {
            let message = "the agent has not frozen them; its log has the reason".to_owned();
            return Err(Failure::Call { action: "cannot pause lent tasks", message });
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
