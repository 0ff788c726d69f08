//! `headroom run -it`: the task only holds a place, and the command runs in it as with `headroom exec`.

use std::future::pending;
use std::time::Duration;

use headroom_proto::v1::SignalTaskRequest;
use nix::sys::signal::Signal;
use tokio::sync::watch;

use super::args::{Mode, RunArgs};
use crate::client::Client;
use crate::commands::exec::session::{self, Streams};
use crate::commands::job::attach::Running;
use crate::exit;
use crate::failure::Failure;
use crate::render::outcome::RunOutcome;

/// A command that a signal has ended may have ended with its task, whose update says more.
const LAST_UPDATE: Duration = Duration::from_secs(1);

pub(super) fn check(args: &RunArgs) -> Result<(), Failure> {
    let problem = if !args.streams.are_wanted() {
        return Ok(());
    } else if args.mode() != Mode::Foreground || args.starts_again() || args.task.stdin {
        "-i and -t need this command to stay: leave out --detach, --queue, --stdin and the like"
    } else if args.task.command.is_empty() {
        "-i and -t need a command, such as `sh`"
    } else {
        return args.streams.check();
    };
    Err(Failure::Usage(problem.to_owned()))
}

/// Runs the command once the task runs. Without one it never returns.
pub(super) async fn attend(
    client: &Client,
    command: Option<(Streams, Vec<String>)>,
    mut running: watch::Receiver<Running>,
) -> Result<RunOutcome, Failure> {
    let Some((streams, argv)) = command else { return pending().await };
    let task = running.wait_for(|tasks| !tasks.is_empty()).await.ok();
    let Some((task_id, framework_id)) = task.and_then(|tasks| tasks.clone().pop_first()) else {
        return pending().await;
    };
    let code =
        session::attend(client, (&task_id, &framework_id), streams, argv, session::Rights::OfTask)
            .await?;
    // The task then exits by itself, and is recorded as finished and not as killed.
    let release = SignalTaskRequest { task_id, framework_id, signal: Signal::SIGALRM as i32 };
    let is_released = code == exit::OK && client.operator().signal_task(release).await.is_ok();
    if is_released || code > exit::SIGNAL_BASE {
        tokio::time::sleep(LAST_UPDATE).await;
    }
    Ok(RunOutcome::quiet(code))
}
