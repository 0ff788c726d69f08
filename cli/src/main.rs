//! The command line `headroom`. This file only parses arguments and dispatches. Each command has
//! its own file.

mod amount;
mod client;
mod commands;
mod confirm;
mod constraint;
mod duration;
mod exec_stream;
mod exit;
mod failure;
mod foreign_files;
mod help;
mod inputs;
mod job_client;
mod local_node;
mod log_reader;
mod malloc;
mod quantities;
#[cfg(test)]
mod reference;
mod render;
mod retry;
mod sign_in;
mod signals;
mod state_dirs;
mod task_lookup;
mod this_machine;
mod user;
mod waiting;
mod watchdog;

use std::env;
use std::pin::Pin;
use std::process::ExitCode;

use clap::Parser;
use headroom_agent::{
    daemon::init,
    link::{puller, store_relay, uploader},
};
use headroom_agent_runtime::supervisor;
use headroom_client::Allocators;
use nix::sys::{signal::Signal, stat};

use crate::commands::run::args::Mode;
use crate::commands::{
    Command, agent, agents, allocator, completions, cp, doctor, down, events, exec, forward,
    frameworks, gang, inspect, invite, job, join, kill, lending, limit, local, logs, maintenance,
    manual, members, owners, processes, proxy, ps, queue, quota, registry, reserve, roles, run,
    secret, secure, simulate, slurm, spark, status, top, up, usage, version, wait, why, yarn,
};
use crate::failure::Failure;
use crate::render::output::{self, ColorChoice, Output};

/// Heading of the common flags in `--help`.
const GLOBAL: &str = "Global options";

/// A cluster resource manager that lends reserved but idle resources
#[derive(Debug, Parser)]
#[command(name = "headroom", version, after_long_help = exit::HELP, max_term_width = 100)]
#[command(propagate_version = true, disable_help_subcommand = true, subcommand_required = true)]
struct Cli {
    /// Allocator address: one URL, several separated by commas, or zk://HOST,HOST/PATH [default: where you are signed
    /// in, else http://127.0.0.1:5050]
    #[arg(long, global = true, help_heading = GLOBAL, env = "HEADROOM_ADDRESS")]
    #[arg(value_name = "ADDRESS", hide_env_values = true)]
    address: Option<Allocators>,
    /// Print JSON, or JSON lines if the command streams
    #[arg(long, global = true, help_heading = GLOBAL)]
    json: bool,
    /// Colour: auto (on a terminal, unless NO_COLOR is set), always or never
    #[arg(long, global = true, help_heading = GLOBAL, value_enum, value_name = "WHEN")]
    #[arg(default_value = "auto", hide_possible_values = true)]
    color: ColorChoice,
    #[command(subcommand)]
    command: Command,
}

fn main() -> ExitCode {
    // This must come first: the spawner forks, so there must be no async runtime and no other
    // thread.
    if supervisor::is_spawner() {
        // SAFETY: nothing has started a thread or opened a file yet.
        return unsafe { supervisor::run_spawner(&headroom_agent_docker::Docker) };
    }
    if uploader::is_uploader() {
        return uploader::run();
    }
    if store_relay::is_relay() {
        return store_relay::run();
    }
    if puller::is_puller() {
        return puller::run();
    }
    let arguments: Vec<_> = env::args_os().collect();
    if let Some(code) = slurm::run_command(&arguments).or_else(|| spark::run_internal(&arguments)) {
        return code.into();
    }
    completions::answer();
    let cli = help::parse(arguments);
    let output = Output::new(cli.json, cli.color);
    let failed = |failure: Failure| {
        output::report(&failure, failure.code(), output);
        failure.code().into()
    };
    if matches!(cli.command, Command::Up(_) | Command::Join(_) | Command::Agent(_)) {
        // As systemd has it. The users of tasks have to pass through the agent's directories; secrets have own modes.
        stat::umask(stat::Mode::S_IWGRP | stat::Mode::S_IWOTH);
    }
    if let Some(ended) = run_daemon(&cli.command) {
        return ended.unwrap_or_else(failed);
    }
    if matches!(cli.command, Command::Up(_) | Command::Join(_))
        && let Ok(Some(code)) = init::run_as_child()
    {
        return code;
    }
    let has_task = match &cli.command {
        Command::Run(args) => args.mode() == Mode::Foreground,
        Command::Gang(args) => args.mode() == Mode::Foreground,
        Command::SparkSubmit(args) => args.runs_driver_as_job(),
        _ => false,
    };
    // Before the async runtime and its threads, too.
    let address = match sign_in::resolve(cli.address.clone()) {
        Ok(address) => address,
        Err(failure) => return failed(failure),
    };
    if has_task && watchdog::start(&address, watchdog::ATTEMPTS_WITH_LEASE) {
        return exit::OK.into();
    }
    let is_run = cli.command.has_exit_code_of_task();
    end(dispatch(cli.command, &address, output), is_run, output)
}

