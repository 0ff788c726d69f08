//! Servers and shells in jobs.

use headroom_test_support::needs;
use headroom_tests::{LONG, ReferenceCluster};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{thread, time::Duration};

use super::with_one_node;

const FLOOD: &str = "
import socket, struct, threading
def serve(peer):
    kind = peer.recv(1)
    while kind == b'f': peer.sendall(bytes(1 << 16))
    peer.sendall(b'hello')
    if kind == b'r': peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
    peer.close()
server = socket.create_server(('127.0.0.1', 8888))
print('listens', flush=True)
while True: threading.Thread(target=serve, args=[server.accept()[0]]).start()
";

#[test]
fn a_port_of_a_task_is_reached_only_by_its_user() {
    needs!(Curl, Python);
    let Some(cluster) = with_one_node("", "") else { return };
    let [ann, bob] = ["ann", "bob"].map(|user| cluster.login.shell(user));
    ann.out(
        "head -c 3000000 /dev/urandom > data
        headroom run -d -n lab --upload data python3 -m http.server --bind 127.0.0.1 8888",
    );
    let mut forward = ann.spawn("exec headroom forward lab 9000:8888");
    forward.wait_for_output("http://127.0.0.1:9000", LONG);
    ann.until("curl -f 127.0.0.1:9000/data | cmp - data");
    ann.out("seq 40 | xargs -P 6 -I@ curl -sf -o /dev/null 127.0.0.1:9000/data");
    ann.fails("headroom forward lab 9000:8888", "0:8888");
    bob.fails("headroom forward ann/lab 0:8888", "belongs to ann");

    // His own task could connect to her port, but it is not his.
    bob.out("headroom run -d -n idle sleep 600");
    let mut other = bob.spawn("exec headroom forward idle 9001:8888 2>&1");
    other.wait_for_output("9001", LONG);
    assert_ne!(bob.run("curl 127.0.0.1:9001").code, 0);
    other.wait_for_output("nothing in the task listens on port 8888", LONG);
}

#[test]
fn shells_see_what_a_batch_job_sees() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.login.shell("ann");
    let show = "echo \"$HOME $PWD $MINE $(srun hostname) job $SLURM_JOB_ID\"";
    ann.out("mkdir project; echo 'cd ~/project; export MINE=1' >> .profile");
    ann.write_file("~/show", &format!("{show}\n"));
    let seen = |job: u32| format!("/home/ann /home/ann/project 1 node1 job {job}");

    assert_eq!(ann.out("salloc sh ~/show"), seen(1));
    for (job, line) in [(2, "salloc"), (3, "srun --pty bash")] {
        let typed = format!("(cat ~/show; echo 'tty; exit 3') | script -qec '{line}' /dev/null");
        let done = ann.run(&typed);
        assert!(
            done.code == 3 && done.out.contains(&seen(job)) && done.out.contains("/dev/pts/"),
            "{done:?}"
        );
    }
    assert_eq!(
        ann.out("sacct -nXP -o State,ExitCode -j 1,2,3"),
        "COMPLETED|0:0\nFAILED|3:0\nFAILED|3:0"
    );

    ann.out("salloc --no-shell");
    assert_eq!(ann.out("headroom exec 4 sh ~/show"), seen(4));
    assert_eq!(
        ann.out("echo $MINE | srun --jobid 4 --overlap sh -c 'cat; echo $SLURM_JOB_ID'"),
        "1\n4"
    );
    assert_ne!(cluster.login.shell("bob").run("srun --jobid 4 true").code, 0);
    ann.out("scancel 4");
    ann.until("! srun --jobid 4 true");

    let shell = ann.spawn("exec salloc sleep 600");
    ann.until("squeue -h -j 5 -o %T | grep RUNNING");
    drop(shell);
    ann.until("sacct -nXP -o State -j 5 | grep CANCELLED");

    ann.out(r#"script -qec "salloc sh -c 'echo out; echo error >&2' > redirected" /dev/null"#);
    ann.out("echo out | cmp - redirected");
}

