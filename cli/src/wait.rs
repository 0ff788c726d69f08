//! `headroom wait`: waits until a task ends, and returns the same exit code as `run`.

use std::time::Duration;

use clap::Args;

use crate::client::Client;
use crate::failure::Failure;
use crate::job::ends;
use crate::naming;
use crate::output::Output;
use crate::patience::Patience;
use crate::run::{ending, event_writer::EventWriter};

/// How long one call waits for the end.
const CALL: Duration = Duration::from_secs(15);
/// Pause before the next call if the last one failed.
const RETRY: Duration = Duration::from_millis(500);

/// Wait until a task has ended, and return its exit code
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  headroom run --detach --name job -- ./crunch && headroom wait job

Exit codes are those of `headroom run`; 4: there is no such task.")]
pub(crate) struct WaitArgs {
    /// The task's id, or the name of a job with several tasks
    #[arg(value_name = "TASK")]
    task: String,
    /// The framework's id, where several have a task of that name
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
}

pub(crate) async fn wait(args: &WaitArgs, client: &Client, output: Output) -> Result<u8, Failure> {
    let mut framework = args.framework.clone().unwrap_or_default();
    let (mut patience, mut was_there) = (Patience::default(), false);
    loop {
        match naming::find(client, &args.task, &framework, CALL).await {
            Ok(Some(found)) => {
                // Another task may get the name.
                framework.clone_from(&found.task.framework_id);
                if let Some(status) = found.end() {
                    let ending = ending::of(&status, false);
                    EventWriter::new(output, false, &args.task).ending(&ending);
                    return Ok(ending.code);
                }
                (patience, was_there) = (Patience::default(), true);
                continue;
            }
            // After a restart, the allocator knows the task again when its agent is back.
            Ok(None) if was_there && patience.bears(output) => {}
            Ok(None) => {
                let Some(ending) = ends::wait(client, &args.task, output).await? else {
                    return Err(naming::unknown(client, "task", &args.task).await);
                };
                EventWriter::new(output, false, &args.task).ending(&ending);
                return Ok(ending.code);
            }
            Err(failure) if failure.is_temporary() && patience.bears(output) => {}
            Err(failure) => return Err(failure),
        }
        tokio::time::sleep(RETRY).await;
    }
}
