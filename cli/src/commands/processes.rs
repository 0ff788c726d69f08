//! `headroom processes`: the processes of a running task, and what they block on.

use clap::Args;
use headroom_proto::v1::{ProcessList, TaskProcess, exec_input::Input, exec_start::Action};
use prost::Message as _;
use serde_json::json;

use crate::client::Client;
use crate::exec_stream::ExecStream;
use crate::failure::Failure;
use crate::render::output::{Output, Tone};
use crate::render::table::{self, Column, Item};
use crate::{amount, commands::exec, duration};

/// List the processes of a running task, and what they block on
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom processes train
  headroom exec --debug train py-spy dump --pid 2     the stack of one of them")]
pub(crate) struct ProcessesArgs {
    /// Framework ID, if several frameworks have a task of that name
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    /// Task ID, JOB/SERVICE, or a service of the Compose project in this directory
    #[arg(value_name = "TASK")]
    task: String,
}

const COLUMNS: [Column; 5] = [
    Column::number("PID", 0),
    Column::number("CPU TIME", 1),
    Column::number("MEMORY", 2),
    Column::sentence("STATE", 34, 0),
    Column::sentence("COMMAND", 16, 0),
];

pub(crate) async fn processes(
    args: &ProcessesArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let (task, framework) = exec::target(&args.task, args.framework.as_deref(), client).await?;
    let stream = ExecStream::open(client, (&task, &framework), Action::ListProcesses(true)).await?;
    stream.input().send(Input::Closed(true)).await;
    let mut data = Vec::new();
    let mut errors = Vec::new();
    let code = stream.finish(&mut data, &mut errors).await?;
    let (0, Ok(ProcessList { processes })) = (code, ProcessList::decode(&data[..])) else {
        let message =
            String::from_utf8_lossy(&errors).trim().trim_start_matches("headroom: ").to_owned();
        return Err(Failure::Call { action: "cannot list its processes", message });
    };
    let record = |TaskProcess { pid, command, cpu_seconds, memory_mib, threads }: &TaskProcess| json!({ "pid": pid, "command": command, "cpu_seconds": cpu_seconds, "memory_mib": memory_mib, "threads": threads });
    let records: Vec<_> = processes.iter().map(record).collect();
    output.either(&json!({ "processes": records }), || {
        table::print(&COLUMNS, processes.iter().map(cells).collect(), table::room(), output)
    })
}

fn cells(process: &TaskProcess) -> Vec<Item> {
    let is_single = process.threads.values().sum::<u32>() == 1;
    let state = |(what, count): (&String, &u32)| {
        if is_single { what.clone() } else { format!("{what} ({count})") }
    };
    let states: Vec<_> = process.threads.iter().map(state).collect();
    vec![
        (process.pid.to_string(), Tone::Strong),
        (duration::print_millis((process.cpu_seconds * 1e3) as u64), Tone::Plain),
        (amount::memory(process.memory_mib), Tone::Plain),
        (states.join(", "), Tone::Plain),
        (table::clean(&process.command), Tone::Plain),
    ]
}
