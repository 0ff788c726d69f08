//! `headroom simulate`: what lending would win and risk, on a trace. It needs no allocator.

use std::io::{self, IsTerminal};

use clap::{Args, Subcommand};
use headroom_sim::{forecast, long_jobs, packing, schedule, sizes};

use crate::failure::Failure;
use crate::render::output::Output;

/// Replay a trace, to estimate the gain and risk of lending
#[derive(Debug, Args)]
pub(crate) struct SimulateArgs {
    #[command(subcommand)]
    what: Simulation,
}

#[derive(Debug, Subcommand)]
enum Simulation {
    #[command(after_help = FORECAST_HELP)]
    Forecast(Box<forecast::Arguments>),
    #[command(after_help = SCHEDULE_HELP)]
    Schedule(Box<schedule::Arguments>),
    #[command(after_help = PACK_HELP)]
    Pack(Box<packing::Arguments>),
    #[command(after_help = LONG_JOBS_HELP)]
    LongJobs(Box<long_jobs::Arguments>),
    #[command(after_help = SIZES_HELP)]
    Sizes(Box<sizes::Arguments>),
}

const FORECAST_HELP: &str = "\
Examples:
  headroom simulate forecast --trace mine.csv --format csv --machines 40
  headroom simulate forecast --trace rnd-2013-08-cpumem.csv.xz --format bitbrains --capacity 124800 --plot out.svg
  headroom simulate forecast --trace GCD_VMs.tar.gz --format gcd --resource mem --horizon 6h --predictor max,vpa";

const SCHEDULE_HELP: &str = "\
Examples:
  headroom simulate schedule
  headroom simulate schedule --trace jobs.swf --format swf --node-sizes 20x80,48x12
  headroom simulate schedule --trace surf_week-tasks.csv.xz --format surf --nodes 125
  headroom simulate schedule --trace surf_week-tasks.csv.xz --format surf --nodes 125 --policy fcfs --reclaim off
  headroom simulate schedule --trace mine.csv --format csv --nodes 40 --node-cpus 16 --bound-slot 1m --json";

const PACK_HELP: &str = "\
Example:
  headroom simulate pack --pods openb_pod_list_default.csv.xz --nodes openb_node_list_all_node.csv.xz";

const LONG_JOBS_HELP: &str = "\
Examples:
  headroom simulate long-jobs --trace rnd-2013-08-cpumem.csv.xz --format bitbrains
  headroom simulate long-jobs --trace mine.csv --format csv --node-cpus 32 --demand 50 --checkpoint 30m";

const SIZES_HELP: &str = "\
Examples:
  headroom simulate sizes --trace surf_week-tasks.csv.xz --format surf --nodes 125
  headroom simulate sizes --trace GCD_VMs.tar.gz --format gcd --nodes 80 --sizing request,use,no-memory";

pub(crate) fn simulate(args: &SimulateArgs, output: Output) -> Result<(), Failure> {
    let (mut text, json, progress) = (Vec::new(), output.json, io::stderr().is_terminal());
    let out = &mut text;
    match &args.what {
        Simulation::Forecast(arguments) => {
            forecast::run(arguments, &mut forecast::RunContext { out, json, progress })?;
        }
        Simulation::Schedule(arguments) => {
            schedule::run(arguments, &mut schedule::RunContext { out, json, progress })?;
        }
        Simulation::Pack(arguments) => {
            packing::run(arguments, &mut packing::RunContext { out, json })?
        }
        Simulation::LongJobs(arguments) => long_jobs::run(arguments, out, json)?,
        Simulation::Sizes(arguments) => sizes::run(arguments, out, json)?,
    }
    output.line(String::from_utf8_lossy(&text).trim_end())
}
