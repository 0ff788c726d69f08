//! `headroom run`: one command somewhere in the cluster, as if it ran here. An ordinary framework
//! with one task.

pub(crate) mod args;
pub(crate) mod attendance;
pub(crate) mod constraint;
mod docker;
pub(crate) mod ending;
pub(crate) mod event_writer;
mod folder;
pub(crate) mod follow;
mod here;
mod interactive;
mod learnt;
mod meanwhile;
mod missing;
mod name;
pub(crate) mod passing;
mod placement;
pub(crate) mod plan;
pub(crate) mod queued;
pub(crate) mod task_run;
pub(crate) mod upload;
pub(crate) mod user;
mod values;
mod variables;

use serde_json::json;
use tokio::sync::watch;

use self::args::RunArgs;
use self::attendance::Attendance;
use self::ending::Ending;
use self::event_writer::EventWriter;
use self::plan::Plan;
use self::task_run::TaskRun;
use crate::client::Client;
use crate::exit;
use crate::failure::Failure;
use crate::guard;
use crate::output::Output;
use crate::patience;
use crate::signals::Signals;
use headroom_framework::{Allocators, Framework};

/// Adds to a plan what can't be known, or would be used up, before the allocator answers.
async fn complete(
    plan: &mut Plan,
    args: &RunArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    plan.choose_user(&args.task, client).await?;
    if args.task.here {
        here::stay(plan, client).await?;
    }
    plan.read_input()?;
    if !args.detach && output.is_joined() {
        plan.join_outputs();
    }
    if args.starts_again() {
        learnt::size(plan, args, client).await;
        plan.start_again(args.restart, args.retries.unwrap_or_default());
    }
    Ok(())
}

pub(crate) async fn run(
    args: &RunArgs,
    address: &Allocators,
    output: Output,
) -> Result<u8, Failure> {
    let mut plan = Plan::of(args)?;
    interactive::check(args)?;
    let client = patience::connect(address, args.task.timeout, output).await?;
    complete(&mut plan, args, &client, output).await?;
    if args.is_queued() {
        return queued::run(plan, args, &client, output).await;
    }
    attend(plan, args, &client, output).await
}

/// Runs the task, and stays until it has ended or is detached.
async fn attend(
    mut plan: Plan,
    args: &RunArgs,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    let command = args.streams.are_wanted().then(|| plan.hold_place());
    let (signals, impatience) = Signals::listen()?;
    let events = EventWriter::new(output, args.task.verbose, &plan.task_id);
    passing::pass_on(client, &plan, &watch::Sender::new([plan.task_id.clone()].into()), &events);
    let framework = Framework::new(client, plan.framework.clone());
    let attendance = Attendance::new(&plan, &events, signals, args.task.timeout);
    let mut task_run = TaskRun::new(&plan, framework, &events, attendance, args.detach);
    let running = task_run.running.subscribe();
    let ended = tokio::select! {
        ended = task_run.run() => ended,
        ended = interactive::attend(client, &plan, args.streams, command, running) => ended,
        // Even where a call hangs.
        Ok(signal) = impatience => Ok(Ending::left(signal)),
    };
    let detached = args.detach && ended.as_ref().is_ok_and(|ending| ending.code == exit::OK);
    if !detached && task_run.framework().teardown().await {
        guard::dismiss();
    }
    let mut ending = ended?;
    if ending.hint.is_none() && task_run.has_failed(&ending) {
        ending.hint = missing::hint(&args.task, &plan.uploads).map(Into::into);
    }
    if detached {
        let framework_id = task_run.framework().id();
        let record = json!({
            "event": "detached", "task_id": plan.task_id, "framework_id": framework_id,
        });
        output.either(&record, || plan.task_id.clone())?;
        return Ok(exit::OK);
    }
    events.ending(&ending);
    Ok(ending.code)
}
