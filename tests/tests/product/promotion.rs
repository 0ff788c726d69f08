//! A task on revocable resources keeps running while its resources become guaranteed.

use std::{collections::BTreeSet, fs};

use headroom_proto::v1::{
    Check, Command, Container, DockerContainer, DockerNetwork, FrameworkInfo, HealthCheck,
    KillRequest, Offer, PromoteRequest, Resources, ReviveRequest, TaskInfo, TaskState, check,
    container,
};
use headroom_tests::{
    Cluster, Docker, Framework, IMAGE, Settings, can_run, task, wait_for, wait_until,
};
use nix::sys::signal::Signal;
use tonic::Code;

/// The node reports more CPUs than the machine has, so that some are idle even while other programs
/// run.
const AGENT: &str =
    "cpus = 64.0\nforecast_young_s = 1\nforecast_horizon_s = 3\nforecast_average_s = 1\n";
const NODE_CPUS: &str = "64";
/// Starts two processes, one of them detached from its parent.
const LINE: &str = "(setsid sleep 1000 &); sleep 1000 & echo ready; wait";
/// Hierarchies that the agent does not use, but Docker does.
const OF_DOCKER: [&str; 9] = [
    ":cpuset:",
    ":devices:",
    ":freezer:",
    ":hugetlb:",
    ":net_cls",
    ":perf_event:",
    ":rdma:",
    ":misc:",
    ":name=systemd:",
];
const LENT_OOM_SCORE: &str = "1000";

/// The processes of the revocable task.
struct Job<'a> {
    cluster: &'a Cluster,
    pids: BTreeSet<i32>,
}

impl Job<'_> {
    /// Whether all processes are in cgroups of this class, in every hierarchy that the agent uses.
    fn is(&self, class: &str) -> bool {
        self.pids.iter().all(|pid| {
            let text = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
            self.is_in(&text, class)
        })
    }

    /// As [`Self::is`], for one list of cgroups as in /proc/PID/cgroup. Ignores the cgroups that
    /// Docker creates for itself under the same names.
    fn is_in(&self, text: &str, class: &str) -> bool {
        let parent = format!("/{}", self.cluster.workspace.cgroups.parent());
        let group = match class {
            "revocable" => format!("{parent}-revocable/"),
            _ => format!("{parent}/{class}/"),
        };
        let of_docker = |line: &&str| OF_DOCKER.iter().any(|name| line.contains(name));
        let ours = text.lines().filter(|line| line.contains(&parent) && !of_docker(line));
        let mut ours = ours.peekable();
        ours.peek().is_some() && ours.all(|line| line.contains(&group))
    }

    fn oom_scores(&self) -> BTreeSet<String> {
        let score = |pid: &i32| fs::read_to_string(format!("/proc/{pid}/oom_score_adj"));
        let scores = self.pids.iter().filter_map(|pid| score(pid).ok());
        scores.map(|text| text.trim().to_owned()).collect()
    }

    /// Moves the processes back to the revocable cgroups. An agent that crashes during a promotion
    /// leaves this state.
    fn push_back(&self) {
        let dirs = self.cluster.workspace.cgroups.containers();
        let lent: Vec<_> = dirs
            .iter()
            .filter(|dir| {
                dir.components().any(|c| c.as_os_str().to_string_lossy().ends_with("-revocable"))
            })
            .collect();
        assert!(!lent.is_empty(), "the group it left is there while it runs");
        for dir in lent {
            for pid in &self.pids {
                fs::write(dir.join("cgroup.procs"), pid.to_string()).expect("moved back");
            }
        }
    }
}

fn resources(cpus: f64) -> Resources {
    Resources { cpus, memory_mib: 64.0, ..Default::default() }
}

async fn subscribe(cluster: &Cluster) -> Framework {
    let info = FrameworkInfo {
        name: "guest".into(),
        role: "guest".into(),
        accepts_revocable: true,
        failover_timeout_ms: 600_000,
        ..Default::default()
    };
    Framework::subscribe(cluster.address(), info).await.expect("subscribed")
}

