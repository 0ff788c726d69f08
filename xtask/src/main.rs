//! Headroom's chores: `cargo xtask <chore>`. Each lives in its file; this one only dispatches.

mod architecture;
mod bench;
mod build_ebpf;
mod demo;
mod dist;
mod harm;
mod ignored_tests;
mod install;
mod install_tools;
mod job_bench;
mod libmesos;
mod prebuilt;
mod python_client;
mod release;
mod runner;
mod setup;
mod shipped;
mod sim;
mod spark_jar;
mod strip;
mod suites;
mod system;
mod tally;
mod test;
#[cfg(test)]
mod tidy;
mod toolchain;
mod tools;
mod vm;
mod workspace;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Headroom's chores.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    chore: Chore,
}

#[derive(Subcommand)]
enum Chore {
    /// Install what building the kernel programs needs. Everything else builds with stable Rust alone.
    Setup(setup::Arguments),
    /// Build the kernel programs and write agent-ebpf/prebuilt.
    BuildEbpf(build_ebpf::Arguments),
    /// Show lending and reclaim on this machine, with metrics: the first thing to run.
    Demo(demo::Arguments),
    /// The service of the demo (it starts it itself).
    #[command(hide = true)]
    DemoService(demo::ServiceArguments),
    /// Measure: latency of offers, cost of a context switch, the agent's CPU and memory.
    Bench(bench::Arguments),
    /// The workloads of `bench harm` (it starts them itself).
    #[command(hide = true, subcommand)]
    HarmWorkload(harm::Workload),
    /// Run the allocator's core in simulated clusters under faults; `--help` lists the options.
    #[command(disable_help_flag = true)]
    Sim(sim::Arguments),
    /// Build libmesos.so, with which Spark and Flink run on Headroom.
    Libmesos(libmesos::Arguments),
    /// Build headroom-spark.jar, with which Spark 4 runs on Headroom.
    SparkJar(spark_jar::Arguments),
    /// Make an archive, a .deb and an .rpm for glibc 2.28 and later, and the Python wheel.
    Dist(dist::Arguments),
    /// Build all packages, and run the suites that CI leaves out against them. It resumes where it was interrupted.
    Release(release::Arguments),
    /// Fail if the committed kernel programs are older than their sources.
    CheckEbpf,
    /// Run all tests; prints the reason for each skipped one.
    Test(test::Arguments),
    /// Install all tools that the tests use with apt-get, as root. Debian starts Docker, Redis and a registry.
    InstallTools(install_tools::Arguments),
    /// Runs one test, and removes what it leaves behind (the test runner starts it itself).
    #[command(hide = true)]
    Supervise(runner::supervisor::Arguments),
    /// Run what depends on the kernel on another one, with cgroup v2 only, in an emulated machine.
    Vm(vm::Arguments),
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        // Not `Debug`: that adds a backtrace where RUST_BACKTRACE is set.
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> anyhow::Result<()> {
    match Arguments::parse().chore {
        Chore::Setup(arguments) => setup::run(&arguments),
        Chore::BuildEbpf(arguments) => build_ebpf::run(&arguments),
        Chore::Demo(arguments) => demo::run(&arguments),
        Chore::DemoService(arguments) => demo::run_service(&arguments),
        Chore::Bench(arguments) => bench::run(&arguments),
        Chore::HarmWorkload(workload) => workload.run(),
        Chore::Sim(arguments) => sim::run(&arguments),
        Chore::Libmesos(arguments) => libmesos::run(&arguments),
        Chore::SparkJar(arguments) => spark_jar::run(&arguments),
        Chore::Dist(arguments) => dist::run(&arguments),
        Chore::Release(arguments) => release::run(&arguments),
        Chore::CheckEbpf => prebuilt::check(),
        Chore::Test(arguments) => test::run(&arguments),
        Chore::InstallTools(arguments) => install_tools::run(&arguments),
        Chore::Supervise(arguments) => runner::supervisor::run(&arguments),
        Chore::Vm(arguments) => vm::run(&arguments),
    }
}
