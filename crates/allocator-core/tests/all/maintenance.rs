//! Tests of maintenance: schedules, inverse offers, and machines that are down.

use crate::support::{Cluster, hello, info};
use headroom_allocator_core::{
    agent_status::Drain,
    command::{AgentHello, Command, RequestedTask},
    effect::{AgentOrder, Effect, FrameworkEvent},
    inverse::Answer,
    machine::Refusal,
    maintenance::{MachineId, Unavailability, Window},
    record::Record,
};
use headroom_types::{
    ids::{AgentId, InverseOfferId},
    resources::Amounts,
    task_status::{Reason, TaskState},
    time::Time,
};
use std::time::Duration;

fn node7(agent: Option<AgentId>) -> AgentHello {
    AgentHello { agent, hostname: "Node7".into(), ip: "10.0.0.7".into(), ..hello() }
}

fn cluster() -> Cluster {
    Cluster::of(node7(None), info("*"))
}

impl Cluster {
    fn launch_one(&mut self) -> Vec<Effect> {
        let offer = self.machine.state().offers.iter().next().unwrap().made.offer;
        let request = Amounts::of(1_000, 100_000).into();
        let launch = RequestedTask { name: "t".into(), request, ..RequestedTask::default() };
        self.apply(Command::Accept {
            caller: self.caller,
            offers: vec![offer],
            actions: vec![launch].into(),
            refusal: Duration::ZERO,
        })
    }

    fn answer(&mut self, id: InverseOfferId, answer: Answer) -> Vec<Effect> {
        let refusal = Duration::from_secs(5);
        self.apply(Command::AnswerInverse {
            caller: self.caller,
            offers: vec![id],
            answer,
            refusal,
        })
    }
}

fn windows(machines: &[(&str, &str)]) -> Vec<Window> {
    let machines = machines.iter().map(|(hostname, ip)| MachineId::new(hostname, ip)).collect();
    let unavailability = Unavailability { start_ns: 1_000, duration_ns: Some(60) };
    vec![Window { machines, unavailability }]
}

fn asked(effects: &[Effect]) -> Vec<InverseOfferId> {
    let made = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::InverseOffers(made)) => Some(made),
        _ => None,
    });
    made.flatten().map(|one| one.id).collect()
}

#[test]
fn offers_include_the_unavailability_of_their_machine() {
    let mut cluster = cluster();
    for named in [("node7", ""), ("", "10.0.0.7"), ("NODE7", "10.0.0.7")] {
        let effects = cluster.apply(Command::SetSchedule(windows(&[named])));
        assert!(matches!(&effects[0], Effect::Persist(Record::Maintenance(..))));
        let offer = cluster.machine.state().offers.iter().next().unwrap();
        let unavailability = offer.made.node.unavailability.unwrap();
        assert_eq!((unavailability.start_ns, unavailability.duration_ns), (1_000, Some(60)));
        cluster.apply(Command::SetSchedule(vec![]));
        let offer = cluster.machine.state().offers.iter().next().unwrap();
        assert_eq!(offer.made.node.unavailability, None, "{named:?}");
    }
    cluster.apply(Command::SetSchedule(windows(&[("node7", "10.0.0.8")])));
    let offer = cluster.machine.state().offers.iter().next().unwrap();
    assert_eq!(offer.made.node.unavailability, None, "another machine of that name");
}

