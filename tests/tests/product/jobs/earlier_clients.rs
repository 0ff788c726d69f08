//! What scripts for release 0.4.0 rely on.

use super::{inspect, submit, wait_for_state};
use headroom_proto::v1::{FrameworkInfo, RequestRequest, Resources, Wanted};
use headroom_tests::{Cluster, Framework, task, wait_until};

/// As `run --detach` of that release, which launches the task itself and disconnects.
async fn run_detached(cluster: &Cluster) {
    let info = FrameworkInfo {
        name: "run-detached".into(),
        failover_timeout_ms: 600_000,
        says_wants: true,
        detached: true,
        ..FrameworkInfo::default()
    };
    let mut framework = Framework::subscribe(cluster.address(), info).await.expect("subscribed");
    let resources = Resources { cpus: 0.1, memory_mib: 32.0, ..Resources::default() };
    let wanted =
        Wanted { name: "detached".into(), resources: Some(resources.clone()), ..Wanted::default() };
    let caller = Some(framework.caller.clone());
    let request = RequestRequest { caller, wanted: vec![wanted], ..RequestRequest::default() };
    framework.client.request(request).await.expect("wanted");
    let offer = framework.offer(0.1).await;
    let tasks = vec![task("detached", resources, "exec sleep 1000")];
    framework.accept(&offer, tasks).await.expect("launched");
    framework.update().await;
}

#[test]
fn a_detached_task_does_not_wait_and_a_job_has_its_failover_timeout() {
    let Some(cluster) = Cluster::quick() else { return };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(run_detached(&cluster));
    wait_for_state(&cluster, "detached", "running");
    wait_until("its framework has disconnected", || {
        cluster.headroom(&["why", "run-detached"]).out.contains("is not connected")
    });
    let why = cluster.headroom(&["why", "detached", "--json"]);
    assert!(why.code == 0 && why.json()["waiting"] == false, "{why:?}");

    submit(&cluster, "queued", "--queue", "true");
    let specification = &inspect(&cluster, "queued")["specification"];
    assert_eq!(specification["failover_timeout_ms"], 3_153_600_000_000_u64);
}
