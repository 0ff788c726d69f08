//! Shares of GPUs: each is of one GPU, and no part of a GPU is held twice.

use crate::support::{Cluster, hello, info};
use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, FrameworkInfo, HeldTask, RequestedTask, Want},
    effect::{AgentOrder, Effect, FrameworkEvent, LaunchOrder, OfferMade},
    executor::Kind,
    gang::Gang,
    machine::{Machine, Reply, Settings},
    record::Record,
    shared_gpus::GpuNumber,
};
use headroom_types::{
    ids::{AgentId, FrameworkId},
    resources::Amounts,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use proptest::prelude::*;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

const WHOLE: u64 = 1_000;

fn gpus(milli: u64) -> Amounts {
    Amounts::of(100, 1_000).with_gpus(milli)
}

fn want(name: &str, milli: u64) -> Want {
    Want { name: name.to_owned(), role: None, request: gpus(milli).into() }
}

fn allow(role: &str) -> Command {
    let (weight_milli, opportunistic) = (None, None);
    Command::SetRole { role: role.into(), weight_milli, opportunistic, gpu_shares: Some(true) }
}

fn launch(name: &str, milli: u64) -> RequestedTask {
    let payload = name.as_bytes().to_vec();
    RequestedTask {
        name: name.to_owned(),
        request: gpus(milli).into(),
        payload,
        ..RequestedTask::default()
    }
}

fn offers(effects: &[Effect]) -> Vec<Arc<OfferMade>> {
    let made = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Offers(made)) => Some(made.clone()),
        _ => None,
    });
    made.flatten().collect()
}

fn orders(effects: &[Effect]) -> Vec<Arc<LaunchOrder>> {
    let orders = effects.iter().filter_map(|effect| match effect {
        Effect::Agent(_, AgentOrder::Launch(order)) => Some(Arc::clone(order)),
        _ => None,
    });
    orders.collect()
}

fn cluster(count: u64, says_wants: bool) -> Cluster {
    let mut agent = hello();
    agent.total.amounts.0[3] = count * WHOLE;
    let mut info = FrameworkInfo { says_wants, ..info("ml") };
    info.capabilities.gpu_resources = true;
    Cluster::of(agent, info)
}

#[test]
fn a_share_needs_the_right_of_the_role() {
    let mut cluster = cluster(2, true);
    let caller = cluster.caller;
    let mut ask = |wants: Vec<Want>| {
        cluster.try_apply(Command::Want(caller, wants)).map_err(|refusal| refusal.to_string())
    };
    let refusal = ask(vec![want("a", 500)]).unwrap_err();
    assert!(refusal.contains("role ml gets whole ones"), "{refusal}");
    assert!(refusal.contains("headroom role set 'ml' --gpu-shares true"), "{refusal}");
    assert_eq!(offers(&ask(vec![want("a", 1_000)]).unwrap()).len(), 1);
    cluster.apply(allow("ml"));
    let mut ask = |wants: Vec<Want>| {
        cluster.try_apply(Command::Want(caller, wants)).map_err(|refusal| refusal.to_string())
    };
    let refusal = ask(vec![want("a", 1_500)]).unwrap_err();
    assert!(refusal.contains("asks for 1.5 GPUs: a share is a part of one GPU"), "{refusal}");
    assert_eq!(offers(&ask(vec![want("b", 500)]).unwrap()).len(), 1);
    let gang = Gang { at_least: 1, ..Gang::default() };
    let wants = vec![want("c", 500)];
    let refusal = cluster.try_apply(Command::WantGang { caller, wants, gang }).unwrap_err();
    assert!(refusal.to_string().contains("gang"), "{refusal}");
}