#[test]
fn frameworks_with_tasks_on_a_scheduled_machine_get_inverse_offers() {
    let mut cluster = cluster();
    let schedule = Command::SetSchedule(windows(&[("node7", "")]));
    assert!(asked(&cluster.apply(schedule.clone())).is_empty(), "it holds nothing there");
    let effects = cluster.launch_one();
    let [first] = asked(&effects)[..] else { panic!("{effects:?}") };
    assert!(asked(&cluster.apply(schedule)).is_empty(), "nothing has changed");
    assert!(asked(&cluster.answer(first, Answer::Declined)).is_empty());
    let of = |cluster: &Cluster| {
        let mut answers = cluster.machine.state().inverse.of(cluster.agent);
        answers.next().and_then(|(_, inverse_offer)| inverse_offer.answer)
    };
    assert_eq!(of(&cluster), Some((Answer::Declined, Time::ZERO)));
    cluster.now = cluster.now + Duration::from_secs(5);
    let [second] = asked(&cluster.apply(Command::Wake))[..] else { panic!("not asked again") };
    cluster.answer(second, Answer::Accepted);
    cluster.answer(second, Answer::Declined);
    assert_eq!(of(&cluster), Some((Answer::Accepted, cluster.now)), "the second is void");
    // A new time window needs a new answer.
    let mut later = windows(&[("node7", "")]);
    later[0].unavailability.start_ns = 2_000;
    let [third] = asked(&cluster.apply(Command::SetSchedule(later)))[..] else { panic!() };
    assert_eq!(of(&cluster), None);
    let effects = cluster.apply(Command::SetSchedule(vec![]));
    assert!(effects.contains(&Effect::Framework(
        cluster.caller.framework,
        FrameworkEvent::RescindInverse(third)
    )));
}

#[test]
fn a_machine_that_is_down_cannot_register_an_agent() {
    let mut cluster = cluster();
    let machine = vec![MachineId::new("node7", "")];
    let unknown =
        cluster.try_apply(Command::StartMaintenance(machine.clone())).unwrap_err().to_string();
    assert!(unknown.contains("not part of a maintenance schedule"), "{unknown}");
    cluster.apply(Command::SetSchedule(windows(&[("node7", "")])));
    cluster.launch_one();
    let drain =
        cluster.try_apply(Command::Drain(cluster.agent, Drain::default())).unwrap_err().to_string();
    assert!(drain.contains("maintenance schedule"), "{drain}");
    let up = cluster.try_apply(Command::StopMaintenance(machine.clone())).unwrap_err().to_string();
    assert!(up.contains("not down"), "{up}");
    let effects = cluster.apply(Command::StartMaintenance(machine.clone()));
    assert!(
        effects.iter().any(|effect| matches!(effect, Effect::Agent(_, AgentOrder::Dismiss(_)))),
        "{effects:?}"
    );
    assert!(
        effects
            .iter()
            .any(|effect| matches!(effect, Effect::Framework(_, FrameworkEvent::Update(status))
        if (status.state, status.reason) == (TaskState::Lost, Reason::AgentLost)))
    );
    assert!(cluster.machine.state().agents.is_empty());
    let mut effects = Vec::new();
    let refused = cluster
        .machine
        .apply(cluster.now, Command::AgentHello(node7(None)), &mut effects)
        .unwrap_err();
    assert_eq!(refused, Refusal::MachineDown("node7".into()));
    let again =
        cluster.try_apply(Command::StartMaintenance(machine.clone())).unwrap_err().to_string();
    assert!(again.contains("down already"), "{again}");
    let removed = cluster.try_apply(Command::SetSchedule(vec![])).unwrap_err().to_string();
    assert!(removed.contains("cannot be removed"), "{removed}");
    cluster.apply(Command::StopMaintenance(machine));
    assert!(cluster.machine.state().maintenance.windows().is_empty());
    cluster.apply(Command::AgentHello(node7(Some(cluster.agent))));
    let offer = cluster.machine.state().offers.iter().next().unwrap();
    assert_eq!(offer.made.node.unavailability, None);
}

#[test]
fn invalid_schedules_are_refused_as_in_mesos() {
    let mut cluster = cluster();
    let mut negative = windows(&[("a", "")]);
    negative[0].unavailability.duration_ns = Some(-1);
    for (schedule, words) in [
        (windows(&[]), "window is empty"),
        (negative, "negative"),
        (windows(&[("", "")]), "are empty"),
        (windows(&[("a", "10.0.0.300")]), "no IPv4 address"),
        (windows(&[("a", ""), ("A", "")]), "more than once"),
    ] {
        let refused = cluster.try_apply(Command::SetSchedule(schedule)).unwrap_err().to_string();
        assert!(refused.contains(words), "{refused}");
    }
    for command in [Command::StartMaintenance(vec![]), Command::StopMaintenance(vec![])] {
        assert!(
            cluster
                .try_apply(command)
                .unwrap_err()
                .to_string()
                .contains("list of machines is empty")
        );
    }
}
