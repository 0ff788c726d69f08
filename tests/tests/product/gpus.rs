//! Tasks get whole GPUs by name, or share one. No GPU is needed: `tests/gpus/nvml.c` stands for
//! NVIDIA's library.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use headroom_test_support::needs;
use headroom_tests::{Cluster, Json, Settings, Workspace, can_run, wait_until};

/// Compiles the library, and returns its directory.
fn library(workspace: &Workspace) -> String {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("gpus/nvml.c");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-o"]).arg(workspace.path().join("libnvidia-ml.so.1")).arg(source);
    assert!(cc.status().expect("cc").success(), "the library does not compile");
    workspace.path().display().to_string()
}

fn settings(workspace: &Workspace) -> Settings {
    let settings = Settings::quick().agent("cpus = 8.0\n");
    settings.variable("LD_LIBRARY_PATH", &library(workspace))
}

fn up(settings: &Settings, workspace: Workspace) -> Cluster {
    let state = workspace.state();
    Cluster::up_in(settings, workspace, state)
}

#[test]
fn each_task_gets_gpus_of_its_own() {
    needs!(CCompiler);
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let settings = settings(&workspace);
    let cluster = up(&settings, workspace);
    assert_eq!(cluster.node()["total"]["gpus"], 2.0, "{}", cluster.node());
    let line = "echo $CUDA_VISIBLE_DEVICES $NVIDIA_VISIBLE_DEVICES; sleep 1";
    let gang = ["gang", "-n", "2", "--memory", "64MiB", "--gpus", "1", "--", "sh", "-c", line];
    let done = cluster.headroom(&gang);
    assert_eq!(done.code, 0, "{done:?}");
    let given: BTreeSet<_> =
        done.out.lines().filter_map(|line| Some(line.split_once(' ')?.1)).collect();
    assert_eq!(given, BTreeSet::from(["GPU-1 GPU-1", "GPU-2 GPU-2"]), "{done:?}");
    let both = cluster.run(&["--gpus", "2", "--", "sh", "-c", "echo $CUDA_VISIBLE_DEVICES"]);
    assert_eq!(both.out, "GPU-1,GPU-2\n", "{both:?}");
    let none =
        cluster.run(&["--", "sh", "-c", "echo [$CUDA_VISIBLE_DEVICES] $NVIDIA_VISIBLE_DEVICES"]);
    assert_eq!(none.out, "[] void\n", "{none:?}");
}

#[test]
fn devices_that_mig_made_are_gpus() {
    needs!(CCompiler);
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let settings = settings(&workspace).variable("FAKE_MIG", "1");
    let cluster = up(&settings, workspace);
    let all = cluster.run(&["--gpus", "3", "--", "sh", "-c", "echo $CUDA_VISIBLE_DEVICES"]);
    assert_eq!(all.out, "GPU-1,MIG-10,MIG-11\n", "{all:?}");
}

fn share(cluster: &Cluster, name: &str, part: &str) -> Json {
    let line = ["run", "--detach", "--name", name, "--role", "ml", "--gpus", part, "--cpus", "0.1"];
    let done = cluster.headroom(&[&line[..], &["--", "sleep", "1000"]].concat());
    assert_eq!(done.code, 0, "{done:?}");
    cluster.wait_for_state(name, "running")["gpus"].take()
}

#[test]
fn tasks_share_a_gpu_and_keep_it_through_restarts() {
    needs!(CCompiler);
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let settings = settings(&workspace);
    let mut cluster = Cluster::start_separately_in(&settings, workspace);
    let refused = cluster.run(&["--role", "ml", "--gpus", "0.5", "--", "true"]);
    assert!(refused.code != 0 && refused.err.contains("--gpu-shares true"), "{refused:?}");
    let allowed = cluster.headroom(&["role", "set", "ml", "--gpu-shares", "true"]);
    assert_eq!(allowed.code, 0, "{allowed:?}");

    assert_eq!(share(&cluster, "a", "0.6"), serde_json::json!(["GPU-1"]));
    assert_eq!(share(&cluster, "b", "0.7"), serde_json::json!(["GPU-2"]));
    cluster.kill_agent();
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    for (task, gpu) in [("a", "GPU-1"), ("b", "GPU-2")] {
        let now = cluster.wait_for_state(task, "running")["gpus"].take();
        assert_eq!(now, serde_json::json!([gpu]), "task {task}");
    }
    assert_eq!(share(&cluster, "c", "0.4"), serde_json::json!(["GPU-1"]), "only it has room");
    let whole = cluster.run(&["--gpus", "1", "--timeout", "1s", "--", "true"]);
    assert_ne!(whole.code, 0, "no GPU is free: {whole:?}");
    let reported = "echo $CUDA_VISIBLE_DEVICES $HEADROOM_GPU_MEMORY_MIB";
    let last = cluster.run(&["--role", "ml", "--gpus", "0.3", "--", "sh", "-c", reported]);
    assert_eq!(last.out, "GPU-2 24576\n", "{last:?}");
}

