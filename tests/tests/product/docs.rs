//! The `bash` blocks of the docs run as they are written, one after the other, on a
//! cluster of one node. `toml` blocks that begin with `# allocator.toml` or `# agent.toml` are its settings.
//!
//! An HTML comment in the line above a block, which readers do not see, changes that:
//! `<!-- not run: REASON -->`, or `<!-- keeps running -->` for a daemon in a second terminal.

use headroom_test_support::{link_program, needs, write_script};
use std::{
    fs::{self, File},
    os::unix::{
        fs::{chown, symlink},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::{Child, Command},
    thread::sleep,
    time::{Duration, Instant},
};

use headroom_tests::{
    Docker, IMAGE, ImageRegistries, Machine, ReferenceCluster, Workspace, ZooKeeper, can_run,
    program,
};
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    sys::signal::{Signal, killpg},
    unistd::{Pid, sethostname},
};

/// The node of the examples.
const NODE: &str = "node7";
/// All blocks of one document together; only a hang reaches it.
const TIMEOUT: Duration = Duration::from_secs(900);
/// The cluster of a document that does not start one itself, and how it is known to be there.
const UP: &str = "headroom up --allocator-config ../allocator.toml --agent-config ../agent.toml";
const CONNECTED: &str = "until headroom status --json 2> /dev/null | grep '\"connected\": *true' > /dev/null; do sleep 0.3; done";
const README: &str = "README.md";
/// An ordinary user types these pages, except for the lines with `sudo`. Other pages are for root.
const OF_USERS: [&str; 5] = [
    README,
    "docs/guides/adding-nodes.md",
    "docs/guides/first-job.md",
    "docs/guides/idle-servers.md",
    "docs/guides/writing-a-framework.md",
];
const NOBODY: u32 = 65_534;
/// How many blocks are not run. Whoever adds one gives its reason there and counts it here.
const NOT_RUN: usize = 46;

#[derive(Debug)]
struct Block {
    line: usize,
    language: String,
    /// The HTML comment above it.
    comment: String,
    text: String,
}

impl Block {
    fn keeps_running(&self) -> bool {
        self.comment == "keeps running"
    }

    fn is_run(&self) -> bool {
        self.language == "bash" && !self.comment.starts_with("not run: ")
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace").to_owned()
}

fn blocks(document: &str) -> Vec<Block> {
    let text = fs::read_to_string(root().join(document)).expect("a document");
    let (mut blocks, mut above, mut open) = (Vec::new(), "", None::<Block>);
    for (line, text) in (1..).zip(text.lines()) {
        match (text.strip_prefix("```"), open.take()) {
            (Some(""), Some(block)) => blocks.push(block),
            (_, Some(mut block)) => {
                block.text += &format!("{text}\n");
                open = Some(block);
            }
            (Some(language), None) => {
                let comment =
                    above.strip_prefix("<!-- ").and_then(|rest| rest.strip_suffix(" -->"));
                let comment = comment.unwrap_or_default().to_owned();
                assert!(!language.is_empty(), "{document}:{line}: the block has no language");
                open =
                    Some(Block { line, language: language.into(), comment, text: String::new() });
            }
            (None, None) => {
                let hidden = text.starts_with("    ") && above.is_empty();
                assert!(
                    !hidden,
                    "{document}:{line}: an indented block: fence it and name its language"
                );
            }
        }
        above = text;
    }
    blocks
}

/// The settings in a document's `toml` blocks for one daemon.
fn settings(blocks: &[Block], file: &str) -> String {
    let heading = format!("# {file}\n");
    let of_file = blocks.iter().filter(|block| block.text.starts_with(&heading));
    of_file.map(|block| block.text.as_str()).collect()
}

/// One shell session, as a reader would have it.
fn script(document: &str, blocks: &[Block]) -> String {
    let mut script = "set -eo pipefail\n".to_owned();
    if !blocks.iter().any(Block::keeps_running) {
        script += &format!("{UP} &\n{CONNECTED}\n");
    }
    for block in blocks.iter().filter(|block| block.is_run()) {
        script += &format!("echo '### {document}:{}'\n", block.line);
        if block.keeps_running() {
            script += &format!("{{\n{}}} &\n{CONNECTED}\n", block.text);
        } else if OF_USERS.contains(&document) {
            script += &as_user(&block.text);
        } else {
            script += &block.text;
        }
    }
    script
}

fn as_user(lines: &str) -> String {
    // As on a terminal, the lines that follow a command are not its input.
    let shell = format!(
        "HOME=/ setpriv --reuid {NOBODY} --regid {NOBODY} --clear-groups bash -eo pipefail -c 'eval \"$(cat)\"' <<'END'"
    );
    let line = |line: &str| {
        if line.starts_with("sudo ") {
            format!("END\n{line}\n{shell}\n")
        } else {
            format!("{line}\n")
        }
    };
    format!("{shell}\n{}END\n", String::from_iter(lines.lines().map(line)))
}

/// Gives this thread, and what it starts, its own loopback device and host name: the documents
/// name ports and nodes, and other tests run beside.
fn move_to_own_node(workspace: &Workspace) {
    headroom_harness::namespaces::leave_host_network();
    let all = CloneFlags::CLONE_NEWUTS | CloneFlags::CLONE_NEWNS;
    unshare(all).expect("namespaces");
    sethostname(NODE).expect("a host name");
    // Java programs look for the node's address by its name.
    let hosts = workspace.write("hosts", &format!("127.0.0.1 localhost {NODE}\n"));
    let none = None::<&Path>;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).expect("own mounts");
    mount(Some(&hosts), "/etc/hosts", none, MsFlags::MS_BIND, none).expect("a name");
}

