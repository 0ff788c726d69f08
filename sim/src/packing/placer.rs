//! Places pods on nodes, using the core or at random.

use super::Arrival;
use crate::{seed::Seed, trace::Node};
use headroom_allocator_core::{
    agents::Agent,
    capability::Capabilities,
    command::{AgentHello, Caller, Command, FrameworkInfo, RequestedTask, Want},
    effect::{Effect, FrameworkEvent},
    lending::LendingMode,
    machine::{Machine, Refusal, Reply, Settings},
};
use headroom_types::{ids::AgentId, resources::Amounts, time::Time};
use std::{collections::BTreeMap, time::Duration};

/// Places pods that never end.
pub(super) trait Placer {
    /// The largest request that a node with these free resources can hold.
    fn usable(&self, _node: usize, free: Amounts) -> Amounts {
        free
    }

    /// Returns the pod's node, or `None` if it does not fit on any.
    fn place(&mut self, pod: &Arrival) -> Result<Option<usize>, Refusal>;
}

pub(super) fn amounts(node: &Node) -> Amounts {
    let memory = node.memory_mib.saturating_mul(1_000);
    Amounts::of(node.cpus_milli, memory).with_gpus(node.gpus.saturating_mul(1_000))
}

/// Uses the core, with one framework that declares its tasks.
pub(super) struct Core {
    machine: Machine,
    caller: Caller,
    by_agent: BTreeMap<AgentId, usize>,
    agents: Vec<AgentId>,
    placed: u64,
}

impl Core {
    pub(super) fn new(nodes: &[Node]) -> Result<Self, Refusal> {
        let mut machine =
            Machine::new(Settings { lending: LendingMode::Off, ..Settings::default() }, 1);
        let mut apply = |command| machine.apply(Time::ZERO, command, &mut Vec::new());
        let capabilities = Capabilities { gpu_resources: true, ..Capabilities::default() };
        let info = FrameworkInfo {
            name: "pods".to_owned(),
            roles: vec!["*".to_owned()],
            says_wants: true,
            capabilities,
            ..FrameworkInfo::default()
        };
        let Reply::Framework(framework) = apply(Command::Subscribe {
            framework: None,
            info,
            suppressed: Vec::new(),
            session: 1,
        })?
        else {
            return Err(Refusal::Invalid("a subscription gave no framework".to_owned()));
        };
        apply(Command::SetRole {
            role: "*".to_owned(),
            weight_milli: None,
            opportunistic: None,
            gpu_shares: Some(true),
        })?;
        let (mut by_agent, mut agents) = (BTreeMap::new(), Vec::new());
        for (number, node) in nodes.iter().enumerate() {
            let total = amounts(node).into();
            let hello = AgentHello { hostname: node.name.clone(), total, ..AgentHello::default() };
            if let Reply::Agent(agent) = apply(Command::AgentHello(hello))? {
                by_agent.insert(agent, number);
                agents.push(agent);
            }
        }
        let caller = Caller { framework, session: 1 };
        Ok(Self { machine, caller, by_agent, agents, placed: 0 })
    }

    fn apply(&mut self, command: Command) -> Result<Vec<Effect>, Refusal> {
        let mut effects = Vec::new();
        self.machine.apply(Time::ZERO, command, &mut effects)?;
        Ok(effects)
    }
}

impl Placer for Core {
    fn usable(&self, node: usize, free: Amounts) -> Amounts {
        let agent = self.agents.get(node).and_then(|id| self.machine.state().agents.get(*id));
        agent.map_or(free, Agent::free_amounts)
    }

    fn place(&mut self, pod: &Arrival) -> Result<Option<usize>, Refusal> {
        let (name, request) = (self.placed.to_string(), pod.request.into());
        let want = Want { name: name.clone(), role: None, request };
        let effects = self.apply(Command::Want(self.caller, vec![want]))?;
        let offers = effects.into_iter().find_map(|effect| match effect {
            Effect::Framework(_, FrameworkEvent::Offers(offers)) => offers.into_iter().next(),
            _ => None,
        });
        let Some(offer) = offers else {
            self.apply(Command::Want(self.caller, Vec::new()))?;
            return Ok(None);
        };
        let launch =
            RequestedTask { name, request: pod.request.into(), ..RequestedTask::default() };
        let accept = Command::Accept {
            caller: self.caller,
            offers: vec![offer.offer],
            actions: vec![launch].into(),
            refusal: Duration::ZERO,
        };
        self.apply(accept)?;
        self.placed += 1;
        Ok(self.by_agent.get(&offer.agent).copied())
    }
}

/// Chooses a random node with enough room.
pub(super) struct Chance {
    free: Vec<Amounts>,
    seed: Seed,
}

impl Chance {
    pub(super) fn new(nodes: &[Node], seed: u64) -> Self {
        Self { free: nodes.iter().map(amounts).collect(), seed: Seed::new(seed) }
    }
}

impl Placer for Chance {
    fn place(&mut self, pod: &Arrival) -> Result<Option<usize>, Refusal> {
        let free = self.free.iter().enumerate();
        let fits: Vec<_> =
            free.filter(|(_, free)| pod.request.fits_in(**free)).map(|(at, _)| at).collect();
        if fits.is_empty() {
            return Ok(None);
        }
        let node = fits[self.seed.below(fits.len())];
        self.free[node] = self.free[node].minus(pod.request);
        Ok(Some(node))
    }
}