#[test]
fn a_task_that_passes_its_part_of_the_gpu_memory_fails() {
    needs!(CCompiler);
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let processes = workspace.path().join("processes").display().to_string();
    let settings = settings(&workspace).variable("FAKE_GPU_PROCESSES", &processes);
    let settings = settings.allocator("[roles.ml]\ngpu_shares = true\n");
    let cluster = up(&settings, workspace);
    let use_mib = |mib: u32, seconds: u32| {
        let line = format!("echo $$ {mib} > {processes}; sleep {seconds}");
        cluster.run(&["--role", "ml", "--gpus", "0.1", "--", "sh", "-c", &line])
    };
    let line = format!("echo $$ 7000 > {processes}; sleep 1000");
    let measured = ["run", "--detach", "--name", "a", "--role", "ml", "--gpus", "0.1", "--"];
    let measured = cluster.headroom(&[&measured[..], &["sh", "-c", &line]].concat());
    assert_eq!(measured.code, 0, "{measured:?}");
    wait_until("its use is shown", || {
        let task = cluster.task("a");
        task["used_gpus"] == 0.5 && task["used_gpu_memory_mib"] == 7_000.0
    });
    assert_eq!(cluster.headroom(&["kill", "a"]).code, 0);
    let within = use_mib(8_000, 4);
    assert_eq!(within.code, 0, "{within:?}");
    let over = use_mib(9_000, 1_000);
    assert!(over.code != 0 && over.err.contains("9000 MiB of GPU memory"), "{over:?}");
}

/// Makes and opens the device nodes of both GPUs, and NVIDIA's control node. No driver is here, so
/// the kernel says "No such device" if it lets the task pass, and "Operation not permitted" if not.
const OPENS: &str = "for minor in 1 2 255; do
    (mknod gpu$minor c 195 $minor && dd if=gpu$minor count=0) 2>&1 |
        grep -o 'No such device\\|not permitted'; done";

#[test]
fn a_task_can_open_only_its_own_gpus() {
    needs!(CCompiler);
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let settings = settings(&workspace);
    let cluster = up(&settings, workspace);
    let (own, other) = ("No such device\n", "not permitted\n");
    let none = cluster.run(&["--", "sh", "-c", OPENS]);
    assert_eq!(none.out, [other, other, own].concat(), "{none:?}");
    for (gpus, opened) in [("1", [own, other, own]), ("2", [own; 3])] {
        let done = cluster.run(&["--gpus", gpus, "--", "sh", "-c", OPENS]);
        assert_eq!(done.out, opened.concat(), "with {gpus} GPUs: {done:?}");
    }
}

#[test]
fn a_lost_gpu_gets_no_tasks_until_it_is_back() {
    needs!(CCompiler);
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let lost = workspace.path().join("lost");
    let settings = settings(&workspace).variable("FAKE_GPU_LOST", &lost.display().to_string());
    let cluster = up(&settings, workspace);
    let gpus = |count: f64| {
        wait_until("the GPUs are counted", || cluster.node()["total"]["gpus"] == count)
    };
    gpus(2.0);
    fs::write(&lost, "").expect("lost");
    gpus(1.0);
    let fault = &cluster.node()["absences"];
    assert!(fault.to_string().contains("GPU-2"), "{}", cluster.node());
    let one = cluster.run(&["--gpus", "1", "--", "sh", "-c", "echo $CUDA_VISIBLE_DEVICES"]);
    assert_eq!(one.out, "GPU-1\n", "{one:?}");
    fs::remove_file(&lost).expect("back");
    gpus(2.0);
    let both = cluster.run(&["--gpus", "2", "--", "sh", "-c", "echo $CUDA_VISIBLE_DEVICES"]);
    assert_eq!(both.out, "GPU-1,GPU-2\n", "{both:?}");
}