/// Reports a failure, and returns the program's exit code.
fn end(done: Result<u8, Failure>, is_run: bool, output: Output) -> ExitCode {
    match done {
        Ok(code) => code.into(),
        // As a local command would end.
        Err(failure) if failure.is_closed_pipe() && is_run => {
            exit::of_signal(Signal::SIGPIPE as i32).into()
        }
        Err(failure) if failure.is_closed_pipe() => exit::OK.into(),
        Err(failure) => {
            let code = if is_run { failure.code_of_run() } else { failure.code() };
            output::report(&failure, code, output);
            code.into()
        }
    }
}

/// Runs the commands that are daemons, which make their own runtimes and use no other allocator.
fn run_daemon(command: &Command) -> Option<Result<ExitCode, Failure>> {
    match command {
        Command::Allocator(args) => Some(allocator::allocator(args)),
        Command::Agent(args) => Some(agent::agent(args)),
        _ => None,
    }
}

fn dispatch(command: Command, address: &Allocators, output: Output) -> Result<u8, Failure> {
    match command {
        Command::Completions(args) => completions::completions(&args, output)?,
        Command::Down(args) => down::down(&args, output)?,
        Command::Manual => manual::manual(output)?,
        Command::Simulate(args) => simulate::simulate(&args, output)?,
        Command::Slurm(args) => slurm::slurm(&args, output)?,
        Command::Version => version::version(output)?,
        Command::Key(args) => members::key(&args, output)?,
        Command::Secure(args) if args.is_local() => secure::replace_key(&args, output)?,
        command => {
            let runtime = tokio::runtime::Runtime::new()
                .map_err(|source| Failure::Io { action: "cannot start", source })?;
            // Behind a pointer, or it is compiled again for each kind of tokio's schedulers.
            let asking: Pin<Box<dyn Future<Output = _>>> = Box::pin(ask(command, address, output));
            let answer = runtime.block_on(asking);
            // A thread can be blocked in a write to a pipe that no one reads.
            runtime.shutdown_background();
            return answer;
        }
    }
    Ok(exit::OK)
}

