//! Tests of the answers to "why does it wait?".

use crate::support::{Cluster, hello, info};
use headroom_allocator_core::command::{Command, FrameworkInfo};

#[test]
fn who_is_being_offered_what_is_missing_is_named() {
    let mut cluster = Cluster::of(hello(), info("a"));
    cluster.offer();
    let info = FrameworkInfo { name: "late".into(), ..info("b") };
    cluster.apply(Command::Subscribe { framework: None, info, suppressed: vec![], session: 8 });
    let why = cluster.machine.state().why(cluster.now, "late").unwrap();
    let here = &why.agents[0].2;
    assert!(here.contains("framework f is being offered") && here.contains("for 30 s"), "{why:?}");
}