fn run(document: &str, agent_settings: &str) {
    if !can_run() {
        return;
    }
    let blocks = blocks(document);
    if !blocks.iter().any(Block::is_run) {
        return;
    }
    let workspace = Workspace::new();
    move_to_own_node(&workspace);
    let _ = workspace.write("allocator.toml", &settings(&blocks, "allocator.toml"));
    let _ = workspace.write("agent.toml", &(settings(&blocks, "agent.toml") + agent_settings));
    let script = workspace.write("script", &script(document, &blocks));
    // A reader has a clone, and has built it. The documents use only the clone's examples.
    let clone = workspace.path().join("clone");
    fs::create_dir(&clone).expect("a directory");
    if OF_USERS.contains(&document) {
        chown(&clone, Some(NOBODY), None).expect("an owner");
    }
    symlink(root().join("target"), clone.join("target")).expect("a link");
    // The real clone may be closed to other users.
    let copied = Command::new("cp").arg("-r").args([&root().join("examples"), &clone]).status();
    assert!(copied.expect("cp").success(), "no examples");
    let log = workspace.path().join("log");
    let output = File::create(&log).expect("a log");
    let mut bash = Command::new("bash");
    bash.arg(script).current_dir(&clone).process_group(0);
    bash.stdout(output.try_clone().expect("a log")).stderr(output);
    bash.env("PATH", path(&workspace)).env("HEADROOM_STATE_DIR", workspace.state());
    bash.env("HEADROOM_CGROUP_PARENT", workspace.cgroups.parent());
    // More CPUs than any machine has, known to be idle at once: others may use the machine meanwhile.
    bash.env("HEADROOM_CPUS", "64");
    bash.env("HEADROOM_FORECAST_YOUNG", "1s").env("HEADROOM_FORECAST_HORIZON", "3s");
    if let Some(spark) = std::env::var_os("HEADROOM_SPARK") {
        symlink(Path::new(&spark).join("venv"), workspace.path().join("spark")).expect("a link");
        bash.env("HOME", workspace.path());
    }
    let mut bash = bash.spawn().expect("bash");
    let succeeded = wait(&mut bash);
    let _ = killpg(Pid::from_raw(bash.id().cast_signed()), Signal::SIGKILL);
    let log = fs::read_to_string(log).unwrap_or_default();
    assert!(succeeded, "{document}: the last block in this log failed\n{log}");
}

/// The path with the product's programs first, and a `sudo` for who is root already: the real one would
/// drop the variables that keep this cluster apart.
fn path(workspace: &Workspace) -> String {
    write_script(workspace.path().join("sudo"), "#!/bin/sh\nexec \"$@\"\n");
    let headroom = program("headroom");
    let headroom = Path::new(headroom.get_program());
    // The build's folder may be closed to other users, too.
    link_program(headroom, workspace.path().join("headroom"));
    let programs = headroom.parent().expect("a folder");
    let old = std::env::var("PATH").unwrap_or_default();
    format!("{}:{}:{old}", workspace.path().display(), programs.display())
}

