//! Gangs are placed all or none, and none of them starves.

use headroom_allocator_core::{
    MIN_WAIT,
    command::{AgentHello, Caller, Command, FrameworkInfo, RequestedTask, Want},
    effect::{AgentOrder, Effect, FrameworkEvent, OfferMade},
    gang::Gang,
    machine::{Machine, Reply, Settings},
    quota::{Quota, UNLIMITED},
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    ports::Ports,
    reservation::{Operation, Reservation, Tag},
    resources::Amounts,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use proptest::prelude::*;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

const SECOND: Duration = Duration::from_secs(1);

fn slots(count: u64) -> Amounts {
    Amounts::of(1_000 * count, 1_000_000 * count)
}

struct Cluster {
    machine: Machine,
    now: Time,
    names: u64,
}

impl Cluster {
    /// Agents with room for these numbers of tasks; `rack` is the agent's number halved.
    fn of(sizes: &[u64]) -> (Self, Vec<AgentId>) {
        let machine = Machine::new(Settings::default(), 1);
        let mut cluster = Self { machine, now: Time::ZERO, names: 0 };
        let agents = sizes.iter().enumerate().map(|(at, size)| {
            let ports = Ports::from_ranges(&[(31_000, 31_099)]).unwrap();
            let hello = AgentHello {
                hostname: format!("n{at}"),
                total: headroom_types::resources::Resources { amounts: slots(*size), ports },
                attributes: [("rack".to_owned(), format!("r{}", at / 2))].into(),
                ..AgentHello::default()
            };
            let Reply::Agent(id) = cluster.reply(Command::AgentHello(hello)).0 else { panic!() };
            id
        });
        let agents = agents.collect();
        (cluster, agents)
    }

    fn reply(&mut self, command: Command) -> (Reply, Vec<Effect>) {
        let mut effects = Vec::new();
        let reply = self.machine.apply(self.now, command, &mut effects).unwrap();
        (reply, effects)
    }

    fn apply(&mut self, command: Command) -> Vec<Effect> {
        self.reply(command).1
    }

    fn framework(&mut self, role: &str) -> Caller {
        let info = FrameworkInfo {
            name: format!("of-{role}"),
            roles: vec![role.to_owned()],
            says_wants: true,
            ..FrameworkInfo::default()
        };
        let subscribe =
            Command::Subscribe { framework: None, info, suppressed: vec![], session: 1 };
        let Reply::Framework(framework) = self.reply(subscribe).0 else { panic!() };
        Caller { framework, session: 1 }
    }

    fn wants(&mut self, count: usize) -> Vec<Want> {
        let want = |_| {
            self.names += 1;
            let name = format!("t{:04}", self.names);
            Want { name, role: None, request: slots(1).into() }
        };
        (0..count).map(want).collect()
    }

    fn gang(&mut self, caller: Caller, count: usize, gang: Gang) -> Vec<Arc<OfferMade>> {
        let wants = self.wants(count);
        offers(&self.apply(Command::WantGang { caller, wants, gang }), caller.framework)
    }

    fn launch(&mut self, caller: Caller, offer: &OfferMade) -> Vec<Effect> {
        let count = offer.resources.amounts.cpus_milli() / 1_000;
        let launches =
            self.wants(count as usize).into_iter().map(|Want { name, request, .. }| {
                RequestedTask {
                    payload: name.clone().into_bytes(),
                    name,
                    request: request.named(),
                    ..RequestedTask::default()
                }
            });
        let (launches, offers) = (launches.collect::<Vec<_>>(), vec![offer.offer]);
        self.apply(Command::Accept {
            caller,
            offers,
            actions: launches.into(),
            refusal: Duration::ZERO,
        })
    }
}

fn all(at_least: usize) -> Gang {
    Gang { at_least, ..Gang::default() }
}

fn offers(effects: &[Effect], to: FrameworkId) -> Vec<Arc<OfferMade>> {
    let made = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(id, FrameworkEvent::Offers(made)) if *id == to => Some(made.clone()),
        _ => None,
    });
    made.flatten().collect()
}

