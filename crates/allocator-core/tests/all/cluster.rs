//! A cluster of several agents and frameworks. [`crate::support`] has one with one of each.

use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, FrameworkInfo},
    effect::Effect,
    machine::{Machine, Refusal, Reply, Settings},
};
use headroom_types::{ids::AgentId, time::Time};

pub(crate) struct Cluster {
    pub(crate) machine: Machine,
    pub(crate) now: Time,
    pub(crate) session: u64,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self { machine: Machine::new(Settings::default(), 1), now: Time::ZERO, session: 0 }
    }

    pub(crate) fn try_apply(&mut self, command: Command) -> (Result<Reply, Refusal>, Vec<Effect>) {
        let mut effects = Vec::new();
        let reply = self.machine.apply(self.now, command, &mut effects);
        self.machine.check(self.now).unwrap();
        (reply, effects)
    }

    pub(crate) fn apply(&mut self, command: Command) -> Vec<Effect> {
        let (reply, effects) = self.try_apply(command);
        reply.unwrap();
        effects
    }

    pub(crate) fn join(&mut self, hello: AgentHello) -> (AgentId, Vec<Effect>) {
        let (reply, effects) = self.try_apply(Command::AgentHello(hello));
        let Ok(Reply::Agent(id)) = reply else { panic!("{reply:?}") };
        (id, effects)
    }

    pub(crate) fn subscribe(
        &mut self,
        info: FrameworkInfo,
        suppressed: &[&str],
    ) -> (Caller, Vec<Effect>) {
        self.session += 1;
        let (reply, effects) = self.try_apply(Command::Subscribe {
            framework: None,
            info,
            suppressed: suppressed.iter().map(|role| (*role).to_owned()).collect(),
            session: self.session,
        });
        let Ok(Reply::Framework(framework)) = reply else { panic!("{reply:?}") };
        (Caller { framework, session: self.session }, effects)
    }
}
