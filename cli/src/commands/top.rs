//! `headroom top`: a live view of nodes and tasks.

mod history;
mod keys;
mod once;
mod palette;
mod popup;
mod rows;
mod screen;
mod state;
mod tables;
mod view;

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Args;
use headroom_proto::v1::Cluster;
use tokio::sync::mpsc;

use crate::client::Client;
use crate::duration;
use crate::failure::Failure;
use crate::render::output::Output;
use state::TopState;

/// Watch nodes and tasks live: requests, usage, forecasts, lending and waiting
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom top
  headroom top --once                     one snapshot, for a script or a ticket
  headroom top --json --interval 5s       a line of JSON every five seconds

Keys: arrows select, Tab changes the list, / filters tasks, l shows a task's output, w says why it
waits, k kills it after confirmation, Enter shows one node's tasks, c m t n sort, ? explains, q quits.

Columns: CPU and MEMORY are what there is (nodes) or was requested (tasks); REQ requested, LENT lent,
USED measured, FCST the forecast peak, of nodes without lent work; in milliseconds of the last second:
WAIT waited for a CPU, summed over threads, P99 of single waits, THR stopped by a quota.
On a wide terminal: LAT and SYNC, mean milliseconds of a disk request and of an fsync; for each second
DISK and NET bytes, and RFLT, pages read again after their eviction from the page cache.
A dash is what could not be measured, or did not occur.")]
pub(crate) struct TopArgs {
    /// Print once and return
    #[arg(long)]
    once: bool,
    /// Refresh interval
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = interval)]
    interval: Duration,
}

/// A shorter interval shows nothing new, because agents report once per step.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(100);

fn interval(text: &str) -> Result<Duration, String> {
    match duration::parse(text)? {
        interval if interval < SHORTEST_INTERVAL => Err("must be at least 100ms".into()),
        interval => Ok(interval),
    }
}

pub(crate) async fn top(args: &TopArgs, client: &Client, output: Output) -> Result<(), Failure> {
    if args.once {
        return once::print(&client.cluster_and_owners().await?, output);
    }
    if output.json {
        loop {
            once::print(&client.cluster_and_owners().await?, output)?;
            tokio::time::sleep(args.interval).await;
        }
    }
    if !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        let text = "top needs a terminal; without one use `headroom top --once` or --json";
        return Err(Failure::Usage(text.into()));
    }
    let board = TopState::new(client.address().to_string(), client.cluster_and_owners().await?);
    screen::show(board, &mut snapshots(client, args.interval), client, output.color).await
}

/// Reads the cluster's state repeatedly. At most the two newest states are kept.
fn snapshots(client: &Client, interval: Duration) -> mpsc::Receiver<Result<Cluster, Failure>> {
    let (tell, snapshots) = mpsc::channel(2);
    let client = client.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(interval).await;
            if tell.send(client.cluster_and_owners().await.map_err(Failure::from)).await.is_err() {
                return;
            }
        }
    });
    snapshots
}