/// Number of tasks that fit on each agent's offer.
fn sizes(offers: &[Arc<OfferMade>]) -> Vec<u64> {
    let mut sizes: Vec<_> =
        offers.iter().map(|offer| offer.resources.amounts.cpus_milli() / 1_000).collect();
    sizes.sort_unstable();
    sizes
}

#[test]
fn a_gang_is_offered_all_its_places_or_none() {
    let (mut cluster, _) = Cluster::of(&[4, 4, 2]);
    let one = cluster.framework("a");
    assert_eq!(cluster.gang(one, 11, all(11)), []);
    // On as few agents as it fits on, and on the smallest that will do.
    assert_eq!(sizes(&cluster.gang(one, 6, all(6))), [2, 4]);
    let two = cluster.framework("a");
    assert_eq!(cluster.gang(two, 5, all(5)), []);
    assert_eq!(sizes(&cluster.gang(two, 5, all(3))), [4], "as many as there is room for");
}

#[test]
fn a_gang_is_placed_as_soon_as_enough_is_free() {
    let (mut cluster, _) = Cluster::of(&[4]);
    let (one, two) = (cluster.framework("a"), cluster.framework("b"));
    let offer = cluster.gang(one, 3, all(3)).remove(0);
    assert_eq!(cluster.gang(two, 2, all(2)), []);
    let decline =
        Command::Decline { caller: one, offers: vec![offer.offer], refusal: Duration::ZERO };
    let effects = cluster.apply(decline);
    assert_eq!(sizes(&offers(&effects, two.framework)), [2]);
    assert_eq!(offers(&effects, one.framework), [], "its gang was offered once");
}

#[test]
fn a_gang_is_spread_or_kept_in_one_rack() {
    let (mut cluster, _) = Cluster::of(&[4, 1, 4, 4, 1, 1]);
    let one = cluster.framework("a");
    let spread = Gang { per_agent: Some(1), ..all(5) };
    assert_eq!(sizes(&cluster.gang(one, 5, spread)), [1, 1, 1, 1, 1]);
    let (mut cluster, agents) = Cluster::of(&[4, 1, 4, 4, 1, 1]);
    let one = cluster.framework("a");
    let rack = Gang { within: Some("rack".to_owned()), ..all(7) };
    let mut on: Vec<_> = cluster.gang(one, 7, rack).iter().map(|offer| offer.agent).collect();
    on.sort_unstable();
    assert_eq!(on, agents[2..4]);
}

#[test]
fn each_task_of_a_gang_gets_ports() {
    let (mut cluster, _) = Cluster::of(&[2, 2]);
    let one = cluster.framework("a");
    let mut gang = |count, any_ports| {
        let mut wants = cluster.wants(count);
        wants.iter_mut().for_each(|want| want.request.any_ports = any_ports);
        let gang = Command::WantGang { caller: one, wants, gang: all(count) };
        offers(&cluster.apply(gang), one.framework)
    };
    let offers = gang(3, 2);
    let ports: Vec<_> = offers.iter().map(|offer| offer.resources.ports.count()).collect();
    assert_eq!(ports.iter().sum::<u32>(), 6, "{ports:?}");
    assert_eq!(gang(1, 101), []);
}

