//! Colleagues see who has the cluster, who is next, and who has used it.

use headroom_tests::{ReferenceCluster, Shell};
use serde_json::Value;

fn json(shell: Shell<'_>, line: &str) -> Value {
    serde_json::from_str(&shell.out(line)).expect("JSON")
}

fn by<'a>(rows: &'a Value, key: &str, name: &str) -> &'a Value {
    let row = rows.as_array().expect("a list").iter().find(|row| row[key] == name);
    row.unwrap_or_else(|| panic!("no {name} in {rows}"))
}

#[test]
fn users_see_shares_positions_and_usage() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.allocator_settings = "lending.fair_preemption = false".into();
    cluster.start_allocator();
    // On an idle machine, a third task of the array would fit.
    cluster.join(0, "lent_max_cpus = 50");
    let [ann, bob, cat] = ["ann", "bob", "cat"].map(|user| cluster.login.shell(user));
    ann.out("headroom run --queue -n sweep --array 1-500 -c 20 --max-time 1h -- sleep 987");
    ann.until("headroom queue --json | grep '\"running_tasks\":2,'");
    bob.out("headroom run --queue -n large -c 40 -- true; headroom run --queue -n later --after large -- true");
    cat.out("mkdir project; cd project; sbatch -J held --hold --wrap true; sbatch -J batch -c 40 --wrap true");
    // The array keeps a reservation, which comes first, until the next plan.
    cat.until("headroom queue --json --user ann | grep '\"position\":3'");

    check_queue(bob);
    let total = "[ $(headroom status --json | grep -o '\"waiting\":[0-9]*' | cut -d: -f2) = 502 ]";
    bob.out(total);
    check_why(bob);
    check_squeue(cat);
    check_usage(bob);

    cluster.operator().out("headroom grant bob --role '*' --user bob");
    check_without_viewer(bob);
}

fn check_queue(bob: Shell<'_>) {
    let queue = json(bob, "headroom queue --json");
    let ann = by(&queue["users"], "user", "ann");
    assert_eq!((&ann["held"]["cpus"], &ann["waiting_tasks"]), (&40.0.into(), &498.into()), "{ann}");
    assert!(ann["share"].as_f64() > ann["fair_share"].as_f64(), "{ann}");
    let jobs = queue["jobs"].as_array().expect("jobs").iter();
    let jobs: Vec<_> = jobs.map(|job| format!("{} {}", job["position"], job["user"])).collect();
    let expected = [r#"1 "bob""#, r#"2 "cat""#, r#"3 "ann""#, r#"null "bob""#, r#"null "cat""#];
    assert_eq!(jobs, expected, "{queue}");
    assert_eq!([&queue["jobs"][3]["state"], &queue["jobs"][4]["state"]], ["dependency", "paused"]);
    assert_eq!(queue["jobs"][3]["reason"], "later starts once large has succeeded");
    assert!(!queue.to_string().contains("sleep 987"), "{queue}");
    let part = json(bob, "headroom queue --json --user ann");
    assert_eq!((&part["total_jobs"], &part["jobs"][0]["position"]), (&1.into(), &3.into()));
    let first = json(bob, "headroom queue --json -n 1");
    assert_eq!(
        (first["jobs"].as_array().map(Vec::len), &first["users"][0]["user"]),
        (Some(1), &"bob".into())
    );
}

fn check_why(bob: Shell<'_>) {
    for line in ["headroom why large || [ $? = 5 ]", "headroom inspect large"] {
        let text = bob.out(line);
        for part in ["position 1 of 3", "tasks of ann (40 CPU", "(estimated: "] {
            assert!(text.contains(part), "no {part:?} in\n{text}");
        }
    }
}

fn check_squeue(cat: Shell<'_>) {
    assert_eq!(cat.out("squeue -h -o '%j %r'"), "batch Priority\nheld JobHeldUser");
    assert_eq!(
        cat.out("squeue -h --all -t PD -o '%j %u %C %r'"),
        "large bob 40 Resources\nbatch cat 40 Priority\nsweep ann 20 Priority\nlater bob 1 Dependency\nheld cat 1 JobHeldUser"
    );
    cat.out("squeue -h --all --start -n large | grep -E ' PD 20[0-9-]+T[0-9:]+ +1 node1 '");
}

fn check_usage(bob: Shell<'_>) {
    let report = json(bob, "headroom usage --json");
    let [ann, own] = ["ann", "bob"].map(|user| by(&report["users"], "user", user));
    let hours = |row: &Value, field: &str| row[field].as_f64().unwrap_or_default();
    assert!(hours(ann, "held_cpu_hours") > 10.0 * hours(ann, "used_cpu_hours"), "{ann}");
    assert!(hours(own, "held_cpu_hours") == 0.0 && hours(own, "waiting_hours") > 0.0, "{own}");
    assert!(bob.out("headroom usage --csv").starts_with("user,held_cpu_hours,"));
}

fn check_without_viewer(bob: Shell<'_>) {
    let all = bob.out("headroom queue --json; headroom usage --json; headroom why large || true");
    assert!(all.contains("tasks of other users") && all.contains("position 1 of 3"), "{all}");
    for hidden in ["\"ann\"", "\"cat\"", "sweep"] {
        assert!(!all.contains(hidden), "{hidden} in\n{all}");
    }
}