/// Waits for an offer of at least `cpus`, revocable or not.
async fn offer(guest: &mut Framework, cpus: f64, revocable: bool) -> Offer {
    loop {
        let offer = guest.offer(cpus).await;
        if offer.revocable == revocable {
            return offer;
        }
    }
}

async fn running(guest: &mut Framework) {
    while guest.update().await.state() != TaskState::Running {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_task_is_promoted_even_if_the_agent_crashes_halfway() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick().agent(AGENT);
    let mut cluster = Cluster::start_separately(&settings);
    let line = ["--cpus", NODE_CPUS, "--role", "web", "--", "sleep", "1000"];
    let service = cluster.run_named("service", &line);
    let mut guest = subscribe(&cluster).await;
    let lent = offer(&mut guest, 2.0, true).await;
    let service_pids = cluster.task_pids();
    guest.accept(&lent, vec![task("job", resources(2.0), LINE)]).await.expect("accepted");
    running(&mut guest).await;
    let mut pids = BTreeSet::new();
    wait_until("the task's processes have started", || {
        pids = cluster.workspace.cgroups.task_pids().difference(&service_pids).copied().collect();
        // A shell that starts one of them ends soon.
        let sleeps = |pid: &&i32| {
            fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "sleep\n")
        };
        pids.len() == 3 && pids.iter().filter(sleeps).count() == 2
    });
    let job = Job { cluster: &cluster, pids };
    assert!(job.is("revocable"));
    assert_eq!(job.oom_scores(), BTreeSet::from([LENT_OOM_SCORE.to_owned()]));
    assert_eq!(cluster.node()["lent"]["cpus"], 2.0);

    // A revocable offer can't be used for a promotion, and there is no other yet.
    let mut promotion = PromoteRequest {
        caller: Some(guest.caller.clone()),
        task_id: "job".into(),
        offer_ids: vec![lent.offer_id.clone()],
        resources: Some(resources(3.0)),
        refuse_ms: None,
    };
    let refused = guest.client.promote(promotion.clone()).await.expect_err("refused");
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");

    service.signal(Signal::SIGINT);
    let _ = service.done();
    let revive = ReviveRequest { caller: Some(guest.caller.clone()), ..Default::default() };
    guest.client.revive(revive).await.expect("revived");
    promotion.offer_ids = vec![offer(&mut guest, 3.0, false).await.offer_id];
    guest.client.promote(promotion).await.expect("promoted");
    wait_until("the task is in the guaranteed cgroup", || job.is("guaranteed"));
    wait_until("the task has the OOM score of a guaranteed one", || {
        job.oom_scores() == BTreeSet::from(["0".to_owned()])
    });
    let is_promised = || {
        let (reported, node) = (cluster.task("job"), cluster.node());
        reported["revocable"] == false
            && reported["state"] == "running"
            && node["lent"]["cpus"] == 0.0
            && node["requested"]["cpus"] == 3.0
    };
    assert!(is_promised(), "{} {}", cluster.task("job"), cluster.node());
    wait_until("the promoted task is measured and forecast", || {
        let reported = cluster.task("job");
        reported["used"]["cpus"].is_number() && reported["forecast"]["cpus"].is_number()
    });
    let pids = job.pids;

    cluster.kill_agent();
    let job = Job { cluster: &cluster, pids };
    job.push_back();
    assert!(job.is("revocable"));
    let pids = job.pids;
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    let job = Job { cluster: &cluster, pids };
    wait_until("the next agent finishes the move", || job.is("guaranteed"));
    let now: BTreeSet<i32> = cluster.task_pids();
    assert_eq!(now, job.pids, "no process ended or started");
    wait_until("the task is still guaranteed", || {
        cluster.task("job")["revocable"] == false && cluster.node()["lent"]["cpus"] == 0.0
    });

    let (caller, task_id) = (Some(guest.caller.clone()), "job".into());
    let kill = KillRequest { caller, task_id, grace_ms: Some(1_000) };
    guest.client.kill(kill).await.expect("killed");
    while guest.update().await.state() != TaskState::Killed {}
    cluster.wait_until_empty();
}

