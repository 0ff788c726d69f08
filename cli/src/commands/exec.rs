//! `headroom exec`: runs a command beside a task's own.

pub(crate) mod session;

use std::time::Duration;

use clap::{Args, builder::NonEmptyStringValueParser};
use headroom_proto::v1::JobKind;

use crate::client::Client;
use crate::commands::job::service;
use crate::exit;
use crate::failure::Failure;
use crate::job_client::{self, Target};
use crate::signals::Signals;
use crate::task_lookup;
use session::{Rights, Streams, attend};

/// Run a command in a running task, with its user, environment and limits
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom exec -it shop-web-1 sh
  headroom exec -i shop-db-1 psql -U postgres < dump.sql
  headroom exec -it -u root web sh      a service of the compose.yaml in this directory
  headroom exec shop/web ls             a service of the job shop
  headroom exec --debug train py-spy dump --pid 2

The exit code is the command's, or as of `headroom run`. The command is killed when this one exits.")]
pub(crate) struct ExecArgs {
    #[command(flatten)]
    streams: Streams,
    /// Framework ID, if several frameworks have a task of that name
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    /// Run as this user: one in the container's image, or one that you may run tasks as
    #[arg(short, long, value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// Let the command trace an isolated task, as py-spy, strace and gdb do; it can then open no sockets
    #[arg(long, conflicts_with = "user")]
    debug: bool,
    /// Task ID, JOB/SERVICE, or a service of the Compose project in this directory
    #[arg(value_name = "TASK")]
    task: String,
    /// The command and its arguments
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    command: Vec<String>,
}

pub(crate) async fn exec(args: &ExecArgs, client: &Client) -> Result<u8, Failure> {
    args.streams.check()?;
    let (task, framework) = target(&args.task, args.framework.as_deref(), client).await?;
    let (mut signals, _) = Signals::listen()?;
    let rights = match &args.user {
        Some(user) => Rights::OfUser(user.clone()),
        None if args.debug => Rights::Debugger,
        None => Rights::OfTask,
    };
    tokio::select! {
        code = attend(client, (&task, &framework), args.streams, args.command.clone(), rights) => code,
        signal = signals.next() => Ok(exit::of_signal(signal)),
    }
}

/// The task and its framework. An active task of this name comes before a service. A gang stands for its first task.
pub(crate) async fn target(
    name: &str,
    framework: Option<&str>,
    client: &Client,
) -> Result<(String, String), Failure> {
    let named = (name.to_owned(), framework.unwrap_or_default().to_owned());
    if framework.is_some() {
        return Ok(named);
    }
    let own = job_client::find(client, name, None).await?;
    let is_one_or_array = |it: &Target| it.task.is_some() || it.job.kind() == JobKind::Array;
    match own.filter(|target| !target.state().is_final()) {
        Some(target) if is_one_or_array(&target) => {
            return job_client::task_ids(client, name, None).await;
        }
        Some(Target { job, .. }) if job.kind() == JobKind::Gang => {
            return Ok((format!("{}-0", job.name), job.framework_id));
        }
        _ => {}
    }
    let found = task_lookup::find(client, name, "", Duration::ZERO).await?;
    if found.is_some_and(|found| found.end().is_none()) {
        return Ok(named);
    }
    Ok(service::running_task(client, name).await?.unwrap_or(named))
}
