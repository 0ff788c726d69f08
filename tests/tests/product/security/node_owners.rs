//! What borrowers and the cluster's operator get of a server that has joined with the README's commands.

use std::path::Path;

use headroom_test_support::needs;
use headroom_tests::{LONG, ReferenceCluster, Shell};

const SCRIPT: &str = "/usr/local/src/security/owner_secrets.py";
/// Whether the kernel has Landlock ABI 6, of Linux 6.12. 444 is `landlock_create_ruleset`.
const CLOSES_ABSTRACT_SOCKETS: &str =
    "python3 -c 'import ctypes, sys; sys.exit(ctypes.CDLL(None).syscall(444, None, None, 1) < 6)'";

#[test]
fn no_task_reads_any_of_thirty_secrets_of_the_owner() {
    needs!(Python);
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("security");
    let installed = [(&*scripts, "/usr/local/src/security")];
    let Some(mut cluster) = ReferenceCluster::without_nodes(&installed) else { return };
    let address = cluster.nodes[0].address;
    let owner = cluster.nodes[0].shell("root");
    owner.out(
        "for dir in /opt /var/log /var/lib /var/backups /var/spool /var/cache /dev/shm /run /media /boot \
            /etc/opt /etc/default /etc/apt /usr/local/etc; do mount -t tmpfs -o mode=755 own $dir; done",
    );
    let mut service = owner.spawn(&format!("exec python3 {SCRIPT} serve {address}"));
    service.wait_for_output("serving", LONG);
    cluster.join(0, "");

    let read = format!("python3 {SCRIPT} read {address}");
    let of_local_user = cluster.nodes[0].shell("bob").out(&read);
    assert_eq!(of_local_user.lines().count(), 31, "a login reads all: {of_local_user}");
    let has_landlock = cluster.nodes[0].shell("bob").run(CLOSES_ABSTRACT_SOCKETS).code == 0;
    let expected = if has_landlock { "tried 30" } else { "abstract\ntried 30" };
    let (ann, operator) = (cluster.laptop.shell("ann"), cluster.operator());
    for (who, shell, line) in [
        ("a borrower's task", ann, format!("headroom run {read}")),
        (
            "a borrower's exec",
            ann,
            format!("headroom run -d -n shell sleep 600 >&2; headroom exec shell {read}"),
        ),
        (
            "a borrower's Slurm job",
            cluster.login.shell("ann"),
            format!("mkdir project; cd project; srun {read}"),
        ),
        ("the operator's task", operator, format!("headroom run --user nobody {read}")),
        ("the operator as a user", operator, format!("headroom run --user bob {read}")),
    ] {
        let found = shell.out(&line);
        println!("{who} reads {} of 30", found.lines().count() - 1);
        assert_eq!(found, expected, "{who}");
    }
    ann.fails("headroom run --uri file:///srv/shop/.env true", "/srv is hidden");
    ann.fails(
        "headroom run cat /opt/app/settings.yml",
        "`readable_paths = [\"/opt/app/settings.yml\"]`",
    );
    ann.fails("headroom run touch /srv/out", "`writable_paths = [\"DIRECTORY\"]`");
    cluster.nodes[0]
        .shell("root")
        .out("mount -t tmpfs own /usr/local/bin; ln -s /opt/app/settings.yml /usr/local/bin/app");
    ann.fails("headroom run app", "/opt is hidden");
    let own_files = "sh -c 'cat $PWD/missing ~/missing /var/tmp/missing /dev/shm/missing'";
    for (shell, command) in
        [(ann, "headroom run"), (cluster.login.shell("ann"), "cd project; srun")]
    {
        let errors = shell.run(&format!("{command} {own_files}")).err;
        assert!(errors.contains("shm/missing") && !errors.contains("isolates"), "{errors}");
    }
    let connect = "headroom run bash -c ': < /dev/tcp/127.0.0.1/7001'";
    ann.fails(connect, "`allowed_host_ports = [7001]`");
    let doctor = "headroom doctor --agent-config agent.toml --state-dir state";
    let findings = cluster.nodes[0].shell("root").run(doctor).out;
    assert!(findings.contains("do not see /opt/app,"), "{findings}");

    cluster.join(0, "readable_paths = ['/opt/app']\nallowed_host_ports = [7001]");
    let opened =
        cluster.laptop.shell("ann").out(&format!("headroom run {read} | grep -v abstract"));
    assert_eq!(opened, "/opt/app/settings.yml\ntcp:7001\ntried 30");
}

#[test]
fn a_slurm_job_does_not_run_without_its_hidden_environment() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    cluster.login.shell("root").out("mkdir /mnt/conda");
    let submit = "mkdir -p project; cd project; CONDA_PREFIX=/mnt/conda srun ls -d /mnt/conda";
    cluster.login.shell("ann").fails(submit, "`readable_paths = [\"/mnt/conda\"]`");
    cluster.login.shell("root").out("install -D /bin/true /mnt/conda/bin/python");
    let in_venv =
        "mkdir -p venv/bin; ln -s /mnt/conda/bin/python venv/bin; VIRTUAL_ENV=~/venv srun true";
    cluster.login.shell("ann").fails(in_venv, "`readable_paths = [\"/mnt/conda\"]`");
    cluster.join(0, "readable_paths = ['/mnt/conda']");
    assert_eq!(cluster.login.shell("ann").out(submit), "/mnt/conda");
}

