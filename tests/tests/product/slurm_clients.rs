//! Slurm's clients as they are published, for an ordinary user of the reference cluster.
//! `cargo xtask test slurm` installs them.

use crate::slurm::{Site, source};
use headroom_tests::{LONG, ReferenceCluster, Started, Workspace};
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    thread::{self, sleep},
    time::{Duration, Instant},
};

/// A client's four tasks need two such nodes.
const NODE_CPUS: u32 = 3;
const LARGE_NODE_CPUS: u32 = 16;
const ROUNDS: usize = 3;
const SUM_OF_FILES: &str = "echo sum=$(($(cat *.square | paste -sd+)))";

/// Ann has `~/project`, `~/venv` and `~/data`, and works in the first with the second active.
fn cluster(node_cpus: u32) -> ReferenceCluster {
    cluster_with("HEADROOM_SLURM_CLIENTS", node_cpus)
}

/// `variable` names the directory with the virtual environment.
fn cluster_with(variable: &str, node_cpus: u32) -> ReferenceCluster {
    let installed = PathBuf::from(env::var(variable).expect("run by `cargo xtask test slurm`"));
    let mut cluster = ReferenceCluster::without_nodes(&[
        (&installed.join("venv"), "/home/ann/venv"),
        (&installed, "/usr/local/src/installed"),
        (&source("clients"), "/usr/local/src/clients"),
    ])
    .expect("these tests need root");
    // Nextflow submits to this queue, and selects its jobs by it.
    cluster.allocator_settings = "slurm_aliases.partitions.short = {}".to_owned();
    cluster.start_allocator();
    cluster.claimed_cpus = node_cpus;
    cluster.join_both("");
    cluster.login.shell("ann").out(
            "cp -r /usr/local/src/clients project; mkdir project/started data; for n in 1 2 3 4; do echo $n > data/$n; done
            echo 'cd project; export VIRTUAL_ENV=~/venv PATH=~/scripts:~/venv/bin:$PATH PYTHONPATH=$PWD' >> .profile");
    // Its scripts name the place where it was installed, which no node shows.
    cluster.login.shell("ann").out(
        "mkdir ~/scripts; for script in $(find ~/venv/bin -name '*.py'); do
            sed \"1c #!$HOME/venv/bin/python\" $script | install /dev/stdin ~/scripts/${script##*/}; done",
    );
    cluster
}

/// The client's four tasks run until this lets them go. With preemptions, the allocator is killed too.
fn finishes(node_cpus: u32, line: &str, preemptions: usize) {
    let mut cluster = cluster(node_cpus);
    let ann = cluster.login.shell("ann");
    let mut client = ann.spawn(line);
    let mut until_both_nodes_work = || {
        let deadline = Instant::now() + LONG * 2;
        while ann.run("ls started/node1 started/node2").code != 0 {
            let is_hopeless = client.has_ended() || Instant::now() > deadline;
            let state = || ann.run("sacct; headroom lending; tail -n 20 *.out").out;
            assert!(!is_hopeless, "{}{}{}", client.out(), client.err(), state());
            sleep(Duration::from_millis(300));
        }
    };
    for _ in 0..preemptions {
        until_both_nodes_work();
        cluster.operator().out("headroom lending off");
        ann.until("[ -z \"$(squeue -h -t R,CG)\" ]");
        ann.out("rm started/*");
        cluster.operator().out("headroom lending on");
    }
    until_both_nodes_work();
    if preemptions > 0 {
        cluster.kill_allocator();
    }
    cluster.login.shell("ann").out("touch go");
    if preemptions > 0 {
        // So that the client asks while nobody answers.
        sleep(Duration::from_secs(5));
        cluster.start_allocator();
    }
    let done = client.done_within(LONG * 2);
    assert!(done.code == 0 && done.out.lines().any(|line| line == "sum=30"), "{done:?}");
    cluster.login.shell("ann").until("[ -z \"$(squeue -h)\" ]");
}

macro_rules! clients {
    ($($calm:ident, $disturbed:ident: $node_cpus:expr, $line:expr;)*) => {$(
        #[test]
        #[ignore = "cargo xtask test slurm"]
        fn $calm() {
            finishes($node_cpus, $line, 0);
        }

        #[test]
        #[ignore = "cargo xtask test slurm"]
        fn $disturbed() {
            finishes($node_cpus, $line, ROUNDS);
        }
    )*};
}

clients! {
    dask_finishes, dask_survives: NODE_CPUS, "python with_dask.py";
    submitit_finishes, submitit_survives: NODE_CPUS, "python with_submitit.py";
    // Its jobs are exclusive, so each needs more than half of a node.
    parsl_finishes, parsl_survives: LARGE_NODE_CPUS, "python with_parsl.py";
    hydra_finishes, hydra_survives: NODE_CPUS,
        &format!("python with_hydra.py -m hydra/launcher=submitit_slurm +number=1,2,3,4; {SUM_OF_FILES}");
    snakemake_finishes, snakemake_survives: NODE_CPUS,
        &format!("python -m snakemake --executor slurm -j4 --slurm-init-seconds-before-status-checks=2; {SUM_OF_FILES}");
    nextflow_finishes, nextflow_survives: NODE_CPUS, &nextflow();
}

fn nextflow() -> String {
    let opens = ["lang", "io", "nio", "net", "util", "util.concurrent", "nio.file.spi"];
    let opens =
        opens.map(|package| format!("--add-opens=java.base/java.{package}=ALL-UNNAMED")).join(" ");
    format!(
        "NXF_OFFLINE=true java {opens} -cp '/usr/local/src/installed/nextflow/*' nextflow.cli.Launcher run -ansi-log false main.nf"
    )
}

#[test]
#[ignore = "cargo xtask test slurm"]
fn mpi_ranks_find_each_other() {
    let cluster = cluster(LARGE_NODE_CPUS);
    let line = "echo 'from mpi4py import MPI; world = MPI.COMM_WORLD; print(world.allreduce(world.rank + 1))' > sum.py
        sbatch -QW -n3 -o out --wrap 'srun python sum.py && mpiexec python sum.py' || true; tr -d '\\n' < out";
    assert_eq!(cluster.login.shell("ann").out(line), "666666");
    let line = "sbatch -QW -N2 -n3 -o out --wrap 'srun python sum.py && mpiexec python sum.py' || true; tr -d '\\n' < out";
    assert_eq!(cluster.login.shell("ann").out(line), "666666");
}

#[test]
#[ignore = "cargo xtask test slurm"]
fn open_mpi_runs_under_mpirun_and_fails_under_srun() {
    let cluster = cluster_with("HEADROOM_OPEN_MPI", LARGE_NODE_CPUS);
    let ann = cluster.login.shell("ann");
    ann.write_file("sum.py", "from mpi4py import MPI\nprint('sum', MPI.COMM_WORLD.allreduce(1))\n");
    let run = |line: &str| {
        ann.out(&format!("sbatch -QW -N2 -o out --wrap '{line}' || echo failed; cat out"))
    };
    assert_eq!(run("mpirun python sum.py").matches("sum 2").count(), 2);
    for line in ["srun python sum.py", "srun --mpi=pmix python sum.py"] {
        let failed = run(line);
        assert!(failed.starts_with("failed") && failed.contains("with mpirun"), "{failed}");
    }
    assert_eq!(
        run("srun --mpi=none python sum.py; srun --mpi=pmix echo plain"),
        "sum 1\nsum 1\nplain\nplain"
    );
}

#[test]
#[ignore = "cargo xtask test slurm"]
fn submitit_maps_a_function_over_jobs_on_two_nodes() {
    let cluster = cluster(LARGE_NODE_CPUS);
    let done =
        cluster.login.shell("ann").spawn("python with_submitit_nodes.py").done_within(LONG * 2);
    assert_eq!(done.out, "[[(1, 0), (1, 1)], [(2, 0), (2, 1)], [(3, 0), (3, 1)]]\n", "{done:?}");
}

#[test]
#[ignore = "cargo xtask test slurm"]
fn a_job_says_why_apptainer_fails_in_it() {
    let prefix = env::var("HEADROOM_APPTAINER").expect("run by `cargo xtask test slurm`");
    let installed = [(Path::new(&prefix), "/usr/local/src/apptainer")];
    let mut cluster = ReferenceCluster::without_nodes(&installed).expect("this test needs root");
    cluster.join(0, "");
    let line =
        "mkdir -p image/bin; cp /bin/true image/bin; export PATH=/usr/local/src/apptainer/bin:$PATH
        ! sbatch -QW -o out --wrap 'srun apptainer exec image true'; cat out";
    let out = cluster.login.shell("ann").out(line);
    assert!(
        out.contains("cannot create user namespaces") && out.contains("--container-image"),
        "{out}"
    );
}

/// The recipe of docs/guides/slurm.md.
#[test]
#[ignore = "cargo xtask test slurm"]
fn batchtools_survives_a_preemption_if_its_template_keeps_the_job_file() {
    let prefix = env::var("HEADROOM_BATCHTOOLS").expect("run by `cargo xtask test slurm`");
    let site = Site::start(&["lend_only = true\ncpus = 64.0\nreclaim = 'off'\n"]).expect("root");
    site.out(&format!(
        r#"sed 's/doJobCollection(\(.*\))/doJobCollection(readRDS(\1))/' {prefix}/lib/R/library/batchtools/templates/slurm-simple.tmpl > slurm.tmpl"#
    ));
    let client = site.spawn(&format!(
        "PATH=$PATH:{prefix}/bin Rscript {:?}",
        source("clients/with_batchtools.R")
    ));
    site.until("[ -e started ]");
    site.cluster.expect_success(&["lending", "off"]);
    site.until("squeue -h -o %t | grep -x PD && touch go");
    site.cluster.expect_success(&["lending", "on"]);
    let done = client.done_within(LONG);
    assert!(done.out.contains("result 9, restarts 1"), "{done:?}");
    site.out("grep 'starts again .* was preempted' registry/logs/*");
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

/// The output of a line of bash beside Debian's Slurm. `settings`: the variables of `with_real_slurm.sh`.
fn beside_real_slurm(settings: &[(&str, &str)], line: &str) -> String {
    let workspace = Workspace::new();
    let work = workspace.path().join("work");
    fs::create_dir(&work).expect("a directory");
    let mut command = Command::new("bash");
    command
        .arg(source("with_real_slurm.sh"))
        .arg(env::var("HEADROOM_REAL_SLURM").expect("its packages"))
        .arg(workspace.state());
    command.args(["bash", "-c", line]).envs(settings.iter().copied()).current_dir(work);
    let done = Started::new(command, workspace.path()).done_within(LONG * 4);
    eprint!("{}", done.err);
    done.out
}

#[test]
#[ignore = "cargo xtask test slurm"]
fn debians_slurm_gives_the_recorded_answers() {
    let answers = beside_real_slurm(&[], &format!("bash {:?}", source("calls.sh")));
    assert!(answers == fs::read_to_string(source("calls.txt")).expect("the record"), "{answers}");
}

/// `HEADROOM_REGENERATE=1` records them anew.
#[test]
#[ignore = "cargo xtask test slurm"]
fn debians_slurm_gives_the_recorded_layouts() {
    // One of the combinations of seed 3 crashes Slurm's controller.
    const SEEDS: [u32; 9] = [1, 2, 4, 5, 6, 7, 8, 9, 10];
    let settings = [
        ("NODES", "2"),
        ("GPUS", "4"),
        ("SLURM_SCHEDULER_PARAMETERS", "batch_sched_delay=0,sched_interval=1,sched_min_interval=0"),
    ];
    let script = source("layouts.sh");
    let lines =
        SEEDS.map(|seed| format!("bash {script:?} generate {seed} 100 | bash {script:?} run"));
    let layouts = thread::scope(|scope| {
        let runs = lines.each_ref().map(|line| scope.spawn(|| beside_real_slurm(&settings, line)));
        runs.map(|run| run.join().expect("Slurm's layouts")).concat()
    });
    if env::var_os("HEADROOM_REGENERATE").is_some() {
        fs::write(source("layouts.txt"), &layouts).expect("a file");
    }
    let record = fs::read_to_string(source("layouts.txt")).expect("the record");
    let difference =
        layouts.lines().zip(record.lines()).enumerate().find(|(_, (new, old))| new != old);
    assert!(layouts == record, "the first difference: {difference:?}");
}