#[test]
fn frameworks_without_wants_get_whole_gpus() {
    let mut cluster = cluster(2, true);
    cluster.apply(allow("ml"));
    let made = offers(&cluster.apply(Command::Want(cluster.caller, vec![want("a", 300)])));
    let accept = |caller, offer: &OfferMade, launch| Command::Accept {
        caller,
        offers: vec![offer.offer],
        actions: vec![launch].into(),
        refusal: Duration::ZERO,
    };
    let order = orders(&cluster.apply(accept(cluster.caller, &made[0], launch("a", 300))));
    assert_eq!(order[0].shared_gpu, Some(0));
    let mut info = FrameworkInfo { name: "open".into(), ..info("ml") };
    info.capabilities.gpu_resources = true;
    let subscribe = Command::Subscribe { framework: None, info, suppressed: vec![], session: 9 };
    let effects = cluster.apply(subscribe);
    let open = offers(&effects);
    assert_eq!(open[0].resources.amounts.gpus_milli(), WHOLE, "the other GPU is shared");
    let framework = effects.iter().find_map(|effect| match effect {
        Effect::Framework(id, FrameworkEvent::Offers(_)) => Some(*id),
        _ => None,
    });
    let open_caller = Caller { framework: framework.unwrap(), session: 9 };
    let effects = cluster.apply(accept(open_caller, &open[0], launch("b", 500)));
    let refused = effects.iter().any(|effect| {
        matches!(effect, Effect::Framework(_, FrameworkEvent::Update(status))
            if status.state == TaskState::Error && status.message.contains("GPUs are given whole"))
    });
    assert!(refused, "{effects:?}");
}

/// One agent's tasks as the agent knows them.
type Held = BTreeMap<String, (Arc<LaunchOrder>, u64)>;

struct World {
    machine: Machine,
    caller: Caller,
    records: BTreeMap<String, Record>,
    agents: Vec<(AgentId, u64, Held)>,
    names: u64,
}

impl World {
    fn new(sizes: &[u64]) -> Self {
        let mut world = Self {
            machine: Machine::new(Settings::default(), 1),
            caller: Caller { framework: FrameworkId::from_number(0), session: 0 },
            records: BTreeMap::new(),
            agents: Vec::new(),
            names: 0,
        };
        world.apply(allow("ml"));
        for size in sizes {
            let (reply, _) = world.apply(Self::hello(None, *size, &Held::new()));
            let Reply::Agent(id) = reply else { panic!("{reply:?}") };
            world.agents.push((id, *size, Held::new()));
        }
        world.subscribe(None);
        world
    }

    fn apply(&mut self, command: Command) -> (Reply, Vec<Effect>) {
        let mut effects = Vec::new();
        let reply = self.machine.apply(Time::ZERO, command, &mut effects).unwrap();
        self.machine.check(Time::ZERO).unwrap();
        for effect in &effects {
            if let Effect::Persist(record) = effect {
                self.records.insert(record.key(), record.clone());
            }
        }
        (reply, effects)
    }

    fn subscribe(&mut self, framework: Option<FrameworkId>) {
        let session = self.caller.session + 1;
        let failover_timeout = Duration::from_secs(60);
        let info = FrameworkInfo { says_wants: true, failover_timeout, ..info("ml") };
        let subscribe = Command::Subscribe { framework, info, suppressed: vec![], session };
        let (reply, _) = self.apply(subscribe);
        let Reply::Framework(framework) = reply else { panic!("{reply:?}") };
        self.caller = Caller { framework, session };
    }

    fn hello(agent: Option<AgentId>, size: u64, held: &Held) -> Command {
        let tasks = held.iter().map(|(name, (order, milli))| HeldTask {
            handle: order.handle,
            framework: order.framework,
            name: name.clone(),
            role: order.role.clone(),
            request: gpus(*milli).into(),
            reserved: Default::default(),
            revocable: false,
            shared_gpu: order.shared_gpu,
            age: Duration::ZERO,
            state: TaskState::Running,
            kind: Kind::Alone,
        });
        let total = Amounts::of(100_000, 100_000_000).with_gpus(size * WHOLE).into();
        let (hostname, tasks) = ("n".to_owned(), tasks.collect());
        Command::AgentHello(AgentHello { agent, hostname, total, tasks, ..AgentHello::default() })
    }