#[test]
fn a_forwarded_connection_does_not_hold_up_others_and_a_broken_one_is_reset() {
    needs!(Python);
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.login.shell("ann");
    ann.write_file("flood.py", FLOOD);
    ann.out("headroom run -d -n flood --upload flood.py python3 flood.py");
    ann.until("headroom logs flood | grep listens");
    let mut forward = ann.spawn("exec headroom forward flood 9000:8888 2>&1");
    forward.wait_for_output("9000", LONG);
    ann.write_file(
        "client.py",
        "
import socket, time
def ask(kind):
    peer = socket.create_connection(('127.0.0.1', 9000), timeout=100)
    peer.sendall(kind)
    return peer.makefile('rb')
stopped = [ask(b'f') for _ in range(6)]
for peer in stopped: peer.read(1)
time.sleep(3)
print(ask(b'h').read())
try: ask(b'r').read()
except ConnectionResetError: print('reset')
idle = [ask(b'') for _ in range(26)]
last = ask(b'h')
time.sleep(1)
stopped.clear()
print(last.read())
",
    );
    assert_eq!(ann.out("python3 client.py"), "b'hello'\nreset\nb'hello'");
    forward.wait_for_output("further ones wait", LONG);
}

#[test]
fn a_step_from_outside_has_its_caller_s_directory_variables_and_lifetime() {
    needs!(Procps);
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.login.shell("ann");
    ann.out("mkdir other; MINE=job salloc -N2 -n2 --no-shell");
    let show = "sh -c 'echo $PWD $MINE $SLURMD_NODENAME $SLURM_JOB_NUM_NODES'";
    let step = |options: &str| {
        ann.out(&format!("cd other; MINE=caller srun --jobid 1 {options} {show} | sort"))
    };
    assert_eq!(step(""), "/home/ann/other caller node1 2\n/home/ann/other caller node2 2");
    assert_eq!(step("-N1 -w node2 --export=NONE"), "/home/ann/other node2 2");
    ann.fails("srun --jobid 1 -w absent true", "--nodelist has absent");
    ann.fails("cd $(mktemp -d); srun --jobid 1 true", "the job cannot see /tmp/");
    let first = ann.out("srun --jobid 1 sh -c 'test $SLURM_NODEID != 0 || hostname'");
    assert_eq!(ann.out(&format!("headroom exec 1 {show}")), format!("/home/ann job {first} 2"));

    let killed = ann.spawn("exec srun --jobid 1 sh -c 'sleep 654; true'");
    for node in &cluster.nodes {
        node.shell("root").until("pgrep -fx 'sleep 654'");
    }
    drop(killed);
    for node in &cluster.nodes {
        node.shell("root").until("! pgrep -fx 'sleep 654'");
    }
}

#[test]
fn a_shell_survives_restarts_and_says_that_it_was_preempted() {
    needs!(Procps);
    let Some(mut cluster) = with_one_node("", "") else { return };
    let line = "touch keys; tail -f keys | SHELL=/bin/bash script -qec salloc /dev/null";
    let mut salloc = cluster.login.shell("ann").spawn(line);
    let mut count = |cluster: &ReferenceCluster, expected: &str| {
        cluster.login.shell("ann").out("echo 'echo count $((++count))' >> keys");
        salloc.wait_for_output(expected, LONG);
    };
    count(&cluster, "count 1");
    cluster.join(0, "");
    count(&cluster, "count 2");
    cluster.kill_allocator();
    count(&cluster, "the job cannot be reached");
    cluster.start_allocator();
    count(&cluster, "count 4");
    cluster.login.shell("ann").out("echo 'sleep 655' >> keys");
    cluster.nodes[0].shell("root").until("pgrep -fx 'sleep 655'");
    cluster.login.shell("ann").out(r"printf '\3' >> keys");
    count(&cluster, "count 5");
    cluster.operator().out("headroom lending off");
    salloc.wait_for_output("job 1 is FAILED; it was preempted", LONG);
}

