//! A user learns where a job's time went, and what it blocks on.

use headroom_test_support::needs;
use headroom_tests::Shell;
use serde_json::Value;

use super::with_one_node;

const DEADLOCK: &str =
    "python3 -c 'import threading; lock = threading.Lock(); lock.acquire(); lock.acquire()'";
const SPIN: &str = "sha256sum /dev/zero";

fn time_of(user: Shell<'_>, job: &str) -> Value {
    user.run(&format!("headroom why {job} --json")).json()["time"].clone()
}

/// Waits until the running job has this cause, and checks that it keeps it.
#[track_caller]
fn has_cause(user: Shell<'_>, job: &str, cause: &str) {
    user.until(&format!("headroom why {job} --json | grep -qE '\"cause\": ?\"{cause}\"' || {{ headroom why {job}; false; }}"));
    user.until(&format!("sleep 3; headroom why {job} --json | grep -E '\"cause\": ?\"{cause}\"'"));
    user.out(&format!("headroom kill {job}; headroom wait {job} || true"));
    let time = time_of(user, job);
    assert_eq!(time["cause"], cause, "{time}");
    user.out(&format!(
        "headroom inspect {job} | grep -F '{}'",
        time["advice"].as_str().expect("advice")
    ));
    user.out(&format!("headroom job history {job} --csv | grep ',{cause}'"));
}

#[test]
fn a_deadlock_is_named_and_only_its_user_can_look_into_it() {
    needs!(Python);
    let Some(cluster) = with_one_node("", "") else { return };
    let [ann, bob] = ["ann", "bob"].map(|user| cluster.laptop.shell(user));
    ann.out(&format!("headroom run -d -n stuck -- {DEADLOCK}"));
    ann.until("headroom processes stuck | grep 'waits for a lock.*python3'");
    let list = ann.run("headroom processes stuck --json").json();
    let is_python = |it: &&Value| it["command"].as_str().unwrap().starts_with("python3");
    let pid = &list["processes"].as_array().unwrap().iter().find(is_python).unwrap()["pid"];
    // Opening it needs the right to attach (proc_pid_mem(5)).
    let attach = format!("stuck -- head -c 0 /proc/{pid}/mem");
    ann.fails(&format!("headroom exec {attach}"), "Permission denied");
    ann.out(&format!("headroom exec --debug {attach}"));
    ann.fails("headroom exec --debug stuck -- head -c 0 /proc/1/mem", "/proc/1/mem");
    ann.fails(
        "headroom exec --debug stuck -- python3 -c 'import socket; socket.socket(socket.AF_UNIX)'",
        "not permitted",
    );
    for line in ["processes stuck", "exec --debug stuck true", "processes ann/stuck"] {
        assert_ne!(bob.run(&format!("headroom {line}")).code, 0, "{line}");
    }
    has_cause(ann, "stuck", "idle");
}

#[test]
fn peaks_and_bytes_survive_deleted_files_and_a_restart_of_the_agent() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    let file = "dd if=/dev/zero of=file bs=1M count=200 status=none";
    let spike = "perl -e '$x = 1; $x x= 100 << 20'";
    for (job, script, peak_mib) in [
        ("spike", format!("{file}; sleep 2; rm file; {spike}; sleep 1"), 100.0..130.0),
        ("file", format!("sleep 2; {file}; rm file; sleep 1"), 0.0..64.0),
    ] {
        ann.write_file("job.sh", &format!("{script}\n"));
        ann.out(&format!("headroom run -n {job} --upload job.sh sh job.sh"));
        let record = &ann.run(&format!("headroom job history ann/{job} --json")).json()["tasks"][0];
        assert!(peak_mib.contains(&record["peak_memory_mib"].as_f64().unwrap()), "{record}");
        assert!(record["write_bytes"].as_u64() >= Some(200 << 20), "{record}");
    }
    ann.out("headroom job history 1 | grep spike");
    ann.fails(&format!("headroom run -n killed -m 50MiB -- {spike}"), "memory");
    assert_eq!(time_of(ann, "killed")["cause"], "out-of-memory");
    ann.out("headroom job advise killed | grep '100 MiB or more'");

    let hold = "$x = 1; $x x= 100 << 20; sleep 1 until -e q(free); undef $x; sleep 600";
    let has_peak = "headroom inspect held --json | grep -E '\"peak_memory_mib\": ?10'";
    ann.out(&format!("headroom run -d -n held -- perl -e '{hold}'"));
    ann.until(has_peak);
    ann.out("headroom exec held touch free; sleep 2");
    cluster.join(0, "");
    cluster.laptop.shell("ann").until(&format!("sleep 3; {has_peak}"));
}

