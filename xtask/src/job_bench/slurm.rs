//! `cargo xtask bench slurm`: `sbatch` beside Debian's Slurm, and `squeue` with a long queue.

use super::{Row, print, ratios, row};
use crate::{demo::stop, suites::slurm, workspace};
use anyhow::{Context as _, Result, bail, ensure};
use headroom_harness::{
    binaries,
    cluster::{Cluster, Settings},
    workspace::Workspace,
};
use std::{env, fs, path::Path, process::Command, time::Instant};

/// As in `with_real_slurm.sh`.
const NODE: &str = "cpus = 8.0\nmemory_mib = 16000\n";
/// Slurm's guide for high throughput lowers these delays.
const TUNED: &str = "batch_sched_delay=0,sched_min_interval=0,sched_interval=1";

pub(crate) fn run(
    programs: &Path,
    only: Option<&str>,
    is_quick: bool,
    as_json: bool,
) -> Result<()> {
    stop::listen()?;
    binaries::take_from(&programs.canonicalize()?);
    let (scale, rounds) = if is_quick { (10, 1) } else { (1, 3) };
    let rows = match only {
        Some("throughput") => throughput(500 / scale, rounds)?,
        Some("squeue") => queue(10_000 / scale)?,
        None => {
            throughput(500 / scale, rounds)?.into_iter().chain(queue(10_000 / scale)?).collect()
        }
        Some(other) => bail!("`--only {other}` is neither throughput nor squeue"),
    };
    print(rows, as_json);
    Ok(())
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?} failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

fn start() -> Cluster {
    let cluster = Cluster::up(&Settings::default().agent(NODE));
    cluster.expect_success(&[
        "slurm",
        "install",
        &cluster.workspace.path().join("bin").display().to_string(),
    ]);
    cluster
}

fn on(cluster: &Cluster, program: &str) -> Command {
    let (dir, mut command) = (cluster.workspace.path(), Command::new(program));
    let path = format!("{}/bin:{}", dir.display(), env::var("PATH").unwrap_or_default());
    command.env("PATH", path).env("HEADROOM_ADDRESS", cluster.address()).current_dir(dir);
    command
}

fn throughput(jobs: usize, rounds: usize) -> Result<Vec<Row>> {
    let scripts = workspace::root().join("tests/slurm");
    let packages = slurm::real_slurm()?;
    let seconds = |command: &mut Command| -> Result<f64> {
        Ok(output(command.arg(scripts.join("throughput.sh")).arg(jobs.to_string()))?
            .trim()
            .parse::<f64>()?
            / 1e3)
    };
    let slurm = |parameters: &str| {
        let (workspace, mut command) = (Workspace::new(), Command::new("bash"));
        fs::create_dir_all(workspace.state())?;
        command
            .arg(scripts.join("with_real_slurm.sh"))
            .arg(&packages)
            .arg(workspace.state())
            .arg("bash");
        seconds(command.env("SLURM_SCHEDULER_PARAMETERS", parameters).current_dir(workspace.path()))
    };
    let [mut ours, mut stock, mut tuned] = [const { Vec::new() }; 3];
    for _ in 0..rounds {
        stock.push(slurm("")?);
        ours.push(seconds(&mut on(&start(), "bash"))?);
        tuned.push(slurm(TUNED)?);
    }
    let ratios = [("Slurm", &stock), ("tuned Slurm", &tuned)]
        .map(|(who, it)| row(format!("{who} / Headroom"), ratios(it, &ours)));
    let times = [("Headroom", ours), ("Slurm", stock), ("tuned Slurm", tuned)];
    Ok(times
        .map(|(who, it)| row(format!("{jobs} jobs of `true`, {who}, s"), it))
        .into_iter()
        .chain(ratios)
        .collect())
}

/// Eight jobs run, and the others wait for their CPUs.
fn queue(jobs: usize) -> Result<Vec<Row>> {
    let (cluster, mut rows, mut submitted) = (start(), Vec::new(), 0);
    for size in [jobs / 10, jobs] {
        let began = Instant::now();
        for _ in submitted..size {
            output(on(&cluster, "sbatch").args(["--wrap", "sleep 3600"]))?;
        }
        rows.push(row(
            format!("`sbatch` up to {size} jobs, ms"),
            vec![began.elapsed().as_secs_f64() * 1e3 / (size - submitted) as f64],
        ));
        submitted = size;
        let times = (0..11).map(|_| {
            let began = Instant::now();
            let lines = output(&mut on(&cluster, "squeue"))?.lines().count();
            ensure!(lines == size + 1, "squeue prints {lines} lines for {size} jobs");
            Ok(began.elapsed().as_secs_f64() * 1e3)
        });
        rows.push(row(format!("`squeue` with {size} jobs, ms"), times.collect::<Result<_>>()?));
    }
    Ok(rows)
}