#[test]
fn commands_run_once_and_lose_no_byte_in_restarts() {
    needs!(Procps);
    let Some(mut cluster) = with_one_node("", "") else { return };
    let ann = cluster.login.shell("ann");
    ann.out("salloc --no-shell; head -c 30000000 /dev/urandom > sent");
    let commands = [("step", "srun --jobid 1"), ("own", "salloc"), ("plain", "srun")].map(|(name, command)| {
        // The output of a job is a log, which keeps only its end.
        let file = format!("> {name}.received");
        let copy = if name == "plain" { format!("cat {file}") } else { "cat".to_owned() };
        let redirection = if name == "plain" { "" } else { &file };
        let line = format!(
            "(for part in $(seq 0 28); do dd if=sent bs=1M skip=$part count=1 status=none
                [ -e restarted ] || sleep 1; done
            until [ -e restarted ]; do sleep 0.1; done) |
            {command} sh -c 'echo started >> {name}.starts; {copy}; exit 3' {redirection} || exit $?"
        );
        let running = ann.spawn(&line);
        ann.until(&format!("test -s {name}.received"));
        (name, running)
    });
    cluster.join(0, "");
    // The next allocator answers before the agent has connected to it.
    let agent = Pid::from_raw(cluster.daemon_pids()[0]);
    kill(agent, Signal::SIGSTOP).unwrap();
    cluster.start_allocator();
    let ann = cluster.login.shell("ann");
    let mut late = ann.spawn("srun --jobid 1 --overlap echo late 2>&1");
    late.wait_for_output("has not connected yet", LONG);
    thread::sleep(Duration::from_secs(3));
    kill(agent, Signal::SIGCONT).unwrap();
    assert!(late.done_within(LONG).out.contains("late"));
    ann.out("touch restarted");
    for (name, running) in commands {
        let done = running.done_within(LONG);
        assert_eq!(done.code, 3, "{done:?}");
        assert_eq!(ann.out(&format!("cmp sent {name}.received; cat {name}.starts")), "started");
    }
    assert_eq!(ann.out("sacct -nXP -o State,ExitCode -j 2"), "FAILED|3:0");
    cluster.nodes[0].shell("root").until("! pgrep -f 'slurm hold-sessio[n]'");
}

#[test]
fn a_step_from_outside_does_not_run_again_in_a_requeued_job() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.login.shell("ann");
    ann.out("sbatch --wrap 'echo >> job.starts; sleep 600'");
    ann.until("test -s job.starts");
    let step = ann.spawn("exec srun --jobid 1 sh -c 'echo started >> step.starts; sleep 600'");
    ann.until("test -s step.starts");
    ann.out("scontrol requeue 1");
    let done = step.done_within(LONG);
    assert!(done.code > 128, "{done:?}");
    ann.until("test $(wc -l < job.starts) = 2");
    assert_eq!(ann.out("cat step.starts"), "started");
}

#[test]
fn a_command_can_clean_up_after_a_signal_and_runs_in_the_background() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.login.shell("ann");
    ann.out("salloc --no-shell");
    assert_eq!(ann.out("umask 077; srun --jobid 1 sh -c umask"), "0077");
    ann.write_file(
        "trap.sh",
        "trap 'sleep 1; echo cleaned; exit 5' TERM; touch ready; sleep 600 & wait\n",
    );
    for command in ["srun --jobid 1", "salloc"] {
        // Its input is full, because the command reads none.
        let done = ann.run(&format!(
            "rm -f ready; {command} sh trap.sh < /dev/zero &
            until [ -e ready ]; do sleep 0.1; done; sleep 1; kill $!; wait $!"
        ));
        assert!(done.code == 143 && done.out.contains("cleaned"), "{done:?}");

        let typed = format!("{command} sh -c 'sleep 2; exit 4' &\nsleep 1\nwait $!; exit $?\n");
        ann.write_file("typed", &typed);
        let done = ann.run("script -qec 'bash -i' /dev/null < typed");
        assert_eq!(done.code, 4, "{done:?}");
    }
    ann.until("sacct -nXP -o State -j 2 | grep CANCELLED");
}
