//! `headroom run`: one command somewhere in the cluster, as if it ran here. An ordinary framework
//! with one task.

pub(crate) mod args;
pub(crate) mod constraint;
mod default_size;
mod docker;
pub(crate) mod event_writer;
mod folder;
pub(crate) mod follow;
pub(crate) mod foreground;
mod here;
mod interactive;
mod lines;
mod missed_exit;
mod missing_files;
pub(crate) mod outcome;
mod placement;
pub(crate) mod plan;
pub(crate) mod queued;
pub(crate) mod signal_forwarding;
pub(crate) mod stored_inputs;
pub(crate) mod task_run;
mod unread_input;
pub(crate) mod upload;
pub(crate) mod user;
mod virtual_env;

use std::path::Path;

use serde_json::json;
use tokio::sync::watch;

use self::args::RunArgs;
use self::event_writer::EventWriter;
use self::plan::Plan;
use self::task_run::TaskRun;
use crate::client::Client;
use crate::exit;
use crate::failure::Failure;
use crate::job::results;
use crate::output::{self, Output};
use crate::retry;
use crate::signals::Signals;
use crate::watchdog;
use foreground::Foreground;
use headroom_client::{Allocators, Framework};
use outcome::RunOutcome;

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
    if !args.detach && !args.is_queued() && output.is_joined() {
        plan.join_outputs();
    }
    plan.store_inputs(
        client,
        args.runs_many_times() || args.restart || args.retries.is_some(),
        output,
    )
    .await?;
    if args.starts_again() {
        default_size::size(plan, args, client).await;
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
    let lines = args.each_line.as_deref().map(lines::read).transpose()?;
    let client = retry::connect(address, args.task.timeout, output).await?;
    complete(&mut plan, args, &client, output).await?;
    if (args.detach || args.is_queued())
        && !output.json
        && let Some(hint) = virtual_env::hint(&args.task, &plan.uploads, exit::OK)
    {
        output::note(format_args!("headroom: {hint}"));
    }
    let code = match args.is_queued() {
        true => queued::run(plan, args, lines.unwrap_or_default(), &client, output).await?,
        false => attend(plan, args, &client, output).await?,
    };
    if !args.streams.are_wanted() && !args.task.stdin {
        unread_input::warn(output);
    }
    Ok(code)
}

/// Brings the task's results to this directory. If one is missing, the run is no success.
async fn fetch_outputs(
    ending: RunOutcome,
    task: (&str, &str),
    paths: &[String],
    client: &Client,
) -> RunOutcome {
    let mut is_whole = true;
    for path in paths {
        let is_partial = ending.code != exit::OK && Path::new(path).exists();
        let target = if is_partial { results::partial(path.as_ref()) } else { path.into() };
        let note = match results::copy(client, task, path, &target).await {
            Ok(()) if !is_partial => continue,
            Ok(()) => format!(
                "it is unchanged, because the task has failed; the task's is in {}",
                target.display()
            ),
            Err(why) => why.to_string(),
        };
        is_whole = false;
        output::note(format_args!("headroom: {path}: {note}"));
    }
    if is_whole { ending } else { ending.without_all_output() }
}

/// Runs the task, and stays until it has ended or is detached.
async fn attend(
    mut plan: Plan,
    args: &RunArgs,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    let command = args.streams.are_wanted().then(|| plan.hold_place());
    let (signals, third_signal) = Signals::listen()?;
    let events = EventWriter::new(output, args.task.verbose, &plan.task_id);
    signal_forwarding::pass_on(
        client,
        &plan,
        &watch::Sender::new([plan.task_id.clone()].into()),
        &events,
    );
    let framework = Framework::new(client, plan.framework.clone());
    let foreground = Foreground::new(&plan, &events, signals, args.task.timeout);
    let mut task_run = TaskRun::new(&plan, framework, &events, foreground, args.detach);
    let (running, running_id) = (task_run.running.subscribe(), task_run.running.subscribe());
    let ended = tokio::select! {
        ended = task_run.run() => ended,
        ended = interactive::attend(client, &plan, args.streams, command, running) => ended,
        // Even where a call hangs.
        Ok(signal) = third_signal => Ok(RunOutcome::left(signal)),
    };
    let detached = args.detach && ended.as_ref().is_ok_and(|ending| ending.code == exit::OK);
    if !detached && task_run.framework().finish(ended.as_ref().ok().map(|it| it.code)).await {
        watchdog::dismiss();
    }
    let mut ending = ended?;
    if ending.hint.is_none() && task_run.has_failed(&ending) {
        let hints = [
            missing_files::hint(&args.task, &plan.uploads),
            virtual_env::hint(&args.task, &plan.uploads, ending.code),
        ];
        ending.hint = hints
            .into_iter()
            .flatten()
            .reduce(|one, other| format!("{one}; {other}"))
            .map(Into::into);
    }
    let task = (plan.task_id.as_str(), task_run.framework().id());
    if !args.detach && !running_id.borrow().is_empty() {
        ending = fetch_outputs(ending, task, &args.outputs, client).await;
    }
    if detached {
        let record = json!({ "event": "detached", "task_id": task.0, "framework_id": task.1 });
        output.either(&record, || plan.task_id.clone())?;
        return Ok(exit::OK);
    }
    events.ending(&ending);
    Ok(ending.code)
}
