//! Slurm's clients as they are published, on two nodes that only lend. `cargo xtask test slurm` installs them.

use crate::slurm::{LENDS, Site, source};
use headroom_tests::{LONG, Settings, Started, Workspace};
use std::{
    env, fs,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

const ROUNDS: usize = 3;
const SUM_OF_FILES: &str = "echo sum=$(($(cat *.square | paste -sd+)))";

/// Where the clients are.
fn installed() -> String {
    env::var("HEADROOM_SLURM_CLIENTS").expect("run by `cargo xtask test slurm`")
}

fn site() -> Site {
    let site = Site::start(&[LENDS, LENDS]).expect("these tests need root");
    site.out(&format!("cp {}/* .; mkdir started", source("clients").display()));
    site
}

fn spawn(site: &Site, line: &str) -> Started {
    site.spawn(&format!(
        "set -e; export PATH={}/venv/bin:$PATH PYTHONPATH=$PWD; {line}",
        installed()
    ))
}

/// The client's four tasks run until this lets them go. With preemptions, the allocator is killed too.
fn finishes(line: &str, preemptions: usize) {
    let mut site = site();
    let mut client = spawn(&site, line);
    let mut until_both_nodes_work = |site: &Site| {
        let deadline = Instant::now() + LONG;
        while fs::read_dir(site.dir().join("started")).expect("a directory").count() < 2 {
            let is_hopeless = client.has_ended() || Instant::now() > deadline;
            assert!(
                !is_hopeless,
                "{}{}{}",
                client.out(),
                client.err(),
                site.run("sacct; tail -n 20 *.out").out
            );
            sleep(Duration::from_millis(100));
        }
    };
    for _ in 0..preemptions {
        until_both_nodes_work(&site);
        site.cluster.expect_success(&["lending", "off"]);
        site.until("[ -z \"$(squeue -h -t R,CG)\" ]");
        site.out("rm started/*");
        site.cluster.expect_success(&["lending", "on"]);
    }
    until_both_nodes_work(&site);
    if preemptions > 0 {
        site.cluster.kill_allocator();
    }
    fs::write(site.dir().join("go"), "").expect("a file");
    if preemptions > 0 {
        // So that the client asks while nobody answers.
        sleep(Duration::from_secs(5));
        site.cluster.start_allocator(&Settings::quick());
    }
    let done = client.done_within(LONG * 2);
    assert!(done.code == 0 && done.out.lines().any(|line| line == "sum=30"), "{done:?}");
    site.until("[ -z \"$(squeue -h)\" ]");
}

macro_rules! clients {
    ($($calm:ident, $disturbed:ident: $line:expr;)*) => {$(
        #[test]
        #[ignore = "cargo xtask test slurm"]
        fn $calm() {
            finishes($line, 0);
        }

        #[test]
        #[ignore = "cargo xtask test slurm"]
        fn $disturbed() {
            finishes($line, ROUNDS);
        }
    )*};
}

clients! {
    dask_finishes, dask_survives: "python with_dask.py";
    submitit_finishes, submitit_survives: "python with_submitit.py";
    parsl_finishes, parsl_survives: "python with_parsl.py";
    hydra_finishes, hydra_survives:
        &format!("python with_hydra.py -m hydra/launcher=submitit_slurm +number=1,2,3,4; {SUM_OF_FILES}");
    snakemake_finishes, snakemake_survives:
        &format!("snakemake --executor slurm -j4 --slurm-init-seconds-before-status-checks=2; {SUM_OF_FILES}");
    nextflow_finishes, nextflow_survives: &nextflow();
}

fn nextflow() -> String {
    let opens = ["lang", "io", "nio", "net", "util", "util.concurrent", "nio.file.spi"];
    let opens =
        opens.map(|package| format!("--add-opens=java.base/java.{package}=ALL-UNNAMED")).join(" ");
    format!(
        "NXF_OFFLINE=true java {opens} -cp '{}/nextflow/*' nextflow.cli.Launcher run -ansi-log false main.nf",
        installed()
    )
}

#[test]
#[ignore = "cargo xtask test slurm"]
fn mpi_ranks_find_each_other() {
    let site = Site::start(&["cpus = 4.0\n"]).expect("root");
    let sum =
        "from mpi4py import MPI; world = MPI.COMM_WORLD; print(world.allreduce(world.rank + 1))";
    fs::write(site.dir().join("sum.py"), sum).expect("a file");
    let line = "sbatch -QW -n3 -o out --wrap 'srun python sum.py && mpiexec python sum.py'; tr -d '\\n' < out";
    assert_eq!(spawn(&site, line).done().out, "666666");
}

#[test]
#[ignore = "cargo xtask test slurm"]
fn a_time_limit_leaves_out_a_freeze() {
    let site = Site::start(&["cpus = 4.0\n"]).expect("root");
    // SIGSTOP holds the runner as the freezer does, on cgroup v1 and v2.
    let job = "trap 'echo term' TERM; kill -STOP $PPID; sleep 20; kill -CONT $PPID; sleep 600 & wait; echo $SECONDS";
    fs::write(site.dir().join("job.sh"), format!("#!/bin/bash\n{job}\n")).expect("a file");
    assert_eq!(site.spawn("sbatch -W -t 1 -o out job.sh").done_within(LONG * 2).code, 1);
    assert_eq!(site.out("sacct -XnP -o state; grep -c 'TIME LIMIT\\|term' out"), "TIMEOUT\n2");
    assert!(site.out("tail -1 out").parse::<u32>().expect("seconds") >= 79);
}

#[test]
#[ignore = "cargo xtask test slurm"]
fn debians_slurm_gives_the_recorded_answers() {
    let (workspace, mut command) = (Workspace::new(), Command::new("bash"));
    let work = workspace.path().join("work");
    fs::create_dir(&work).expect("a directory");
    command
        .arg(source("with_real_slurm.sh"))
        .arg(env::var("HEADROOM_REAL_SLURM").expect("its packages"))
        .arg(workspace.state());
    command.arg("bash").arg(source("calls.sh")).current_dir(work);
    let done = Started::new(command, workspace.path()).done_within(LONG * 2);
    assert!(
        done.out == fs::read_to_string(source("calls.txt")).expect("the record"),
        "{}{}",
        done.out,
        done.err
    );
}