#[test]
fn a_queued_slurm_job_leaves_a_node_that_has_closed_its_directories() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.login.shell("root").out("mkdir /mnt/conda");
    let open = "readable_paths = ['/mnt/conda']";
    let closings = ["", "isolation = 'strict'\nreadable_paths = ['/mnt/conda']"];
    for (round, closed) in closings.into_iter().enumerate() {
        cluster.join_both(open);
        let submit = format!(
            "mkdir -p project; cd project; export CONDA_PREFIX=/mnt/conda
             sbatch --hold --parsable -o {round}-%a.out"
        );
        let script = "--wrap 'ls -d $CONDA_PREFIX; echo $SLURMD_NODENAME'";
        let ann = cluster.login.shell("ann");
        let movable = ann.out(&format!("{submit} --no-requeue --array 1-8 {script}"));
        let pinned = ann.out(&format!("{submit} -w node1 {script}"));
        cluster.join(0, closed);
        let ann = cluster.login.shell("ann");
        ann.out(&format!("scontrol release {movable} {pinned}; headroom wait {movable}"));
        let outputs = ann.out(&format!("cat project/{round}-?.out"));
        assert_eq!(outputs, ["/mnt/conda\nnode2"; 8].join("\n"));
        ann.fails(&format!("headroom wait {pinned}"), "");
        ann.out(&format!("headroom logs {pinned} 2>&1 | grep 'the job needs .*this node hides'"));
    }
}

#[test]
fn a_slurm_job_that_no_node_can_start_tries_each_once() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.login.shell("root").out("mkdir /mnt/conda");
    cluster.join_both("readable_paths = ['/mnt/conda']");
    let fails = |ann: Shell<'_>, job: &str, starts: &str| {
        ann.fails(&format!("timeout 120 headroom wait {job}"), "");
        assert_eq!(ann.out(&format!("sacct -n -X -P -j {job} -o state,exitcode")), "FAILED|0:53");
        assert_eq!(ann.out(&format!("sacct -n -X -D -j {job} -o state | wc -l")), starts);
    };
    let ann = cluster.login.shell("ann");
    for (nodes, starts) in [(1, "2"), (2, "1")] {
        let job = ann.out(&format!("sbatch --parsable -N {nodes} -o missing/out --wrap true"));
        fails(ann, &job, starts);
    }
    let gang = ann.out("CONDA_PREFIX=/mnt/conda sbatch --parsable --hold -N 2 --wrap true");
    cluster.join(1, "");
    let ann = cluster.login.shell("ann");
    ann.out(&format!("scontrol release {gang}"));
    fails(ann, &gang, "1");
}

#[test]
fn a_node_without_the_network_filter_does_not_lend() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.nodes[0].shell("root").out("mount -t tmpfs none /sys/kernel/btf");
    cluster.join(0, "");
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --queue -n first true");
    cluster.operator().until(
        "headroom why node1 | grep 'cannot isolate lent tasks.*BTF' || headroom wait --timeout 1s ann/first",
    );
    assert_eq!(ann.out("headroom job list | grep -c 'first.*waiting' || true"), "1");
    cluster.join(0, "isolation = 'off'");
    cluster.laptop.shell("ann").out("headroom wait first");
}

#[test]
fn a_node_with_guaranteed_tasks_isolates_the_lent_tasks_of_other_people() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.nodes[0].shell("root").out("echo secret > /srv/file");
    cluster.join_with_guarantees(0, "");
    let ann = cluster.laptop.shell("ann");
    ann.fails("headroom run --revocable cat /srv/file", "/srv is hidden");
    assert_eq!(ann.out("headroom run cat /srv/file"), "secret");
    assert_eq!(cluster.operator().out("headroom run --revocable cat /srv/file"), "secret");
}

#[test]
#[ignore = "cargo xtask test upgrade"]
fn earlier_agent_leaves_running_jobs_that_finish_after_the_upgrade() {
    const BINARY: &str = "/usr/local/sbin/headroom";
    let earlier = std::env::var_os("HEADROOM_EARLIER_PROGRAM").expect("the suite sets it");
    let installed = [(Path::new(&earlier), BINARY)];
    let mut cluster = ReferenceCluster::without_nodes(&installed).expect("this test needs root");
    cluster.nodes[0].shell("root").out("mkdir /mnt/data; echo 7 > /mnt/data/in");
    cluster.join(0, "");
    let task = "sh -c 'until [ -e /mnt/go ]; do sleep 0.1; done; cat /mnt/data/in > out'";
    let start = format!("headroom run --revocable -d -c 0.1 -n old -o out {task}");
    cluster.laptop.shell("ann").out(&start);
    cluster.operator().out(&start);
    for machine in [&cluster.allocator, &cluster.laptop, &cluster.nodes[0]] {
        machine.shell("root").out(&format!("umount --lazy {BINARY}"));
    }
    cluster.start_allocator();
    cluster.join(0, "");
    let ann = cluster.laptop.shell("ann");
    ann.fails("headroom run cat /mnt/data/in", "`readable_paths = [\"/mnt/data/in\"]`");
    let owner = cluster.nodes[0].shell("root");
    let findings = owner.run("headroom doctor --agent-config agent.toml --state-dir state").out;
    assert!(
        findings.contains("/mnt, ") && findings.contains("closed to tasks: root"),
        "{findings}"
    );
    owner.out("touch /mnt/go");
    for shell in [ann, cluster.operator()] {
        assert_eq!(
            shell.out("headroom wait old >&2; headroom job fetch old >&2; cat old/out"),
            "7"
        );
    }
}
