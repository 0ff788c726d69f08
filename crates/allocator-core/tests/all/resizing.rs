//! Running tasks get other sizes, and leave drained agents after their successors have started.

use crate::support::{Cluster, hello, info};
use headroom_allocator_core::{
    agent_status::Drain,
    command::{AgentHello, Command, FrameworkInfo, RequestedTask},
    effect::{AgentOrder, Effect},
};
use headroom_types::{ids::TaskHandle, report::Usage, resources::Amounts, task_status::TaskState};

/// The task "t" of a job runs with one CPU. Nothing is offered.
fn running() -> (Cluster, TaskHandle) {
    let mut cluster =
        Cluster::of(hello(), FrameworkInfo { is_job: true, hands_over: true, ..info("a") });
    let request = Amounts::of(1_000, 1_000).into();
    cluster.launch(vec![RequestedTask { name: "t".into(), request, ..RequestedTask::default() }]);
    cluster.apply(Command::Suppress(cluster.caller, vec![]));
    let offers = cluster.machine.state().offers.iter().map(|offer| offer.made.offer).collect();
    let _ = cluster.try_apply(Command::Decline {
        caller: cluster.caller,
        offers,
        refusal: std::time::Duration::from_secs(3_600),
    });
    let handle = cluster
        .machine
        .state()
        .frameworks
        .get(&cluster.caller.framework)
        .unwrap()
        .tasks
        .get("t")
        .copied()
        .unwrap();
    cluster.status(handle, TaskState::Running);
    (cluster, handle)
}

fn kills(effects: &[Effect]) -> bool {
    effects.iter().any(|effect| matches!(effect, Effect::Agent(_, AgentOrder::Kill { .. })))
}

fn drain(cluster: &mut Cluster) -> Vec<Effect> {
    cluster.apply(Command::Drain(cluster.agent, Drain::default()))
}

#[test]
fn a_task_grows_as_far_as_its_agent_has_room() {
    let (mut cluster, _) = running();
    for (want, granted) in [(3_000, 3_000), (20_000, 8_000), (10, 10)] {
        let size = Usage { cpus_milli: Some(want), memory_milli_mib: None };
        let effects = cluster.apply(Command::Resize(cluster.caller, "t".into(), size));
        let Some(Effect::Agent(_, AgentOrder::Promote { request, .. })) = effects.first() else {
            panic!("{effects:?}")
        };
        assert_eq!(request.amounts, Amounts::of(granted, 1_000));
    }
}

#[test]
fn a_drain_spares_a_job_for_a_while_if_there_is_another_agent() {
    let (mut alone, _) = running();
    assert!(kills(&drain(&mut alone)));

    let (mut cluster, handle) = running();
    cluster.apply(Command::AgentHello(AgentHello { hostname: "other".into(), ..hello() }));
    assert!(!kills(&drain(&mut cluster)));
    assert!(!kills(&cluster.apply(Command::HandOver(cluster.caller, "t".into()))));
    assert!(
        cluster.machine.state().frameworks.get(&cluster.caller.framework).unwrap().tasks.is_empty()
    );
    assert!(kills(&cluster.apply(Command::OperatorKill(handle, None))));
}