/// A Docker task whose health check writes down its own cgroup.
fn contained(sample: &str) -> TaskInfo {
    let docker = DockerContainer {
        image: IMAGE.into(),
        network: DockerNetwork::None.into(),
        ..Default::default()
    };
    let command = Command { shell: sample.into(), ..Default::default() };
    let check = Check {
        kind: Some(check::Kind::Command(command)),
        delay_ms: Some(0),
        interval_ms: Some(200),
        timeout_ms: Some(60_000),
        tolerance: None,
    };
    TaskInfo {
        container: Some(Container { kind: Some(container::Kind::Docker(docker)) }),
        health_check: Some(HealthCheck { check: Some(check), ..Default::default() }),
        ..task("job", resources(2.0), "echo ready; sleep 1000")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_docker_container_and_its_checks_are_promoted() {
    // On cgroup v2 a container has its own cgroup namespace by default, in which the check would see only `/`.
    let flags = ["--default-cgroupns-mode=host"];
    let Some(docker) = can_run().then(|| Docker::start(&flags)).flatten() else { return };
    let settings = docker.settings(Settings::quick().agent(AGENT));
    let mut cluster = Cluster::start_separately(&settings);
    let line = ["--cpus", NODE_CPUS, "--role", "web", "--", "sleep", "1000"];
    let service = cluster.run_named("service", &line);
    let mut guest = subscribe(&cluster).await;
    let lent = offer(&mut guest, 2.0, true).await;
    let service_pids = cluster.task_pids();
    // The pause gives the agent time to move the check's process.
    let sample = "sleep 0.3; cat /proc/self/cgroup > $MESOS_SANDBOX/new; \
                busybox mv $MESOS_SANDBOX/new $MESOS_SANDBOX/where";
    guest.accept(&lent, vec![contained(sample)]).await.expect("accepted");
    running(&mut guest).await;
    let main = wait_for("its first process", || {
        docker.containers().first().map(|name| {
            docker.run(&["inspect", "--format", "{{.State.Pid}}", name]).parse().expect("a pid")
        })
    });
    let job = Job { cluster: &cluster, pids: BTreeSet::from([main]) };
    assert!(job.is("revocable"));
    let place = wait_for("the check's output", || cluster.sandbox_file("where"));
    let checked = |class| job.is_in(&fs::read_to_string(&place).unwrap_or_default(), class);
    // The agent may have moved the first ones too late.
    wait_until("the task's checks are in the revocable cgroup", || checked("revocable"));

    service.signal(Signal::SIGINT);
    let _ = service.done();
    assert!(service_pids.iter().all(|pid| !cluster.task_pids().contains(pid)));
    let revive = ReviveRequest { caller: Some(guest.caller.clone()), ..Default::default() };
    guest.client.revive(revive).await.expect("revived");
    let promotion = PromoteRequest {
        caller: Some(guest.caller.clone()),
        task_id: "job".into(),
        offer_ids: vec![offer(&mut guest, 2.0, false).await.offer_id],
        resources: Some(resources(2.0)),
        refuse_ms: None,
    };
    guest.client.promote(promotion).await.expect("promoted");
    wait_until("the task is in the guaranteed cgroup", || job.is("guaranteed"));
    wait_until("the task's checks are in the guaranteed cgroup", || checked("guaranteed"));
    let pids = job.pids;

    cluster.kill_agent();
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    let job = Job { cluster: &cluster, pids };
    wait_until("the restarted agent knows the task as guaranteed", || {
        cluster.task("job")["revocable"] == false && job.is("guaranteed")
    });
    let (caller, task_id) = (Some(guest.caller.clone()), "job".into());
    let kill = KillRequest { caller, task_id, grace_ms: Some(100) };
    guest.client.kill(kill).await.expect("killed");
    loop {
        let status = guest.update().await;
        if !matches!(status.state(), TaskState::Running | TaskState::Killing) {
            assert_eq!(status.state(), TaskState::Killed, "{status:?}");
            break;
        }
    }
    cluster.wait_until_empty();
    wait_until("no container is left", || docker.containers().is_empty());
}