#[test]
fn limits_and_reservations_count_for_the_whole_gang() {
    let (mut cluster, agents) = Cluster::of(&[4, 4]);
    let limit = Quota { guarantee: Amounts::ZERO, limit: slots(5) };
    assert_eq!(limit.limit.min(UNLIMITED), slots(5));
    cluster.apply(Command::SetQuota("a".to_owned(), Some(limit)));
    let one = cluster.framework("a");
    assert_eq!(cluster.gang(one, 6, all(6)), []);
    let effects = cluster.apply(Command::SetQuota("a".to_owned(), None));
    assert_eq!(sizes(&offers(&effects, one.framework)), [2, 4]);

    let (mut cluster, _) = (Cluster::of(&[4, 4]).0, agents);
    let ids: Vec<_> = cluster.machine.state().agents.iter().map(|agent| agent.id).collect();
    let tag = Tag { stack: vec![Reservation::dynamic("b")], volume: None };
    let kept = Operation::Reserve([(tag, slots(3).into())].into_iter().collect());
    cluster.apply(Command::Reserve(ids[1], kept));
    let (other, owner) = (cluster.framework("a"), cluster.framework("b"));
    assert_eq!(cluster.gang(other, 6, all(6)), []);
    let offers = cluster.gang(owner, 8, all(8));
    assert_eq!(sizes(&offers), [4, 4]);
}

#[test]
fn why_names_the_missing_task() {
    let (mut cluster, _) = Cluster::of(&[2, 2]);
    let (one, two) = (cluster.framework("a"), cluster.framework("b"));
    let busy = cluster.gang(one, 1, all(1));
    cluster.launch(one, &busy[0]);
    cluster.gang(two, 4, all(4));
    let waiting = cluster
        .machine
        .state()
        .seats
        .wanted_by(cluster.machine.state().frameworks.get(&two.framework).unwrap());
    let names: Vec<_> =
        waiting.flat_map(|wants| wants.all()).map(|(name, _)| name.to_string()).collect();
    let why = cluster.machine.state().why(cluster.now, &names[0]).unwrap();
    let says = format!("3 would fit now, {} does not", names[3]);
    assert!(why.summary.contains(&says) && !why.impossible, "{why:?}");
    cluster.gang(two, 5, all(5));
    let why = cluster.machine.state().why(cluster.now, "of-b").unwrap();
    assert!(why.impossible && why.summary.contains("can never start"), "{why:?}");
}

/// Each node runs a task now. The gang would have places if nothing ran.
#[test]
fn a_gang_of_unequal_tasks_or_on_own_reservations_is_not_impossible() {
    let (mut cluster, _) = Cluster::of(&[4, 4]);
    let ids: Vec<_> = cluster.machine.state().agents.iter().map(|agent| agent.id).collect();
    let tag = Tag { stack: vec![Reservation::dynamic("b")], volume: None };
    let kept = Operation::Reserve([(tag, slots(3).into())].into_iter().collect());
    cluster.apply(Command::Reserve(ids[1], kept));
    let (one, two) = (cluster.framework("a"), cluster.framework("b"));
    for offer in cluster.gang(one, 2, Gang { per_agent: Some(1), ..all(2) }) {
        cluster.launch(one, &offer);
    }
    assert_eq!(cluster.gang(two, 8, all(8)), []);
    let why = cluster.machine.state().why(cluster.now, "of-b").unwrap();
    assert!(!why.impossible, "{why:?}");

    let [cpus, memory, ..] = slots(1).0;
    let [wide, long] = [Amounts::of(2 * cpus, memory), Amounts::of(cpus, 3 * memory)];
    let want = |(name, request): (&str, Amounts)| Want {
        name: name.into(),
        role: None,
        request: request.into(),
    };
    let wants = [("x", wide), ("y", wide), ("z", long)].map(want).to_vec();
    cluster.apply(Command::WantGang { caller: two, wants, gang: all(3) });
    let why = cluster.machine.state().why(cluster.now, "of-b").unwrap();
    assert!(!why.impossible, "{why:?}");
}

/// A cluster in which small tasks take all that becomes free, and gangs of all sizes come.
struct Crowd {
    cluster: Cluster,
    /// The end of each running task.
    running: BTreeMap<(Time, TaskHandle), (AgentId, Caller, String)>,
    small: Caller,
    /// Waiting gangs: size, start, number of older gangs.
    waiting: BTreeMap<FrameworkId, (Caller, u64, Time, u32)>,
    random: u64,
}

/// No task runs longer.
const LONGEST: u64 = 90;

