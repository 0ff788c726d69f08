//! `headroom lending trial`: an experiment on a running node. Lent tasks run and are paused by turns, and
//! the programs that they must not disturb are compared.
//!
//! Two windows of time make a pair, in random order: one beside lent tasks, one alone. Only windows of one
//! pair are compared, so that the time of day does not matter. Whatever ends this command, the agent lets
//! lent tasks go on soon after.

mod probe;
mod report;
mod source;

pub(crate) use source::Source;

use std::hash::{BuildHasher as _, RandomState};
use std::ops::Add as _;
use std::time::Duration;

use headroom_proto::v1::AgentState;
use headroom_trial::resources;
use headroom_trial::window::{Pair, Window};
use tokio::time::sleep;

use self::probe::Probe;
use crate::duration;
use crate::failure::Failure;
use crate::render::io_record::IoRecord;
use crate::render::output::{Output, note};
use crate::signals::Signals;
use report::Report;

/// A trial has about this many windows, if they are neither too short nor too long.
const WINDOWS: u32 = 120;
const SHORTEST: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(15);
/// With fewer pairs there is no interval.
const LEAST_PAIRS: u32 = 3;
/// The agent ends the observation by itself after a window and this time.
const LEASE: Duration = Duration::from_secs(10);
/// A window has at least this many steps: the agent reports once in each.
const STEPS: u32 = 5;
/// The allocator may be busy when a report comes.
const REPORT: Duration = Duration::from_millis(500);

/// What to try.
#[derive(Debug)]
pub(crate) struct TrialOptions<'a> {
    pub(crate) node: Option<&'a str>,
    pub(crate) time: Duration,
    pub(crate) probe: Option<&'a str>,
}

pub(crate) async fn trial(
    options: &TrialOptions<'_>,
    source: Source<'_>,
    output: Output,
) -> Result<(), Failure> {
    let step = source.step().await?.min(LONGEST);
    let shortest = SHORTEST.max(step * STEPS);
    let length = (options.time / WINDOWS).clamp(shortest, LONGEST.max(shortest));
    let pairs =
        u32::try_from(options.time.as_millis() / (2 * length).as_millis()).unwrap_or(u32::MAX);
    if pairs < LEAST_PAIRS {
        let least = duration::print(2 * LEAST_PAIRS * shortest);
        let text = format!(
            "{} is too short for a comparison; it needs {least}",
            duration::print(options.time)
        );
        return Err(Failure::Usage(text));
    }
    let node = find_node(options.node, source).await?;
    let probe = options.probe.map(Probe::start).transpose()?;
    let (mut signals, _third_signal) = Signals::listen()?;
    let mut trial = Trial { source, node, length, step, probe, last: None, pairs: Vec::new() };
    note(format_args!(
        "headroom: compares {pairs} pairs of windows of {} on {}; Ctrl-C stops it early",
        duration::print(length),
        trial.node.hostname
    ));
    let ended = tokio::select! {
        ended = trial.run(pairs) => ended,
        _ = signals.next() => Ok(Some("you stopped it".to_owned())),
    };
    let resumed = trial.observe(Duration::ZERO, false).await;
    let why = ended?;
    resumed?;
    let report = Report::of(&trial.node.hostname, length, &trial.pairs, why);
    let record = report.record();
    if !record.rows.is_empty()
        && let Source::Allocator(client) = source
        && let Err(status) = client.operator().record_trial(record).await
    {
        note(format_args!("headroom: the web UI will not show this trial: {}", status.message()));
    }
    output.either(&report, || report.page(output))
}

/// Why a window says nothing about lent work.
#[derive(Debug, thiserror::Error)]
enum NoLentWork {
    #[error("no lent task runs there any more")]
    Gone,
    #[error("lent tasks were paused there, by the node's owner or for lack of memory")]
    Paused,
}

struct Trial<'a> {
    source: Source<'a>,
    node: AgentState,
    length: Duration,
    step: Duration,
    probe: Option<Probe>,
    /// The node at the end of the last window.
    last: Option<AgentState>,
    pairs: Vec<Pair>,
}

impl Trial<'_> {
    /// Returns why it ended early, if it did.
    async fn run(&mut self, pairs: u32) -> Result<Option<String>, Failure> {
        self.observe(LEASE, false).await?;
        sleep(REPORT + self.step).await;
        self.last = Some(self.source.sample(&self.node).await?.0);
        for _ in 0..pairs {
            let alone_first = RandomState::new().hash_one(()).is_multiple_of(2);
            let first = self.window(alone_first).await?;
            let second = self.window(!alone_first).await?;
            let (first, second) = match (first, second) {
                (Ok(first), Ok(second)) => (first, second),
                (Err(why), _) | (_, Err(why)) => return Ok(Some(why.to_string())),
            };
            let (alone, beside_lent) = if alone_first { (first, second) } else { (second, first) };
            self.pairs.push(Pair { beside_lent, alone });
            if let Some(harmed) = resources::clearly_harmed(&self.pairs) {
                return Ok(Some(format!("{harmed} is clearly worse off beside lent work")));
            }
        }
        Ok(None)
    }

    async fn window(&mut self, alone: bool) -> Result<Result<Window, NoLentWork>, Failure> {
        self.observe(self.length + LEASE, alone).await?;
        if let Some(probe) = &self.probe {
            probe.begin();
        }
        sleep(self.length).await;
        let answers = self.probe.as_ref().map(Probe::take);
        let (now, lent) = self.source.sample(&self.node).await?;
        let paused = now.owners.as_ref().is_some_and(|owners| owners.lent_is_paused);
        if alone && !paused {
            return Err(cannot_pause(&now.hostname));
        }
        let window = Window {
            lent_disk_bytes_per_s: lent
                .iter()
                .filter_map(IoRecord::disk_bytes_per_s)
                .fold(0.0, f64::add),
            lent_network_bytes_per_s: lent
                .iter()
                .filter_map(IoRecord::network_bytes_per_s)
                .fold(0.0, f64::add),
            ..Window::between(self.last.as_ref(), &now, alone, answers)
        };
        self.last = Some(now);
        Ok(if lent.is_empty() {
            Err(NoLentWork::Gone)
        } else if paused && !alone {
            Err(NoLentWork::Paused)
        } else {
            Ok(window)
        })
    }

    async fn observe(&self, time: Duration, pause_lent: bool) -> Result<(), Failure> {
        self.source.observe(&self.node, time, pause_lent).await
    }
}

/// The node to try it on, if lent tasks run there.
async fn find_node(name: Option<&str>, source: Source<'_>) -> Result<AgentState, Failure> {
    let (node, lent) = source.sample(&source.find(name).await?).await?;
    if lent.is_empty() {
        let text = format!(
            "no lent task runs on {}, so there is nothing to compare; start some with \
             `headroom run --detach --revocable`, then try again",
            node.hostname
        );
        return Err(Failure::Usage(text));
    }
    Ok(node)
}

fn cannot_pause(node: &str) -> Failure {
    let message = format!(
        "{node} did not pause its lent tasks; its agent's log has the reason. `headroom owners` still \
         shows how long each service waits, and how often a lent task ran instead"
    );
    Failure::Call { action: "cannot compare", message }
}
