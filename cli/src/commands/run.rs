//! `headroom run`: one command somewhere in the cluster, as if it ran here. It submits a job, and attaches to it.

mod architecture;
pub(crate) mod args;
mod default_size;
mod docker;
mod here;
pub(crate) mod image;
mod interactive;
pub(crate) mod lent_default;
mod lines;
mod missing_files;
pub(crate) mod plan;
mod queued;
mod repetition;
mod requirements;
mod rows;
mod unread_input;
mod virtual_env;

use headroom_client::Allocators;
use serde_json::json;

use self::args::{Mode, RunArgs, TaskArgs};
use self::plan::Plan;
use crate::client::Client;
use crate::commands::job::attach::{Attachment, Options};
use crate::commands::job::print::EventWriter;
use crate::commands::job::{fetch, fetched, submit};
use crate::failure::Failure;
use crate::render::outcome::RunOutcome;
use crate::render::output::{self, Output};
use crate::retry::Retries;
use crate::signals::Signals;
use crate::{exit, retry};

pub(crate) async fn run(
    args: &mut RunArgs,
    address: &Allocators,
    output: Output,
) -> Result<u8, Failure> {
    interactive::check(args)?;
    let command = &args.task.command;
    if !output.json
        && command.iter().any(|it| it == ":::")
        && !command.iter().any(|it| it.contains("parallel"))
    {
        output::note(
            "headroom: `:::` is passed to the command; for one task per value, use --each-line FILE",
        );
    }
    // Only this node counts, and the default sizes depend on it.
    if args.task.here
        && !args.task.revocable
        && args.task.ports.is_none()
        && lent_default::choice().is_none()
    {
        let client = retry::connect(address, args.task.timeout, output).await?;
        args.task.revocable =
            Retries::default().call(|| crate::this_machine::find(&client)).await?.lends_only;
    }
    start(Plan::of(args)?, &args.task, address, output).await
}

/// Adds to a plan what can't be known, or would be used up, before the allocator answers. Then submits it.
pub(crate) async fn start(
    mut plan: Plan,
    args: &TaskArgs,
    address: &Allocators,
    output: Output,
) -> Result<u8, Failure> {
    let takes_input = plan.streams.is_some() || args.stdin;
    let hint = plan.hints.standard_input;
    if !takes_input && unread_input::has_data() {
        return Err(unread_input::refusal(hint));
    }
    let client = retry::connect(address, args.timeout, output).await?;
    plan.choose_user(args, &client).await?;
    plan.sweep.only_guaranteed = !args.revocable && lent_default::choice().is_some();
    if args.here {
        here::stay(&mut plan, &client).await?;
    }
    plan.job.earlier = submit::earlier_jobs(&client, &args.after, &args.after_any).await?;
    submit::add_sources(&client, &mut plan.job, &args.input_from, &args.after_any).await?;
    let source_folders =
        args.folders.iter().flat_map(|it| args.input_from.iter().map(|name| it.join(name)));
    for folder in
        source_folders.filter(|it| it.is_dir() && !fetched::is_fetched(it) && !output.json)
    {
        let folder = folder.display();
        output::note(format_args!(
            "headroom: the task gets the results of --input-from in place of {folder}"
        ));
    }
    plan.read_input()?;
    plan.store_inputs(&client, output).await?;
    default_size::size(&mut plan, args, &client).await;
    if plan.mode == Mode::Foreground && output.is_joined() {
        plan.join_outputs();
    }
    if plan.mode != Mode::Foreground
        && !output.json
        && let Some(hint) = virtual_env::hint(args, &plan.uploads, exit::OK)
    {
        output::note(format_args!("headroom: {hint}"));
    }
    let code = match plan.mode {
        Mode::Queued => queued::run(&plan, args, &client, output).await?,
        _ => attach(&mut plan, args, &client, output).await?,
    };
    // A slow writer has sent its first bytes only meanwhile.
    if !takes_input && code == exit::OK && unread_input::has_data() {
        return Err(unread_input::missed(&plan.task_id, hint));
    }
    Ok(code)
}

/// Stays until the job has finished or is detached.
async fn attach(
    plan: &mut Plan,
    args: &TaskArgs,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    let began = std::time::SystemTime::now();
    let command = plan.streams.map(|streams| (streams, plan.hold_place()));
    let (signals, third_signal) = Signals::listen()?;
    let events = EventWriter::new(output, args.verbose, &plan.task_id);
    let (name, detach) = (&plan.task_id, plan.mode == Mode::Detached);
    let max_restarts = plan.job.gang.as_ref().map(|gang| gang.max_restarts);
    let is_log = output.is_joined() || plan.policy.checkpoint.is_some() || plan.policy.always;
    let options =
        Options { name, detach, max_restarts, is_log, timeout: args.timeout, away: args.away };
    let mut attachment = Attachment::new(client, &events, options, signals);
    let running = attachment.running();
    let ended = tokio::select! {
        ended = attachment.run(plan.submission()) => ended,
        ended = interactive::attend(client, command, running) => ended,
        // Even where a call hangs.
        Ok(signal) = third_signal => Ok(RunOutcome::left(signal)),
    };
    let (job, code) = (attachment.job(), ended.as_ref().ok().map(|ending| ending.code));
    if detach && code == Some(exit::OK) {
        let record =
            json!({ "event": "detached", "task_id": name, "framework_id": job.framework_id });
        return output.either(&record, || name.clone()).map(|()| exit::OK);
    }
    attachment.leave(code).await;
    let mut ending = ended?;
    if let Some(attempt) = job.result.as_ref().and_then(|result| result.attempt.as_deref()) {
        let program = args.command.first().map_or("", String::as_str);
        ending.hint = plan.hints.after(attempt, program).or(ending.hint);
    }
    if ending.hint.is_none() && attachment.has_failed(&ending) {
        let hints = [
            missing_files::hint(args, &plan.uploads),
            virtual_env::hint(args, &plan.uploads, ending.code),
        ];
        let hints = hints.into_iter().flatten().reduce(|one, other| format!("{one}; {other}"));
        ending.hint = hints.map(Into::into);
    }
    if !detach && attachment.has_run() {
        let left_out = Vec::from_iter(plan.uploads.iter().flat_map(|it| it.left_out().to_vec()));
        let is_whole = tokio::select! {
            is_whole = fetch::after_run(job, ending.code, began, &left_out, client) => is_whole,
            Ok(()) = tokio::signal::ctrl_c() => false,
        };
        if !is_whole {
            ending = ending.without_all_output();
        }
    }
    events.ending(&ending);
    Ok(ending.code)
}