#[test]
fn an_array_has_its_slowest_tasks_and_slurm_has_seff_and_sstat() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.login.shell("ann");
    let id = ann.out("sbatch --parsable --mem 200M --wrap 'perl -e \"\\$x = 1; \\$x x= 100 << 20; sleep 1 until -e q(stop)\"'");
    ann.out("headroom run --array 1-3 -c 0.1 -m 16MiB --wait -n naps -- sh -c 'sleep $((HEADROOM_INDEX * 2))'");
    ann.out("headroom why naps | grep '^slowest: naps-3.*naps-2.*naps-1'; headroom job advise naps | grep naps-3");
    ann.until(&format!("sstat -j {id}.batch -nP -o MaxRSS | grep -E '^1[01][0-9]{{4}}K$'"));
    ann.until(&format!("touch stop; seff {id} | grep 'State: COMPLETED'"));
    ann.out(&format!("seff {id} | grep -E 'Memory Efficiency: 5[0-9.]+% of 200.00 MB'"));
}

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_name_each_planted_cause() {
    let Some(cluster) = with_one_node("", "") else { return };
    let (ann, owner) = (cluster.laptop.shell("ann"), cluster.nodes[0].shell("root"));
    let read_again = "seq 30000000 > file; sync file; while cat file > /dev/null; do :; done";
    let direct =
        "while dd if=/dev/zero of=file bs=1M count=64 oflag=direct,sync status=none; do :; done";
    for (cause, flags, script) in [
        ("cpu-limit", "--limit-cpus 0.2 -c 0.2", SPIN),
        (
            "too-many-threads",
            "",
            &format!("for _ in $(seq $(($(nproc) * 4))); do {SPIN} & done; wait"),
        ),
        ("unused-cpus", "-c $(nproc)", SPIN),
        ("thrashing", "-m 64MiB", read_again),
        ("disk", "", direct),
        ("asleep", "", "while sleep 0.5; do head -c 10M /dev/zero | sha256sum; done"),
        ("idle", "", "flock lock flock lock true"),
    ] {
        ann.out(&format!("headroom run -d -n {cause} {flags} -- sh -c '{script}'"));
        has_cause(ann, cause, cause);
    }

    ann.out(&format!(
        "headroom run -d -n first -c $(nproc) -- {SPIN}; headroom run --queue -n queued -- {SPIN}"
    ));
    ann.out("sleep 20; headroom kill first");
    has_cause(ann, "queued", "queue");

    ann.out(&format!("headroom run --queue -n again -- {SPIN}; sleep 20"));
    cluster.operator().out("headroom lending off; sleep 1; headroom lending on");
    has_cause(ann, "again", "lost-work");

    ann.out(&format!("headroom run -d -n starved -- {SPIN}"));
    let busy =
        owner.spawn("for _ in $(seq $(nproc)); do timeout 15 sha256sum /dev/zero & done; wait");
    assert_eq!(busy.done().code, 0);
    has_cause(ann, "starved", "busy-cpus");

    let commit = "open F, '>log'; for (1 .. 60000) { sysseek F, 0, 0; syswrite F, 1; F->sync; select undef, undef, undef, 0.005 }";
    let _owner = owner.spawn(&format!("exec perl -MIO::Handle -e \"{commit}\""));
    ann.out(&format!("headroom run -d -n guarded -- sh -c '{direct}'"));
    has_cause(ann, "guarded", "guard");
}

/// Computes, sleeps, and prints its wall time and its CPU time by getrusage(2), in ms.
const MEASURED: &str = "
import resource, time
start = time.monotonic()
while time.process_time() < 12: pass
time.sleep(6)
usage = resource.getrusage(resource.RUSAGE_SELF)
print(round((time.monotonic() - start) * 1e3), round((usage.ru_utime + usage.ru_stime) * 1e3))
";

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_record_the_times_of_a_healthy_job_and_give_no_advice() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.write_file("job.py", MEASURED);
    let printed = ann.out("headroom run -n healthy --upload job.py python3 job.py");
    let (wall, cpu) = printed.split_once(' ').unwrap();
    let time = time_of(ann, "healthy");
    let ms = |part: &str| time[format!("{part}_ms")].as_f64().unwrap();
    let sum = ["computing", "cpu_wait", "disk_wait", "throttled", "frozen", "asleep"]
        .map(ms)
        .iter()
        .sum();
    for (recorded, own) in [(sum, wall), (ms("computing"), cpu), (ms("asleep"), "6000")] {
        println!("recorded {recorded} ms, and the program has {own} ms");
        assert!((recorded / own.parse::<f64>().unwrap() - 1.0).abs() < 0.05, "{time}");
    }
    assert!(time["cause"].is_null(), "{time}");
}