    /// Launches a task if it fits; it must, if some agent has room.
    fn launch(&mut self, milli: u64) {
        self.names += 1;
        let name = format!("t{}", self.names);
        let fits = self.agents.iter().any(|(_, size, held)| {
            let whole: u64 = held.values().map(|(_, milli)| milli / WHOLE).sum();
            let parts = parts(held);
            let unused = size - whole - parts.len() as u64;
            unused * WHOLE >= milli || parts.values().any(|part| part + milli <= WHOLE)
        });
        let (_, effects) = self.apply(Command::Want(self.caller, vec![want(&name, milli)]));
        let made = offers(&effects);
        assert_eq!(!made.is_empty(), fits, "{milli} on {:?}", self.agents);
        let Some(offer) = made.first() else {
            self.apply(Command::Want(self.caller, vec![]));
            return;
        };
        let (launches, refusal) = (vec![launch(&name, milli)], Duration::ZERO);
        let (caller, offers) = (self.caller, vec![offer.offer]);
        let (_, effects) =
            self.apply(Command::Accept { caller, offers, actions: launches.into(), refusal });
        let order = orders(&effects).remove(0);
        assert_eq!(order.shared_gpu.is_some(), !milli.is_multiple_of(WHOLE));
        let agent = self.agents.iter_mut().find(|(id, ..)| *id == offer.agent).unwrap();
        agent.2.insert(name, (order, milli));
    }

    fn end(&mut self, which: usize) {
        let running = self.agents.iter().flat_map(|(id, _, held)| {
            held.iter().map(|(name, (order, _))| (*id, name.clone(), order.handle))
        });
        let running: Vec<_> = running.collect();
        let Some((agent, name, task)) = running.get(which % running.len().max(1)).cloned() else {
            return;
        };
        let status = TaskStatus::of(&name, None, TaskState::Finished, Reason::None);
        self.apply(Command::Status { agent, task, status: Box::new(status) });
        self.agents.iter_mut().for_each(|(.., held)| _ = held.remove(&name));
    }

    fn agent_returns(&mut self, which: usize) {
        let (id, size, held) = &self.agents[which % self.agents.len()];
        let hello = Self::hello(Some(*id), *size, held);
        self.apply(hello);
    }

    fn allocator_restarts(&mut self) {
        let epoch = self.machine.epoch() + 1;
        let records = self.records.values().cloned().collect::<Vec<_>>();
        self.machine = self.machine.next_term(Time::ZERO, epoch.into(), records).unwrap();
        (0..self.agents.len()).for_each(|agent| self.agent_returns(agent));
        self.subscribe(Some(self.caller.framework));
    }

    fn check(&self) {
        for (_, size, held) in &self.agents {
            let parts = parts(held);
            assert!(parts.values().all(|part| *part <= WHOLE), "{parts:?}");
            let whole: u64 = held.values().map(|(_, milli)| milli / WHOLE).sum();
            assert!(whole + parts.len() as u64 <= *size, "{held:?}");
        }
    }
}

/// The held part of each shared GPU.
fn parts(held: &Held) -> BTreeMap<GpuNumber, u64> {
    let mut parts = BTreeMap::new();
    for (order, milli) in held.values() {
        if let Some(gpu) = order.shared_gpu {
            *parts.entry(gpu).or_default() += milli;
        }
    }
    parts
}

#[derive(Clone, Debug)]
enum Step {
    Launch(u64),
    End(usize),
    AgentReturns(usize),
    AllocatorRestarts,
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (1u64..WHOLE).prop_map(Step::Launch),
        2 => (1u64..4).prop_map(|count| Step::Launch(count * WHOLE)),
        4 => any::<usize>().prop_map(Step::End),
        1 => any::<usize>().prop_map(Step::AgentReturns),
        1 => Just(Step::AllocatorRestarts),
    ]
}

proptest! {
    #[test]
    fn no_part_of_a_gpu_is_held_twice_through_all_restarts(
        sizes in prop::collection::vec(0u64..5, 1..4),
        steps in prop::collection::vec(any_step(), 1..60),
    ) {
        let mut world = World::new(&sizes);
        for step in steps {
            match step {
                Step::Launch(milli) => world.launch(milli),
                Step::End(which) => world.end(which),
                Step::AgentReturns(which) => world.agent_returns(which),
                Step::AllocatorRestarts => world.allocator_restarts(),
            }
            world.check();
        }
        while world.agents.iter().any(|(.., held)| !held.is_empty()) {
            world.end(0);
        }
        for agent in world.machine.state().agents.iter() {
            prop_assert_eq!(agent.free_amounts(), agent.total.amounts, "all is free at the end");
        }
    }
}