fn wait(child: &mut Child) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        if let Some(status) = child.try_wait().expect("a child") {
            return status.success();
        }
        sleep(Duration::from_millis(50));
    }
    false
}

/// A test for each document, so that they run beside one another. The tools that its commands use follow `=>`.
macro_rules! documents {
    ($($name:ident: $path:expr $(=> $tools:tt)?,)*) => {
        const TESTED: &[&str] = &[$($path),*];
        $(
            #[test]
            fn $name() {
                $(needs! $tools;)?
                run($path, "");
            }
        )*
    };
}

documents! {
    readme: README,
    batch: "docs/guides/batch-jobs.md" => (Git, Python),
    checkpoints: "docs/guides/checkpoints.md",
    store: "docs/guides/store.md",
    slurm: "docs/guides/slurm.md",
    controlling: "docs/guides/controlling-a-server.md",
    forecast: "docs/guides/evaluating-forecasts.md",
    forecaster: "docs/concepts/forecasting.md" => (Python),
    frameworks: "docs/guides/writing-a-framework.md" => (Curl, Python),
    failover_reference: "docs/reference/failover.md",
    first_job: "docs/guides/first-job.md",
    gangs: "docs/guides/gangs-and-mpi.md",
    gpus: "docs/guides/gpus.md",
    how_it_works: "docs/concepts/how-it-works.md",
    idle_servers: "docs/guides/idle-servers.md",
    install: "docs/guides/install.md",
    job_api: "docs/reference/job-api.md" => (Curl),
    lending: "docs/concepts/lending.md",
    limits: "docs/reference/limits.md",
    machines: "docs/guides/adding-nodes.md",
    measuring: "docs/concepts/measuring.md",
    mesos: "docs/reference/mesos-api.md" => (Curl, Python),
    nodes: "docs/guides/node-maintenance.md",
    operations: "docs/guides/backups-and-failures.md",
    performance: "docs/performance.md",
    protection: "docs/concepts/protection.md",
    rights: "docs/concepts/access-control.md",
    sandboxes: "docs/concepts/sandboxes.md" => (Git),
    secrets: "docs/guides/secrets.md",
    security: "docs/guides/security.md" => (Curl, Python),
    services: "docs/guides/services.md",
    sharing: "docs/guides/roles-and-quotas.md",
    sharing_a_cluster: "docs/guides/sharing-a-cluster.md",
    simulate: "docs/guides/simulating-schedules.md",
    troubleshooting: "docs/guides/troubleshooting.md",
    watching: "docs/guides/monitoring.md" => (Curl),
}

/// Runs a guide as an ordinary user of the reference cluster.
fn run_on_lent_servers(document: &str, machine: fn(&ReferenceCluster) -> &Machine) {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let lines: String =
        blocks(document).into_iter().filter(Block::is_run).map(|block| block.text).collect();
    machine(&cluster)
        .shell("ann")
        .out(&format!("set -xo pipefail; mkdir project; cd project\n{lines}"));
}

#[test]
fn batch_on_lent_servers() {
    needs!(Git, Python);
    run_on_lent_servers("docs/guides/batch-jobs.md", |cluster| &cluster.laptop);
}

#[test]
fn gangs_on_lent_servers() {
    run_on_lent_servers("docs/guides/gangs-and-mpi.md", |cluster| &cluster.laptop);
}

#[test]
fn slurm_on_lent_servers() {
    run_on_lent_servers("docs/guides/slurm.md", |cluster| &cluster.login);
}

#[test]
fn first_job_on_lent_servers() {
    run_on_lent_servers("docs/guides/first-job.md", |cluster| &cluster.laptop);
}

const FRAMEWORK: &str = "docs/guides/frameworks-on-lent-servers.md";

