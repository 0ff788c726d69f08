//! A switch fails, and all agents fall silent together. The allocator gives up one of them, and not
//! the cluster.

use headroom_tests::{Cluster, Daemon, Settings, Workspace, can_run, get, program, wait_until};

/// One more agent of a cluster, with room for one task.
struct Node {
    // Ends before its files are removed.
    agent: Option<Daemon>,
    workspace: Workspace,
}

impl Node {
    fn start(&mut self, cluster: &Cluster) {
        let mut command = program("headroom agent");
        command.args(["--allocator", cluster.address(), "--cpus", "1"]);
        command.arg("--state-dir").arg(self.workspace.state());
        command.args(["--cgroup-parent", self.workspace.cgroups.parent()]);
        self.agent = Some(Daemon::start(command, &self.workspace.path().join("agent.log")));
    }
}

/// How many tasks operators see in this state.
fn tasks(cluster: &Cluster, state: &str) -> usize {
    let tasks = cluster.headroom(&["ps", "--json"]).json();
    let tasks = tasks["tasks"].as_array().into_iter().flatten();
    tasks.filter(|task| task["state"] == state).count()
}

fn connected(cluster: &Cluster) -> usize {
    let status = cluster.status();
    let agents = status["agents"].as_array().into_iter().flatten();
    agents.filter(|agent| agent["connected"] == true).count()
}

#[test]
fn a_switch_that_fails_does_not_kill_the_cluster() {
    if !can_run() {
        return;
    }
    let limits = "agent_timeout = \"1s\"\nagent_loss_window = \"1h\"\n";
    let settings = Settings::quick().allocator(limits).agent("cpus = 1\n");
    let mut cluster = Cluster::start_separately(&settings);
    let mut others = [0, 1].map(|_| Node { agent: None, workspace: Workspace::new() });
    others.iter_mut().for_each(|node| node.start(&cluster));
    wait_until("all are connected", || connected(&cluster) == 3);
    let start = |name| {
        cluster.start(&[
            "run",
            "--no-requeue",
            "--name",
            name,
            "--memory",
            "64MiB",
            "--",
            "sleep",
            "1000",
        ])
    };
    let mut runs = ["one", "two", "three"].map(start);
    wait_until("each has a task", || tasks(&cluster, "running") == 3);

    cluster.kill_agent();
    others.iter_mut().for_each(|node| node.agent.take().expect("it runs").kill());
    let warns = || cluster.status()["warnings"].to_string().contains("2 silent agents");
    wait_until("two agents wait", warns);
    assert_eq!(tasks(&cluster, "unreachable"), 2, "only one agent's task is lost");
    let mut ended = || runs.iter_mut().filter_map(|run| run.has_ended().then_some(())).count();
    wait_until("its framework has heard it", || ended() == 1);
    let (_, metrics) = get(cluster.address(), "/metrics");
    assert!(String::from_utf8_lossy(&metrics).contains("headroom_agents_overdue 2"));
    let silent = cluster.status()["agents"][0]["agent_id"].as_str().expect("an id").to_owned();
    let why = cluster.headroom(&["why", &silent]).out;
    assert!(why.contains("because many are silent"), "{why}");

    cluster.start_agent(&settings, &[]);
    others.iter_mut().for_each(|node| node.start(&cluster));
    wait_until("all are back", || connected(&cluster) == 3);
    assert_eq!(cluster.status()["warnings"].to_string().matches("silent").count(), 0);
    wait_until("the tasks are back", || tasks(&cluster, "running") == 2);
    assert_eq!(ended(), 1, "a framework has lost its task");
}
