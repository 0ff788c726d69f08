//! `headroom gang`: one command several times at once, each with its rank. An ordinary framework
//! whose tasks get their places together.

pub(crate) mod args;
mod detached;
mod foreground;
mod own_ip;

use self::args::GangArgs;
use self::foreground::GangRun;
use crate::failure::Failure;
use crate::output::Output;
use crate::retry;
use crate::run::event_writer::EventWriter;
use crate::run::foreground::Foreground;
use crate::run::outcome::RunOutcome;
use crate::run::plan::Plan;
use crate::run::signal_forwarding;
use crate::signals::Signals;
use crate::watchdog;
use headroom_client::{Allocators, Framework, scheduler};
use headroom_proto::jobs::GANG_PREFIX;

pub(crate) async fn gang(
    args: &GangArgs,
    address: &Allocators,
    output: Output,
) -> Result<u8, Failure> {
    args.check()?;
    let mut plan = Plan::of_task(args.name.as_deref(), args.detach, &args.task)?;
    plan.framework.name = format!("{GANG_PREFIX}{}", plan.task_id);
    plan.ports = plan.ports.max(1);
    let client = retry::connect(address, args.task.timeout, output).await?;
    plan.choose_user(&args.task, &client).await?;
    plan.read_input()?;
    plan.store_inputs(&client, args.max_restarts > 0, output).await?;
    if args.detach {
        return detached::run(plan, args, &client, output).await;
    }
    if output.is_joined() {
        plan.join_outputs();
    }
    let (signals, third_signal) = Signals::listen()?;
    let events = EventWriter::new(output, args.task.verbose, &plan.task_id);
    let framework = Framework::new(&client, plan.framework.clone());
    let foreground = Foreground::new(&plan, &events, signals, args.task.timeout);
    let mut gang_run = GangRun::new(args, &plan, framework, &events, foreground);
    signal_forwarding::pass_on(&client, &plan, &gang_run.running, &events);
    let ended = tokio::select! {
        ended = scheduler::run(&mut gang_run) => ended,
        // Even where a call hangs.
        Ok(signal) = third_signal => Ok(RunOutcome::left(signal)),
    };
    if gang_run.framework.finish(ended.as_ref().ok().map(|it| it.code)).await {
        watchdog::dismiss();
    }
    let ending = ended?;
    events.ending(&ending);
    Ok(ending.code)
}
