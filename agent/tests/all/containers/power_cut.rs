//! What a replay of the write-ahead log makes of containers that changed after their launch.

use std::fs;

use headroom_agent_cgroups::Class;
use headroom_agent_runtime::containers::{ContainerSpec, SupervisorSpec, state_files::SPEC_FILE};
use headroom_agent_state::checkpoint;
use headroom_linux::boot::boot_id;

use crate::support::{Bench, can_run, shell, wait};

#[test]
fn a_replay_keeps_a_promotion_and_a_new_size() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let lent = ContainerSpec { class: Class::Revocable, ..shell("sleep 600") };
    let mut container = bench.containers.launch(&lent).expect("launch");
    assert!(wait(|| !container.is_starting()));
    let promoted = ContainerSpec { class: Class::Guaranteed, ..lent };
    bench.containers.promote(&mut container, promoted).expect("promotion");
    bench.containers.resize(&mut container, 0.75, "resized".into()).expect("resize");
    // As the next boot finds the logs.
    let layout = bench.containers.layout();
    for log in ["write-ahead.0", "write-ahead.1"].map(|name| layout.meta().join(name)) {
        let text = fs::read_to_string(&log).expect("a log");
        fs::write(log, text.replace(&boot_id().expect("a boot"), "earlier")).expect("a log");
    }
    headroom_agent_runtime::write_ahead::replay(layout).expect("replay");
    let stored =
        checkpoint::load::<SupervisorSpec>(&container.dir().join(SPEC_FILE)).expect("readable");
    let stored = stored.expect("a specification").spec;
    assert_eq!((stored.class, stored.request_cpus), (Class::Guaranteed, 0.75));
}
