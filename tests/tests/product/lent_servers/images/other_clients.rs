//! Images for Slurm's commands and Mesos' frameworks.

use super::{with_one_node, without_nodes};
use headroom_tests::{LONG, MesosFramework};
use serde_json::json;

#[test]
fn a_slurm_job_runs_in_an_image_on_all_its_nodes() {
    let Some((mut cluster, _registries)) = without_nodes() else { return };
    cluster.join_both("");
    cluster.laptop.shell("ann").out(
        "tar -chf libc.tar $(ldd $(which headroom) | grep -o '/[^ ]*'); image libc base.tar libc.tar; push libc",
    );
    let ann = cluster.login.shell("ann");
    assert_eq!(
        ann.out("echo shared > file; srun --container-image docker.io#libc cat /marker file"),
        "in the image\nshared"
    );
    assert_eq!(ann.out("echo typed | srun --container-image libc cat"), "typed");
    let line = "script -qec 'srun --pty --container-image libc sh -c \"test -t 0 && cat /marker\"' /dev/null";
    assert!(ann.out(line).contains("in the image"));
    let line = "mkdir project; cd project
        sbatch -QW -N2 -o out --container-image libc --wrap 'srun -l cat /marker; cat ~/file' || true; sort out";
    assert_eq!(ann.out(line), "0: in the image\n1: in the image\nshared");
    let line = "sbatch -QW -o out --container-image libc --container-mounts .:/moved:ro --container-workdir /moved \\
        --wrap 'pwd; cat file; touch new 2> /dev/null || echo read-only' || true; cat out";
    assert_eq!(ann.out(line), "/moved\nshared\nread-only");
    ann.fails("sbatch --container-image none --wrap true", "no such image");
    ann.fails("srun --container-image base true", "glibc");
    ann.out("headroom why $(sbatch -W --parsable --container-image base --wrap true) | grep glibc");
}

#[test]
fn a_mesos_container_gets_its_image_without_the_right_to_docker() {
    run_mesos_container("");
}

#[test]
fn a_mesos_container_gets_its_image_on_a_node_without_docker() {
    run_mesos_container("--docker");
}

fn run_mesos_container(rights: &str) {
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let token = cluster.operator().out(&format!("headroom role set '*' --opportunistic true >&2; headroom token create mesos --role '*' --user ann {rights}"));
    // The proxy serves only its own user, and this test is root.
    let ca = cluster.operator().out("headroom ca");
    let mut proxy = cluster.login.shell("root").spawn(&format!(
        "echo '{token}' > token; echo '{ca}' > ca
         HEADROOM_ADDRESS={} exec headroom proxy --listen 127.0.0.1:5050 --credential token --ca ca",
        cluster.address()
    ));
    proxy.wait_for_output("127.0.0.1:5050", LONG);
    let command = "grep image /marker && [ $(id -un) = ann ] && touch $MESOS_SANDBOX/a && ls /mnt/mesos/sandbox/a";
    let scalar = |name, value| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let status = cluster.on_login_network(|| {
        let framework = MesosFramework::subscribe("127.0.0.1:5050", &json!({"name": "images", "user": "ann"})).expect("an answer");
        let mut events = std::iter::repeat_with(|| framework.event(LONG).expect("an answer"));
        let offers = events.find(|event| event["type"] == "OFFERS").expect("an answer");
        let offer = &offers["offers"]["offers"][0];
        let task = json!({
            "name": "task", "task_id": {"value": "task"}, "agent_id": offer["agent_id"],
            "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)],
            "command": {"value": command},
            "container": {"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": "base"}}}},
        });
        let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
        framework.call(json!({"type": "ACCEPT", "accept": {"offer_ids": [offer["id"]], "operations": [launch]}})).expect("an answer");
        loop {
            let status = events.find(|event| event["type"] == "UPDATE").expect("an answer")["update"]["status"].take();
            if status["state"] != "TASK_STARTING" && status["state"] != "TASK_RUNNING" {
                return status;
            }
            let ids = json!({"agent_id": status["agent_id"], "task_id": status["task_id"], "uuid": status["uuid"]});
            framework.call(json!({"type": "ACKNOWLEDGE", "acknowledge": ids})).expect("an answer");
        }
    });
    assert_eq!(status["state"], "TASK_FINISHED", "{status}");
}