impl Crowd {
    fn below(&mut self, bound: u64) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % bound
    }

    fn handle(&mut self, effects: Vec<Effect>) {
        let mut effects = std::collections::VecDeque::from(effects);
        let mut offered = BTreeMap::<FrameworkId, u64>::new();
        while let Some(effect) = effects.pop_front() {
            match effect {
                Effect::Framework(to, FrameworkEvent::Offers(made)) => {
                    if to != self.small.framework {
                        *offered.entry(to).or_default() += sizes(&made).iter().sum::<u64>();
                    }
                    let caller = Caller { framework: to, session: 1 };
                    for offer in made {
                        effects.extend(self.cluster.launch(caller, &offer));
                    }
                }
                Effect::Agent(agent, AgentOrder::Launch(order)) => {
                    let ends = self.cluster.now + SECOND * (1 + self.below(LONGEST)) as u32;
                    let caller = Caller { framework: order.framework, session: 1 };
                    let name = String::from_utf8(order.payload.clone()).unwrap();
                    self.running.insert((ends, order.handle), (agent, caller, name));
                }
                _ => {}
            }
        }
        for (framework, count) in offered {
            let (_, size, since, older) = self.waiting.remove(&framework).unwrap();
            assert_eq!(count, size, "a gang has all its places or none");
            // Of a user's frameworks, the longest-waiting one gets the reservation. That can be the one of the small
            // tasks, but only once: an offer puts it behind the gang.
            let ahead = older + 1;
            let most = MIN_WAIT + SECOND * (LONGEST as u32 + 2) * (ahead + 1);
            let waited = self.cluster.now.since(since);
            assert!(waited <= most, "a gang of {size} behind {older} waited {waited:?}");
        }
    }

    fn second(&mut self) {
        self.cluster.now = self.cluster.now + SECOND;
        while let Some(ended) =
            self.running.first_entry().filter(|it| it.key().0 <= self.cluster.now)
        {
            let ((_, task), (agent, caller, name)) = ended.remove_entry();
            let status = TaskStatus::of(&name, Some(agent), TaskState::Finished, Reason::None);
            let status = Box::new(TaskStatus { uuid: Some([1; 16]), ..status });
            let effects = self.cluster.apply(Command::Status { agent, task, status });
            self.handle(effects);
            let effects =
                self.cluster.apply(Command::Acknowledge { caller, task: name, uuid: [1; 16] });
            self.handle(effects);
        }
        // The small tasks never end.
        let wants = self.cluster.wants(40);
        let effects = self.cluster.apply(Command::Want(self.small, wants));
        self.handle(effects);
        let effects = self.cluster.apply(Command::Step);
        self.handle(effects);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn no_gang_starves(
        agents in prop::collection::vec(1u64..6, 1..6),
        // Gangs that arrive at the same instant have no order.
        gangs in prop::collection::vec((1u32..40, 1u64..30), 1..8),
        seed in 1u64..,
    ) {
        let (mut cluster, _) = Cluster::of(&agents);
        let small = cluster.framework("small");
        let mut crowd = Crowd {
            cluster, small, running: BTreeMap::new(), waiting: BTreeMap::new(), random: seed,
        };
        for (pause, size) in gangs {
            (0..pause).for_each(|_| crowd.second());
            let size = 1 + size % agents.iter().sum::<u64>();
            let caller = crowd.cluster.framework("gangs");
            let older = crowd.waiting.len() as u32;
            crowd.waiting.insert(caller.framework, (caller, size, crowd.cluster.now, older));
            let wants = crowd.cluster.wants(size as usize);
            let gang = all(size as usize);
            let effects = crowd.cluster.apply(Command::WantGang { caller, wants, gang });
            crowd.handle(effects);
        }
        for _ in 0..(MIN_WAIT.as_secs() + 10 * LONGEST) {
            if crowd.waiting.is_empty() {
                break;
            }
            crowd.second();
        }
        prop_assert!(crowd.waiting.is_empty(), "{:?} never had a place", crowd.waiting);
    }
}
