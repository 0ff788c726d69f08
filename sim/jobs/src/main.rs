//! `cargo xtask sim jobs`: the allocator's real job engine and core, with simulated agents and time.
#![forbid(unsafe_code)]

mod agent;
mod array;
mod bad_node;
mod checkpoints;
mod descriptions;
mod disturbances;
#[cfg(test)]
mod examples;
mod leader;
mod pipelines;
mod records;
mod services;
mod sharing;
mod sizes;
mod world;

use clap::{Parser, Subcommand, ValueEnum};
use headroom_sim::trace::{self, Format, Reading, Resource};
use headroom_types::resources::Amounts;
use services::Weather;
use std::{
    error::Error,
    fmt::Display,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

/// What a trace's 100 % stand for.
const WHOLE: Amounts = Amounts::of(2_000, 2_048_000);
const SERVICES: usize = 20;
/// The hostname of the first node, which the scenario `bad-node` breaks.
const BAD: &str = "node0";
/// By then the last leader has set that node aside.
const NOTICED: Duration = Duration::from_secs(40);

/// Runs jobs in a simulated cluster
#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask sim jobs")]
struct Arguments {
    #[command(subcommand)]
    run: Run,
    /// Break something, to see a check fail
    #[arg(long, global = true)]
    plant: Option<Planted>,
    /// Print the engine's commands and the exits of tasks
    #[arg(long, global = true)]
    verbose: bool,
}

#[derive(Debug, Subcommand)]
enum Run {
    /// Small clusters under random faults
    Faults {
        #[arg(long, default_value_t = 0)]
        first_seed: u64,
        #[arg(long, default_value_t = 1_000)]
        seeds: u64,
    },
    /// An array while leaders die, and one node or all fail its tasks
    BadNode {
        #[arg(long, default_value_t = 0)]
        first_seed: u64,
        #[arg(long, default_value_t = 200)]
        seeds: u64,
    },
    /// An array with checkpoints while tasks are preempted, nodes are cut off and leaders die
    Checkpoints {
        #[arg(long, default_value_t = 0)]
        first_seed: u64,
        #[arg(long, default_value_t = 1_000)]
        seeds: u64,
    },
    /// Every disturbance against every kind of job
    Disturbances {
        #[arg(long, default_value_t = 0)]
        first_seed: u64,
        #[arg(long, default_value_t = 1_000)]
        seeds: u64,
    },
    /// Sweeps, cron jobs and their consumers under tiny bounds, with drains, a full store and clock jumps
    Pipelines {
        #[arg(long, default_value_t = 0)]
        first_seed: u64,
        #[arg(long, default_value_t = 1_000)]
        seeds: u64,
    },
    /// Random commands of two users, whose answers are compared with a model
    Records {
        #[arg(long, default_value_t = 0)]
        first_seed: u64,
        #[arg(long, default_value_t = 10_000)]
        seeds: u64,
    },
    /// Four users share lent nodes while victims ignore their signal, leaders die, and owners return
    Sharing {
        #[arg(long, default_value_t = 0)]
        first_seed: u64,
        #[arg(long, default_value_t = 200)]
        seeds: u64,
    },
    /// 1,000 services of 3 on 100 agents are all changed, and leaders die
    Update,
    /// An array of 10,000 on 100 agents
    Array,
    /// 20 services without sizes use what Google's trace says (format gcd)
    Sizes {
        trace: PathBuf,
        /// So many runs, each with other services from all over the trace
        #[arg(long, default_value_t = 5)]
        runs: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Planted {
    /// The instances of a service are replaced together
    AllAtOnce,
    /// An instance that may overlap with its successor is killed first
    StopFirst,
    /// A new leader takes all tasks for lost
    Hasty,
    /// No task is ended
    NoKills,
    /// A change that does not get well stays
    NoWayBack,
    /// The progress of tasks is not durable
    NothingStored,
    /// Sizes stay as they were guessed
    NoResizes,
    /// Attempts are not durable
    AttemptsNotStored,
    /// All users share the names of jobs
    SharedNames,
    /// A start that a node has failed counts as the task's failure
    StartsCharged,
    /// Each exit seems to come from another node
    NodesNotRecognized,
    /// A node that was set aside gets no task again
    NeverTriedAgain,
    /// One node's failures are taken for successes
    FailuresOverlooked,
    /// The directory of a preempted task is not saved
    LastCheckpointSkipped,
    /// No result gets into the store
    ResultsRefused,
    /// The records of results are not durable
    ResultsNotStored,
    /// Results expire by a wall clock that has jumped
    ClockTrusted,
    /// A node is removed with the only copy of results
    RemovalForced,
    /// A task lacks one of the results that its job takes
    InputIncomplete,
    /// Nothing is preempted for fairness
    NoPreemption,
    /// Each role that a user invents gives them another share
    SharesByRole,
    /// A preemption counts as the task's failure
    PreemptionsCharged,
    /// An exit with 85 after the signal of a preemption counts as the task's own request
    EmptyCheckpointFails,
    /// Only the exit status counts, and not what the node has observed
    FactsIgnored,
    /// A task is preempted although all have their shares
    Restless,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Violation {
    #[error("only {serve} instances of service {service} serve at {at:?}")]
    TooFew { service: usize, serve: usize, at: Duration },
    #[error("task {task} runs twice at {at:?}")]
    Twice { task: String, at: Duration },
    #[error("in the end, {right} tasks are as they should be; one that is not: {wrong:?}")]
    NotSettled { right: usize, wrong: Option<String> },
    #[error("{difference}, after:\n{history}")]
    WrongAnswer { difference: String, history: String },
    #[error("a failed start or a preemption has used a retry at {at:?}")]
    RetryCharged { at: Duration },
    #[error("a healthy job of the kind {kind:?} has failed at {at:?}: {cause:?}")]
    JobFailed { kind: disturbances::JobKind, cause: Option<String>, at: Duration },
    #[error("task {task} has succeeded with only {done} steps of its work")]
    Incomplete { task: String, done: String },
    #[error("task {task} was retried on the node that had failed it")]
    SameNode { task: String },
    #[error("the bad node is not set aside at {at:?}")]
    NotSetAside { at: Duration },
    #[error("{node} is set aside at {at:?}, although no other node does better")]
    WronglySetAside { node: String, at: Duration },
    #[error("the bad node has not been tried again at {at:?}")]
    NotTriedAgain { at: Duration },
    #[error("task {task} starts from step {found}, although it had got to {owed}")]
    WorkLost { task: String, found: u64, owed: u64 },
    #[error("the result of {task} is lost at {at:?}: {problem}")]
    ResultLost { task: String, problem: &'static str, at: Duration },
    #[error("the input of job {job} is wrong: {problem}")]
    WrongInput { job: u64, problem: &'static str },
    #[error("in the end, {user} holds {held} CPUs, and is owed {owed}")]
    BelowShare { user: &'static str, held: u64, owed: u64 },
    #[error("task {task} is preempted at {at:?}, although nobody needs that")]
    NeedlessPreemption { task: String, at: Duration },
    #[error("refused: {0}")]
    Refused(String),
}

impl Violation {
    fn refused(why: impl Display) -> Self {
        Self::Refused(why.to_string())
    }
}

fn main() -> ExitCode {
    let Arguments { run, plant: planted, verbose } = Arguments::parse();
    leader::IS_TRACED.store(verbose, std::sync::atomic::Ordering::Relaxed);
    let ran = match run {
        Run::Faults { first_seed, seeds } => faults(first_seed..first_seed + seeds, planted),
        Run::Records { first_seed, seeds } => answers(first_seed..first_seed + seeds, planted),
        Run::BadNode { first_seed, seeds } => bad_nodes(first_seed..first_seed + seeds, planted),
        Run::Checkpoints { first_seed, seeds } => {
            resumptions(first_seed..first_seed + seeds, planted)
        }
        Run::Disturbances { first_seed, seeds } => {
            verdicts(first_seed..first_seed + seeds, planted)
        }
        Run::Pipelines { first_seed, seeds } => results(first_seed..first_seed + seeds, planted),
        Run::Sharing { first_seed, seeds } => shares(first_seed..first_seed + seeds, planted),
        Run::Update => update(planted),
        Run::Array => placements(planted),
        Run::Sizes { trace, runs } => days(&trace, runs, planted),
    };
    ran.inspect_err(|error| eprintln!("error: {error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

type Ran = Result<(), Box<dyn Error>>;

fn faults(seeds: std::ops::Range<u64>, planted: Option<Planted>) -> Ran {
    let (mut leaders, mut batched) = (0, 0);
    for seed in seeds.clone() {
        let failed = |what, violation| format!("seed {seed}, {what}: {violation}");
        let scenario = services::Scenario::of_seed(seed, planted);
        leaders += scenario.run(seed).map_err(|it| failed("services", it))?.leaders;
        let array = array::Scenario::small(planted).run(seed).map_err(|it| failed("array", it))?;
        batched += usize::from(array.has_batches);
    }
    if batched == 0 {
        return Err(format!("seeds {seeds:?}: no array had a batch; try more seeds").into());
    }
    println!(
        "seeds {seeds:?}: no violation; services had {leaders} leaders; {batched} arrays had batches"
    );
    Ok(())
}

fn bad_nodes(seeds: std::ops::Range<u64>, planted: Option<Planted>) -> Ran {
    for seed in seeds.clone() {
        let scenario = bad_node::Scenario::of_seed(seed, planted);
        scenario
            .run(seed)
            .map_err(|violation| format!("seed {seed}, {scenario:?}: {violation}"))?;
    }
    println!("seeds {seeds:?}: no violation");
    Ok(())
}

fn resumptions(seeds: std::ops::Range<u64>, planted: Option<Planted>) -> Ran {
    let run = |seed| {
        checkpoints::run(seed, planted).map_err(|violation| format!("seed {seed}: {violation}"))
    };
    let resumed = seeds.clone().map(run).sum::<Result<usize, _>>()?;
    println!("seeds {seeds:?}: no violation; {resumed} attempts began with a checkpoint");
    Ok(())
}

fn verdicts(seeds: std::ops::Range<u64>, planted: Option<Planted>) -> Ran {
    let mut coverage = disturbances::Coverage::new();
    for seed in seeds.clone() {
        disturbances::run(seed, planted, &mut coverage)
            .map_err(|violation| format!("seed {seed}: {violation}"))?;
    }
    let gaps = disturbances::gaps(&coverage);
    if !gaps.is_empty() {
        return Err(format!("seeds {seeds:?}: no violation, but these never met: {gaps:?}").into());
    }
    println!(
        "seeds {seeds:?}: no violation; {} hits in {} pairs of a disturbance and a kind of job, at least {} in each",
        coverage.values().sum::<usize>(),
        coverage.len(),
        coverage.values().min().unwrap_or(&0)
    );
    Ok(())
}

fn results(seeds: std::ops::Range<u64>, planted: Option<Planted>) -> Ran {
    let mut coverage = pipelines::Coverage::default();
    for seed in seeds.clone() {
        pipelines::run(seed, planted, &mut coverage)
            .map_err(|violation| format!("seed {seed}: {violation}"))?;
    }
    let pipelines::Coverage { results, inputs, resumptions, refusals, removed_nodes } = coverage;
    println!(
        "seeds {seeds:?}: no violation; {results} successes, {inputs} attempts with input, {resumptions} with a \
         checkpoint, {refusals} refused commands, {removed_nodes} removed nodes"
    );
    Ok(())
}

fn shares(seeds: std::ops::Range<u64>, planted: Option<Planted>) -> Ran {
    let run = |seed| {
        let scenario = sharing::Scenario::of_seed(seed, planted);
        scenario.run(seed).map_err(|violation| format!("seed {seed}, {scenario:?}: {violation}"))
    };
    let preempted = seeds.clone().map(run).sum::<Result<usize, _>>()?;
    println!("seeds {seeds:?}: no violation; {preempted} tasks were preempted");
    Ok(())
}

fn answers(seeds: std::ops::Range<u64>, planted: Option<Planted>) -> Ran {
    for seed in seeds.clone() {
        records::run(seed, planted).map_err(|violation| format!("seed {seed}: {violation}"))?;
    }
    println!("seeds {seeds:?}: no wrong answer");
    Ok(())
}

fn update(planted: Option<Planted>) -> Ran {
    let weather = Weather::Leaders;
    let scenario = services::Scenario {
        services: 1_000,
        agents: 100,
        weather,
        has_sick: false,
        starts_first: false,
        planted,
    };
    let services::Outcome { leaders, took, fewest } = scenario.run(0)?;
    println!("{leaders} leaders; at least {fewest} of 3 served; all in order after {took:?}");
    Ok(())
}

fn placements(planted: Option<Planted>) -> Ran {
    let scenario = array::Scenario { size: 10_000, agents: 100, deaths: 0, planted };
    let runs = (0..5).map(|seed| scenario.run(seed)).collect::<Result<Vec<_>, _>>()?;
    if runs.iter().any(|run| !run.has_batches) {
        return Err("an array had no batch".into());
    }
    let mut times: Vec<_> = runs.iter().map(|run| run.deciding).collect();
    times.sort_unstable();
    let rate = f64::from(scenario.size) / times[times.len() / 2].as_secs_f64();
    println!("{rate:.0} placements a second, with their ends; the median of {times:.2?}");
    Ok(())
}

fn days(path: &Path, runs: usize, planted: Option<Planted>) -> Ran {
    let read = |resource| {
        trace::read(path, &Reading { format: Format::Gcd, resource, step: None, only: None })
    };
    let (cpus, memory) = (read(Resource::Cpu)?, read(Resource::Memory)?);
    let service = |(cpus, memory): (&trace::Series, &trace::Series)| {
        let part = |of: u64, used: f32, limit: f32| (of as f64 * f64::from(used / limit)) as u64;
        let both = cpus.used.iter().zip(&memory.used).map(|(busy, full)| {
            let mib = part(WHOLE.memory_milli_mib(), *full, memory.limit);
            Amounts::of(part(WHOLE.cpus_milli(), *busy, cpus.limit), mib)
        });
        both.collect()
    };
    for run in 0..runs {
        let all = cpus.series.iter().zip(&memory.series);
        let apart = (cpus.series.len() / SERVICES).max(1);
        let services = all.skip(run * apart / runs).step_by(apart).take(SERVICES).map(service);
        let recording = sizes::Recording { step: cpus.step, services: services.collect() };
        let outcome = recording.run(Duration::from_secs(1), planted)?;
        println!(
            "held per used (CPUs, memory) {:.2?}; use above the size {:.4?}; ends for memory \
             (first hour, later) {:?}",
            outcome.held_per_used(),
            outcome.uncovered_share(),
            outcome.memory_ends
        );
    }
    Ok(())
}