#[test]
fn framework_on_lent_servers() {
    needs!(Curl, Python);
    let examples = root().join("examples");
    let Some(mut cluster) =
        ReferenceCluster::without_nodes(&[(&examples, "/usr/local/src/examples")])
    else {
        return;
    };
    cluster.join(0, "");
    let [operator, author] = &blocks(FRAMEWORK)[..] else { panic!("{FRAMEWORK} has other blocks") };
    cluster.operator().out(&operator.text.replace("sudo ", ""));
    let files = cluster.operator().out("tar c token.json cluster.pem | base64 -w 0");
    let output = cluster.laptop.shell("ann").out(&format!(
        "echo {files} | base64 -d | tar x; ln -s /usr/local/src/examples; export HEADROOM_ADDRESS={}\n{}",
        cluster.address(),
        author.text
    ));
    assert!(output.contains("TASK_FINISHED"), "{output}");
}

const PYTHON: &str = "docs/guides/python-projects.md";

#[test]
#[ignore = "cargo xtask test images"]
fn python_projects() {
    let (mut cluster, _registries) = ImageRegistries::with_python();
    // The nodes and the image name an index of packages in the cluster, which has no route to PyPI.
    cluster.join_both(
        "task_environment = { PIP_FIND_LINKS = 'http://allocator:8000', PIP_NO_INDEX = '1' }",
    );
    let _index = cluster
        .operator()
        .spawn("exec python3 -m http.server -d /usr/local/src/client/wheels 8000");
    let invitation = cluster.operator().out("headroom invite --person ann");
    let lines: String =
        blocks(PYTHON).into_iter().filter(Block::is_run).map(|block| block.text).collect();
    let output = cluster.laptop.shell("ann").out(&format!(
        "export PIP_NO_INDEX=1 PIP_FIND_LINKS=http://allocator:8000 PIP_TRUSTED_HOST=allocator
         umoci config --image oci:python $(env | sed -n 's/^PIP_/--config.env=&/p'); push python library/python:3.11
         PIP_FIND_LINKS=/usr/local/src/client/wheels
         ln -s /usr/local/src/headroom; cat > invitation.txt <<'END'\n{invitation}\nEND
         set -xo pipefail\n{lines}"
    ));
    for block in blocks(PYTHON).iter().filter(|block| block.language == "text") {
        assert!(output.contains(block.text.trim_end()), "{PYTHON}:{}\n{output}", block.line);
    }
}

const DOCKER: &str = "docs/guides/docker.md";
const FAILOVER: &str = "docs/guides/high-availability.md";
const HADOOP: &str = "docs/guides/hadoop.md";
/// `cargo xtask test packages` does what it says.
const INSTALL: &str = "docs/guides/install.md";
const SPARK: &str = "docs/guides/spark-and-flink.md";

#[test]
#[ignore = "cargo xtask test spark"]
fn spark() {
    run(SPARK, "");
}

#[test]
fn docker() {
    let Some(docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let _ = docker.run(&["tag", IMAGE, "busybox"]);
    run(DOCKER, &format!("docker_socket = {:?}\n", docker.socket()));
}

#[test]
fn failover() {
    needs!(Curl);
    if ZooKeeper::is_installed() {
        run(FAILOVER, "");
    }
}

#[test]
#[ignore = "cargo xtask test yarn"]
fn hadoop() {
    run(HADOOP, "");
}

#[test]
fn every_block_is_run_or_says_why_not() {
    let docs =
        ["docs", "docs/concepts", "docs/guides", "docs/reference"].into_iter().flat_map(|dir| {
            let entries = fs::read_dir(root().join(dir)).expect("docs").flatten();
            entries.map(move |entry| format!("{dir}/{}", entry.file_name().display()))
        });
    let mut not_run = 0;
    for document in docs.filter(|name| name.ends_with(".md")).chain([README.into()]) {
        let elsewhere =
            [DOCKER, FAILOVER, FRAMEWORK, HADOOP, INSTALL, PYTHON, SPARK].contains(&&*document);
        let has_commands = blocks(&document).iter().any(|block| block.language == "bash");
        let is_tested = TESTED.contains(&&*document) || elsewhere || !has_commands;
        assert!(is_tested, "{document} has no test above");
        let skipped = blocks(&document).into_iter().filter(|b| b.language == "bash" && !b.is_run());
        for block in skipped {
            println!("{document}:{}: {}", block.line, block.comment);
            not_run += 1;
        }
    }
    assert_eq!(not_run, NOT_RUN, "skipped blocks");
}
