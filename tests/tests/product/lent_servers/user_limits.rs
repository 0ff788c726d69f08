//! Limits on what users hold, on their run time and on their live jobs.

use super::with_one_node;
use headroom_test_support::needs;
use serde_json::Value;

#[test]
fn limits_bound_lent_resources_run_time_and_jobs() {
    needs!(Curl);
    let Some(mut cluster) = with_one_node("", "") else { return };
    cluster.laptop.shell("bob").out("headroom run -n early --queue --wait -c 0.1 -m 16MiB true");
    cluster
        .laptop
        .shell("bob")
        .out("headroom run -n accepted --queue -c 0.1 --max-time 1m sleep 5");
    cluster.operator().out(
        "headroom limit set --each-user --resources cpus=2 --max-time 1h
        headroom limit set --each-user --resources memory=1GiB --max-jobs 2
        headroom limit set --user bob --max-time 2s",
    );
    cluster.start_allocator();
    let root = cluster.operator();
    let ann = cluster.laptop.shell("ann");
    let bob = cluster.laptop.shell("bob");
    let slurm = cluster.login.shell("ann");
    bob.out("headroom wait accepted");
    ann.fails("headroom limit remove --each-user", "operator");

    ann.out("headroom run -n arr --role invented --array 1-5 -c 1 -m 16MiB sleep 600");
    ann.until("headroom limit list | grep 'each user.*up to 2 CPUs'");
    let listed: Value = serde_json::from_str(&ann.out("headroom limit list --json")).expect("JSON");
    let [_of_bob, limit] = &listed["limits"].as_array().expect("a list")[..] else {
        panic!("{listed}")
    };
    assert_eq!(limit["resources"]["memory_mib"], 1024.0);
    assert_eq!(limit["max_time_ms"], 3_600_000);
    assert_eq!(limit["held"]["cpus"], 2.0);

    let too_long = "the limit for each user is 1h";
    ann.fails("headroom run --max-time 2h true", too_long);
    ann.fails("headroom job retry arr --max-time 2h", too_long);
    slurm.fails("mkdir project; cd project; sbatch --time 61 --wrap true", too_long);
    slurm.fails("cd project; sbatch -c 3 --wrap true", "more than the limit of user ann");
    let id = slurm.out("cd project; sbatch --parsable --wrap true");
    assert_eq!(
        slurm.out(&format!("squeue -h -j {id} -o %l,%r")),
        "1:00:00,AssociationResourceLimit"
    );

    // A client that took the refusal for an outage would go on trying.
    ann.fails("timeout 20 headroom run true", "refused it: user ann has 2");
    slurm.fails("cd project; timeout 20 sbatch --wrap true", "submission failed: user ann has 2");
    root.out("headroom limit set --user root --max-jobs 0");
    let job = r#"{"specification": {"name": "n", "job": {"tasks": [{"task": {"command": {"shell": "true"}}, "wanted": {"resources": {"cpus": 1, "memory_mib": 16}}}]}}}"#;
    let post = format!("curl -s -w %{{http_code}} http://{}/v1/jobs -d '{job}'", cluster.address());
    let answer = root.out(&post);
    assert!(answer.contains("user root has 0") && answer.ends_with("400"), "{answer}");

    let warned = bob.run("headroom run -c 0.1 --signal USR1@1s sh -c 'trap \"echo warned\" USR1; while :; do sleep 0.1 & wait; done'");
    assert_eq!((warned.code, warned.out.as_str()), (124, "warned\n"), "{warned:?}");
    bob.out("headroom job retry early; headroom wait early");
    let stored = root.out(&format!(
        "curl -s 'http://{}/v1/jobs/bob%2Fearly?with_specification=true'",
        cluster.address()
    ));
    assert!(stored.contains(r#""max_completion_ms":2000"#), "{stored}");

    root.out("headroom limit remove --each-user --resources");
    ann.until("headroom limit list | grep 'each user.*1h.*up to 5 CPUs'");
}
