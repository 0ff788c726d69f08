//! All suites. `cargo xtask test`, its help and `cargo xtask release` read this table.

use anyhow::Result;
use clap::{ValueEnum, builder::PossibleValue};
use headroom_test_support::Tool::{
    self, Apt, Chromium, Cpio, CppCompiler, Debootstrap, Go, Iptables, Jdk, Maven, Micromamba,
    Node, PythonHeaders, PythonVenv, QemuArm, QemuX86,
};

use super::{
    arm64, closed, compose, first_run, fresh_debian, fuzz, java, lent, mesos, ml, packages,
    product, prometheus, python, server, slurm, sources, store, upgrade, web_ui, yarn,
};
use crate::{ignored_tests, vm};
use InRelease::{Alone, Covered, Parallel};

#[derive(Clone, Copy)]
pub(crate) struct Suite {
    pub(crate) name: &'static str,
    alias: Option<&'static str>,
    about: &'static str,
    run: fn() -> Result<()>,
    /// Besides those of the ordinary tests.
    pub(crate) tools: &'static [Tool],
    pub(crate) in_release: InRelease,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum InRelease {
    Alone,
    /// It needs one core and no idle machine, so two of its kind run at once.
    Parallel,
    /// Other suites have all its tests.
    Covered,
}

/// In the order of a release. `yarn` downloads Hadoop for later ones. Of the parallel ones, the longest come first.
#[rustfmt::skip]
pub(crate) const SUITES: &[Suite] = &[
    suite("sources", "checks the GitHub workflows, and the advisories of dependencies",
        sources::run, &[Micromamba, PythonVenv]),
    suite("fresh-debian", "runs the README's two commands on a fresh Debian 12, as a user and as root",
        fresh_debian::run, &[Debootstrap]),
    suite("first-run", "runs them in a container, and beside a workstation's Docker and Headroom",
        first_run::run, &[Debootstrap, Iptables]),
    suite("packages", "installs, upgrades and purges the packages while tasks run",
        packages::run, &[Apt, Debootstrap]),
    suite("upgrade", "upgrades from the last release while its jobs run",
        upgrade::run, &[Apt]),
    suite("product", "runs only the tests that start `headroom`",
        product::run, &[]),
    suite("security", "tries what callers have no right to, and prints each refusal",
        product::run_security, &[]).in_release(Covered),
    suite("python", "lints and type-checks the Python sources, and runs the Python client",
        python::run, &[PythonVenv]),
    suite("images", "runs an image of Debian with Python, and its guide",
        python::run_images, &[Debootstrap, Micromamba, PythonVenv]),
    suite("notebook", "runs scikit-learn, Jupyter and CPython's tests with the Python client; 25 minutes",
        python::run_notebook, &[Apt, Chromium, Node, PythonVenv]),
    suite("compose", "compares containers with those of Docker Compose",
        compose::run, &[Micromamba]),
    suite("web-ui", "uses the web UI in a browser; screenshots go to target/tmp/screenshots",
        web_ui::run, &[Chromium, Node]).alias("page"),
    suite("prometheus", "evaluates the dashboard's queries, and makes each alert fire",
        prometheus::run, &[Apt]),
    suite("s3", "runs the store on SeaweedFS",
        store::run, &[Micromamba]),
    suite("store-sizes", "stores 100,000 results, and one of 5 GiB; 90 minutes",
        store::run_sizes, &[Micromamba]),
    suite("store-latency", "measures small results with 50 ms for each S3 request",
        store::run_latency, &[Micromamba]),
    suite("mesos", "runs Toil, and frameworks written with four of Mesos' client libraries",
        mesos::run, &[Go, Node, PythonHeaders, PythonVenv]),
    suite("spark", "runs Apache Spark 3.5; downloads 320 MB",
        || java::run("spark").map(drop), &[Jdk, PythonVenv]),
    suite("spark4", "runs Apache Spark 4; downloads 450 MB",
        || java::run("spark4").map(drop), &[Jdk, PythonVenv]),
    suite("spark-submit", "runs `headroom spark-submit` with both on the reference cluster",
        java::run_submit, &[Jdk, PythonVenv]),
    suite("spark-speed", "measures it beside Spark's own cluster manager",
        java::run_speed, &[Jdk, PythonVenv]),
    suite("flink", "runs Apache Flink 1.13; downloads 530 MB",
        || java::run("flink").map(drop), &[Jdk, PythonVenv]),
    suite("yarn", "runs Hadoop's jobs on YARN, and TeraSort on two lent nodes; downloads 200 MB",
        yarn::run, &[Jdk, Maven, PythonVenv]),
    suite("mpi-and-ml", "runs LightGBM, XGBoost and an MPI program on gangs",
        ml::run, &[PythonVenv]).alias("ml"),
    suite("pytorch", "trains with `sbatch --nodes 2` and `torchrun`",
        python::run_pytorch, &[Micromamba]),
    suite("slurm", "runs Slurm's clients, and compares answers with Debian's Slurm",
        slurm::run, &[Apt, Maven, Micromamba, PythonVenv]),
    suite("slurm-short", "runs only Dask and submitit",
        slurm::run_short, &[PythonVenv]).in_release(Covered),
    suite("closed", "runs published frameworks beside a closed cluster",
        closed::run, &[Go, Jdk, Maven, Node, PythonHeaders, PythonVenv]),
    suite("lent", "runs them and the disk guard on the reference cluster; after `yarn`",
        lent::run, &[Go, Jdk, Maven, Node, PythonHeaders, PythonVenv]),
    suite("sharing", "has five users share twelve lent nodes, and prints how long they wait",
        lent::run_sharing, &[]),
    suite("mixed-sizes", "runs 200 tasks with exact sizes and without any, and prints both times",
        lent::run_sizes, &[]),
    suite("three-users", "runs Spark, Hadoop and PyTorch at once beside nginx, and prints its latency",
        lent::run_three_users, &[Apt, Jdk, Maven, Micromamba, PythonVenv]),
    suite("drill", "kills allocator and agent 25 times each under short tasks",
        product::run_drill, &[]),
    suite("lent-drill", "runs all kinds of jobs under random faults, with one allocator and with three; 15 minutes",
        lent::run_drill, &[]),
    suite("failover", "kills 100 leading allocators, and cuts and slows links; 20 minutes",
        product::run_failover, &[Go, Node, PythonHeaders, PythonVenv]).alias("ha"),
    suite("soak", "runs jobs for an hour with kills, and for an hour without",
        lent::run_soak, &[]),
    suite("cgroup-v2", "runs the kernel tests on cgroup v2 in qemu, as `cargo xtask vm` does",
        vm::run_all, &[Apt, Cpio, QemuX86]).in_release(Parallel),
    suite("production", "runs the guard on Debian 13 with swap, NUMA, LVM and NFS in qemu",
        server::run_production, &[Debootstrap, QemuX86]).in_release(Parallel),
    suite("stock-server", "uses the package on a stock Debian in qemu",
        server::run_stock, &[Debootstrap, QemuX86]).in_release(Parallel),
    suite("server", "runs `stock-server` and `production`",
        server::run, &[Debootstrap, QemuX86]).in_release(Covered),
    suite("arm64", "uses the packages for arm64 in qemu",
        arm64::run, &[Debootstrap, QemuArm]).in_release(Parallel),
    suite("fuzz", "fuzzes each parser for a minute",
        fuzz::run, &[CppCompiler]).in_release(Parallel),
];

const fn suite(
    name: &'static str,
    about: &'static str,
    run: fn() -> Result<()>,
    tools: &'static [Tool],
) -> Suite {
    Suite { name, alias: None, about, run, tools, in_release: Alone }
}

impl Suite {
    /// Runs the suite, or names the tools that this machine lacks for it.
    pub(crate) fn run(&self) -> Result<()> {
        // A variable can name the program that micromamba would install.
        let required = self.tools.iter().copied().filter(|tool| *tool != Micromamba);
        ignored_tests::declare_tools(Vec::from_iter(required))?;
        (self.run)()
    }

    const fn alias(self, alias: &'static str) -> Self {
        Self { alias: Some(alias), ..self }
    }

    const fn in_release(self, in_release: InRelease) -> Self {
        Self { in_release, ..self }
    }
}

impl ValueEnum for Suite {
    fn value_variants<'a>() -> &'a [Self] {
        SUITES
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(self.name).aliases(self.alias).help(self.about))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_and_alias_selects_its_own_suite() {
        for suite in SUITES {
            for word in suite.alias.into_iter().chain([suite.name]) {
                assert_eq!(Suite::from_str(word, false).map(|it| it.name), Ok(suite.name));
            }
        }
        assert!(Suite::from_str("serve", false).is_err());
    }
}