/// Runs the commands that need an allocator.
async fn ask(mut command: Command, address: &Allocators, output: Output) -> Result<u8, Failure> {
    match &mut command {
        Command::Run(args) => return run::run(args, address, output).await,
        Command::Gang(args) => return gang::gang(args, address, output).await,
        Command::SparkSubmit(args) => return spark::submit(args, address, output).await,
        Command::Up(args) => return up::up(args, output).await.map(|()| exit::OK),
        Command::Proxy(args) => {
            return proxy::proxy(args, address, output).await.map(|()| exit::OK);
        }
        Command::Doctor(args) => return doctor::doctor(args, output).await,
        Command::Job(args) => return job::job(args, address, output).await,
        Command::Join(args) => return join::join(args, output).await.map(|()| exit::OK),
        Command::Registry(args) => {
            return registry::registry(args, address, output).await.map(|()| exit::OK);
        }
        Command::Yarn(args) => return yarn::yarn(args, address, output).await.map(|()| exit::OK),
        _ => {}
    }
    let local = local::flag_of(&command);
    if let Some(flag) = local.filter(|flag| flag.is_set()) {
        return local::run(&command, flag, output).await.map(|()| exit::OK);
    }
    let connected = match &command {
        Command::Wait(_) => retry::connect(address, None, output).await,
        Command::Logs(args) if args.follow => retry::connect(address, None, output).await,
        _ => retry::connect_to_leader(address, output).await,
    };
    let client = match (connected, local) {
        (Err(failure), Some(flag)) if failure.is_about_a_member() => {
            output::note(
                "headroom: this shell is not signed in to a cluster, so this is only about this node (--local)",
            );
            return local::run(&command, flag, output).await.map(|()| exit::OK);
        }
        (connected, _) => connected?,
    };
    match &command {
        Command::Invite(args) => invite::invite(args, &client, output).await?,
        Command::Members => members::members(&client, output).await?,
        Command::Grant(args) => members::grant(args, &client, output).await?,
        Command::Revoke(args) => members::revoke(args, &client, output).await?,
        Command::Token(args) => members::token(args, &client, output).await?,
        Command::Secret(args) => secret::secret(args, &client, output).await?,
        Command::Secure(args) => secure::secure(args, &client, output).await?,
        Command::Ca => members::authority(&client, output).await?,
        Command::Ps(args) => ps::ps(args, &client, output).await?,
        Command::Logs(args) => logs::logs(args, &client, output).await?,
        Command::Wait(args) => return wait::wait(args, &client, output).await,
        Command::Inspect(args) => inspect::inspect(args, &client, output).await?,
        Command::Processes(args) => processes::processes(args, &client, output).await?,
        Command::Exec(args) => return exec::exec(args, &client).await,
        Command::Cp(args) => cp::cp(args, &client).await?,
        Command::Forward(args) => forward::forward(args, &client, output).await?,
        Command::Kill(args) => kill::kill(args, &client, output).await?,
        Command::Queue(args) => queue::queue(args, &client, output).await?,
        Command::Usage(args) => usage::usage(args, &client, output).await?,
        Command::Why(args) => return why::why(args, &client, output).await,
        Command::Status(_) => status::status(&client, output).await?,
        Command::Top(args) => top::top(args, &client, output).await?,
        Command::Events(args) => events::events(args, &client, output).await?,
        Command::Owners(args) => owners::owners(args, &client, output).await?,
        Command::Lending(args) => lending::lending(args, &client, output).await?,
        Command::Roles => roles::roles(&client, output).await?,
        Command::Role(args) => roles::role(args, &client, output).await?,
        Command::Quota(args) => quota::quota(args, &client, output).await?,
        Command::Limit(args) => limit::limit(args, &client, output).await?,
        Command::Reservations => reserve::reservations(&client, output).await?,
        Command::Reserve(args) => reserve::reserve(args, &client, output).await?,
        Command::Unreserve(args) => reserve::unreserve(args, &client, output).await?,
        Command::Volume(args) => reserve::volume(args, &client, output).await?,
        Command::Agents => agents::agents(&client, output).await?,
        Command::Deactivate(args) => agents::deactivate(args, &client, output).await?,
        Command::Drain(args) => agents::drain(args, &client, output).await?,
        Command::Reactivate(args) => agents::reactivate(args, &client, output).await?,
        Command::Gone(args) => agents::gone(args, &client, output).await?,
        Command::Maintenance(args) => maintenance::maintenance(args, &client, output).await?,
        Command::Frameworks => frameworks::frameworks(&client, output).await?,
        Command::Teardown(args) => frameworks::teardown(args, &client, output).await?,
        // These commands are dispatched elsewhere.
        Command::Run(_)
        | Command::Gang(_)
        | Command::Up(_)
        | Command::Allocator(_)
        | Command::Agent(_)
        | Command::Join(_)
        | Command::Doctor(_)
        | Command::Proxy(_)
        | Command::Key(_)
        | Command::Job(_)
        | Command::Registry(_)
        | Command::Yarn(_)
        | Command::Completions(_)
        | Command::Down(_)
        | Command::Manual
        | Command::Simulate(_)
        | Command::Slurm(_)
        | Command::SparkSubmit(_)
        | Command::Version => {}
    }
    Ok(exit::OK)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_has_a_sentence_of_help() {
        for command in help::command().get_subcommands() {
            assert!(command.get_about().is_some(), "{}", command.get_name());
        }
    }

    #[test]
    fn global_flags_stand_anywhere() {
        let cli = Cli::try_parse_from(["headroom", "ps", "--json", "--address", "node7"]);
        let cli = cli.expect("a line");
        assert!(cli.json);
        assert_eq!(cli.address.expect("an address").to_string(), "http://node7:5050");
        assert!(Cli::try_parse_from(["headroom"]).is_err());
    }
}
