//! Runs all tests: unit tests, property tests, tests of kernel features, and tests of the whole
//! product.

use std::{env, path::Path};

use anyhow::{Context as _, Result, bail};

use crate::{
    prebuilt, system, test_arm64, test_binaries, test_closed, test_compose, test_fuzz, test_java,
    test_lent,
    test_mesos::{self, HA_KILLS},
    test_ml, test_packages, test_prometheus, test_python, test_server, test_slurm, test_sources,
    test_store, test_upgrade, test_web_ui, test_yarn, workspace,
};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Run only tests whose name contains this; `mesos` runs the tests with Mesos' clients; `yarn`,
    /// `spark`, `spark4` and `flink` run those with Apache's programs; `ml` those that train models;
    /// `page` uses the page in a browser; `closed` runs all these beside a closed cluster;
    /// `drill` kills each daemon 25 times instead of 3; `ha` kills 100 leading allocators instead of 3;
    /// `security` tries what callers have no right to, and prints each refusal; `packages` installs and removes
    /// what `cargo xtask dist` made; `server` runs its package on a Debian with systemd and Docker in qemu;
    /// `stock-server` runs only its first guest, and `production` its second, with swap, NUMA and several disks;
    /// `arm64` runs the packages for arm64 in qemu; `product` runs only the tests that start `headroom`;
    /// `soak` runs jobs for an hour while daemons are killed, and for an hour without; `fuzz` fuzzes the parsers;
    /// `sources` checks the workflows and the advisories of dependencies;
    /// `slurm` runs the clients of Slurm, and `slurm-short` only Dask and submitit;
    /// `lent` runs Spark, YARN, Mesos' clients, gangs, a training and a sweep on the reference cluster;
    /// `python` lints and type-checks Python, and runs the Python client; `images` runs an image of Debian with Python;
    /// `pytorch` trains on two nodes;
    /// `prometheus` runs Prometheus with the alert rules and the dashboard's queries;
    /// `upgrade` upgrades from the last release's binary while its jobs run;
    /// `s3` runs the store on SeaweedFS, and `store-sizes` with 1,000 results and one of 5 GiB;
    /// `compose` compares containers with those of Docker Compose
    filter: Option<String>,
}

type Own = (&'static str, fn() -> Result<()>);

/// Tests that need other people's programs, by the filter that selects them.
pub(crate) const OWN: [Own; 25] = [
    (test_arm64::WORD, test_arm64::run),
    (test_fuzz::WORD, test_fuzz::run),
    (test_sources::WORD, test_sources::run),
    (test_lent::SOAK_WORD, test_lent::run_soak),
    (test_server::STOCK_WORD, test_server::run_stock),
    (test_lent::WORD, test_lent::run),
    (test_closed::WORD, test_closed::run),
    (test_compose::WORD, test_compose::run),
    (test_mesos::WORD, test_mesos::run),
    (test_ml::WORD, test_ml::run),
    (test_packages::WORD, test_packages::run),
    (test_prometheus::WORD, test_prometheus::run),
    (test_python::WORD, test_python::run),
    (test_python::IMAGES_WORD, test_python::run_images),
    (test_python::PYTORCH_WORD, test_python::run_pytorch),
    (test_web_ui::WORD, test_web_ui::run),
    (test_server::WORD, test_server::run),
    (test_server::PRODUCTION_WORD, test_server::run_production),
    (test_slurm::WORD, test_slurm::run),
    (test_slurm::SHORT_WORD, test_slurm::run_short),
    (test_store::WORD, test_store::run),
    (test_store::SIZES_WORD, test_store::run_sizes),
    (test_store::LATENCY_WORD, test_store::run_latency),
    (test_upgrade::WORD, test_upgrade::run),
    (test_yarn::WORD, test_yarn::run),
];

/// What the tests that start clusters cannot do without, each with its Debian package.
pub(crate) const TOOLS: [(&str, &str); 6] = [
    ("curl", "curl"),
    ("git", "git"),
    ("ip", "iproute2"),
    ("ps", "procps"),
    ("python3", "python3"),
    ("setpriv", "util-linux"),
];

/// The filter that selects the drill in its long form.
const DRILL: &str = "drill";
const DRILL_KILLS: &str = "25";
/// Selects the tests of several allocators, in their long form. Many names contain it.
const HA: &str = "ha";
const HA_TESTS: [&str; 5] = ["ha::", "ha_cuts::", "ha_slow::", "ha_followers::", "ha_jobs::"];
const MANY_KILLS: &str = "100";
/// Selects the attempts without a right, whose table is printed.
const SECURITY: &str = "security";

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let mut own = OWN.iter().filter(|(word, _)| arguments.filter.as_deref() == Some(*word));
    if let Some((_, run)) = own.next() {
        return run();
    }
    if let Some(filter) = &arguments.filter
        && test_java::run(filter)?
    {
        return Ok(());
    }
    prebuilt::check()?;
    system::install_missing(&TOOLS)?;
    say_what_this_machine_lacks();
    let product = || test_binaries::build(&["--test", test_binaries::PRODUCT]);
    let kills = |variable, many: &str| env::var(variable).unwrap_or_else(|_| many.to_owned());
    match arguments.filter.as_deref() {
        None => run_all(),
        Some(HA) => {
            let kills = kills(HA_KILLS, MANY_KILLS);
            test_binaries::run(product()?, &HA_TESTS, &[(HA_KILLS, kills.clone())])?;
            test_mesos::run_jobs(&kills)
        }
        Some(DRILL) => {
            let variable = "HEADROOM_DRILL_KILLS";
            test_binaries::run(product()?, &[DRILL], &[(variable, kills(variable, DRILL_KILLS))])
        }
        Some(test_binaries::PRODUCT) => test_binaries::run(
            test_binaries::build(&["--test", "idle", "--test", test_binaries::PRODUCT])?,
            &[],
            &[],
        ),
        Some(SECURITY) => {
            test_binaries::run(product()?, &["security::"], &[("RUST_TEST_NOCAPTURE", "1".into())])
        }
        Some(filter) => test_binaries::run(test_binaries::build(&["--tests"])?, &[filter], &[]),
    }
}

/// Runs all test binaries, then the examples in the documentation of crates.
fn run_all() -> Result<()> {
    let ran = test_binaries::run(test_binaries::build(&["--tests"])?, &[], &[]);
    let status = workspace::cargo().args(["test", "--doc"]).status().context("cannot run cargo")?;
    ran?;
    if !status.success() {
        bail!("examples in the documentation failed ({status})");
    }
    Ok(())
}

/// Runs before the build, so that no one waits for tests that will be skipped.
fn say_what_this_machine_lacks() {
    if !nix::unistd::geteuid().is_root() {
        println!("not root: tests that make cgroups, load eBPF or mount will be skipped");
    }
    for (path, what) in [
        ("/sys/kernel/btf/vmlinux", "tests of the kernel programs will be skipped: no BTF here"),
        ("/sys/fs/cgroup", "tests of tasks will be skipped: no cgroups here"),
    ] {
        if !Path::new(path).exists() {
            println!("{what} ({path} is missing)");
        }
    }
}
