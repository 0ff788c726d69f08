//! All suites. `cargo xtask test`, its help and `cargo xtask release` read this table.

use anyhow::Result;
use clap::{ValueEnum, builder::PossibleValue};

use super::{
    arm64, closed, compose, first_run, fuzz, java, lent, mesos, ml, packages, product, prometheus,
    python, server, slurm, sources, store, upgrade, web_ui, yarn,
};
use crate::{system::Tool, vm};
use InRelease::{Alone, Covered, Parallel};

#[derive(Clone, Copy)]
pub(crate) struct Suite {
    pub(crate) name: &'static str,
    alias: Option<&'static str>,
    about: &'static str,
    pub(crate) run: fn() -> Result<()>,
    /// Besides [`COMMON_TOOLS`].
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

/// What the tests' clusters and registries are made of.
pub(crate) const COMMON_TOOLS: [Tool; 9] = [
    ("/usr/share/java/zookeeper.jar", "zookeeper"),
    ("busybox", "busybox-static"),
    ("docker", "docker.io"),
    ("docker-registry", "docker-registry"),
    ("dockerd", "docker.io"),
    ("javac", "openjdk-17-jdk-headless"),
    ("openssl", "openssl"),
    ("skopeo", "skopeo"),
    ("umoci", "umoci"),
];
const APT: Tool = ("apt-get", "apt");
const CONDA: Tool = ("micromamba", "");
const CPIO: Tool = ("cpio", "cpio");
const DEBOOTSTRAP: Tool = ("debootstrap", "debootstrap");
const GO: Tool = ("go", "golang-go");
const MAVEN: Tool = ("mvn", "maven");
const MKE2FS: Tool = ("mke2fs", "e2fsprogs");
const NPM: Tool = ("npm", "npm");
const QEMU: Tool = ("qemu-system-x86_64", "qemu-system-x86");
const QEMU_ARM: Tool = ("qemu-system-aarch64", "qemu-system-arm");

/// In the order of a release. `yarn` downloads Hadoop for later ones. Of the parallel ones, the longest come first.
#[rustfmt::skip]
pub(crate) const SUITES: &[Suite] = &[
    suite("sources", "checks the GitHub workflows, and the advisories of dependencies",
        sources::run, &[CONDA]),
    suite("first-run", "runs the README's two commands on a clone, as root, as a user and in a container",
        first_run::run, &[DEBOOTSTRAP, ("iptables-save", "iptables")]),
    suite("packages", "installs, upgrades and purges the packages while tasks run",
        packages::run, &[DEBOOTSTRAP]),
    suite("upgrade", "upgrades from the last release while its jobs run",
        upgrade::run, &[CONDA]),
    suite("product", "runs only the tests that start `headroom`",
        product::run, &[]),
    suite("security", "tries what callers have no right to, and prints each refusal",
        product::run_security, &[]).in_release(Covered),
    suite("python", "lints and type-checks the Python sources, and runs the Python client",
        python::run, &[]),
    suite("images", "runs an image of Debian with Python, and its guide",
        python::run_images, &[CONDA, DEBOOTSTRAP]),
    suite("notebook", "runs scikit-learn, Jupyter and CPython's tests with the Python client; 25 minutes",
        python::run_notebook, &[APT, ("chromium", "chromium")]),
    suite("compose", "compares containers with those of Docker Compose",
        compose::run, &[CONDA]),
    suite("web-ui", "uses the web UI in a browser; screenshots go to target/tmp/screenshots",
        web_ui::run, &[NPM, ("chromium", "chromium")]).alias("page"),
    suite("prometheus", "evaluates the dashboard's queries, and makes each alert fire",
        prometheus::run, &[APT]),
    suite("s3", "runs the store on SeaweedFS",
        store::run, &[CONDA]),
    suite("store-sizes", "stores 100,000 results, and one of 5 GiB; 90 minutes",
        store::run_sizes, &[CONDA]),
    suite("store-latency", "measures small results with 50 ms for each S3 request",
        store::run_latency, &[CONDA]),
    suite("mesos", "runs Toil, and frameworks written with four of Mesos' client libraries",
        mesos::run, &[GO, NPM]),
    suite("spark", "runs Apache Spark 3.5; downloads 320 MB",
        || java::run("spark").map(drop), &[]),
    suite("spark4", "runs Apache Spark 4; downloads 450 MB",
        || java::run("spark4").map(drop), &[]),
    suite("spark-submit", "runs `headroom spark-submit` with both on the reference cluster",
        java::run_submit, &[]),
    suite("spark-speed", "measures it beside Spark's own cluster manager",
        java::run_speed, &[]),
    suite("flink", "runs Apache Flink 1.13; downloads 530 MB",
        || java::run("flink").map(drop), &[]),
    suite("yarn", "runs Hadoop's jobs on YARN, and TeraSort on two lent nodes; downloads 200 MB",
        yarn::run, &[MAVEN]),
    suite("mpi-and-ml", "runs LightGBM, XGBoost and an MPI program on gangs",
        ml::run, &[]).alias("ml"),
    suite("pytorch", "trains with `sbatch --nodes 2` and `torchrun`",
        python::run_pytorch, &[CONDA]),
    suite("slurm", "runs Slurm's clients, and compares answers with Debian's Slurm",
        slurm::run, &[APT, CONDA, MAVEN]),
    suite("slurm-short", "runs only Dask and submitit",
        slurm::run_short, &[]).in_release(Covered),
    suite("closed", "runs published frameworks beside a closed cluster",
        closed::run, &[GO, MAVEN, NPM]),
    suite("lent", "runs them and the disk guard on the reference cluster; after `yarn`",
        lent::run, &[GO, MAVEN, NPM]),
    suite("sharing", "has five users share twelve lent nodes, and prints how long they wait",
        lent::run_sharing, &[]),
    suite("mixed-sizes", "runs 200 tasks with exact sizes and without any, and prints both times",
        lent::run_sizes, &[]),
    suite("three-users", "runs Spark, Hadoop and PyTorch at once beside nginx, and prints its latency",
        lent::run_three_users, &[APT, CONDA, MAVEN]),
    suite("drill", "kills allocator and agent 25 times each under short tasks",
        product::run_drill, &[]),
    suite("failover", "kills 100 leading allocators, and cuts and slows links; 20 minutes",
        product::run_failover, &[GO, NPM]).alias("ha"),
    suite("soak", "runs jobs for an hour with kills, and for an hour without",
        lent::run_soak, &[]),
    suite("cgroup-v2", "runs the kernel tests on cgroup v2 in qemu, as `cargo xtask vm` does",
        vm::run_all, &[APT, CPIO, MKE2FS, QEMU]).in_release(Parallel),
    suite("production", "runs the guard on Debian 13 with swap, NUMA, LVM and NFS in qemu",
        server::run_production, &[DEBOOTSTRAP, MKE2FS, QEMU]).in_release(Parallel),
    suite("stock-server", "uses the package on a stock Debian in qemu",
        server::run_stock, &[DEBOOTSTRAP, MKE2FS, QEMU]).in_release(Parallel),
    suite("server", "runs `stock-server` and `production`",
        server::run, &[DEBOOTSTRAP, MKE2FS, QEMU]).in_release(Covered),
    suite("arm64", "uses the packages for arm64 in qemu",
        arm64::run, &[DEBOOTSTRAP, MKE2FS, QEMU_ARM]).in_release(Parallel),
    suite("fuzz", "fuzzes each parser for a minute",
        fuzz::run, &[("c++", "g++")]).in_release(Parallel),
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
