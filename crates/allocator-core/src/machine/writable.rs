//! While the registry cannot be written, nothing is decided that needs a record.
//!
//! Commands that need one are refused before they are decided. Removals that are due wait: of
//! silent agents, of frameworks whose failover timeout has passed, of drained agents.

use crate::{
    machine::Machine,
    model::{
        command::Command,
        effect::Effect,
        record::is_same_framework,
        reply::{Refusal, Reply},
    },
};
use headroom_types::{ids::FrameworkId, time::Time};
use std::collections::BTreeSet;

/// Removals that wait until the registry can be written. Silent agents wait in
/// [`crate::model::losses::Losses`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Postponed {
    pub(crate) frameworks: BTreeSet<FrameworkId>,
}

impl Machine {
    pub(crate) fn registry_writable(
        &mut self,
        now: Time,
        writable: bool,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if !writable {
            self.postponed.get_or_insert_default();
            return Ok(Reply::Done);
        }
        let Postponed { frameworks } = *self.postponed.take().unwrap_or_default();
        // Nobody could note that volumes were deleted.
        for agent in self.state.removing.keys() {
            if self.state.agents.get(*agent).is_some_and(|agent| agent.connected) {
                self.repeat_removals(*agent, effects);
            }
        }
        self.declare_lost(now, effects);
        for id in frameworks {
            self.end_framework(id, effects);
        }
        Ok(Reply::Done)
    }

    /// Refuses what needs a record. An ACCEPT asks for its operations alone: its launches may go on.
    pub(crate) fn check_writable(&self) -> Result<(), Refusal> {
        self.postponed.as_ref().map_or(Ok(()), |_| Err(Refusal::RegistryReadOnly))
    }

    /// Whether the command can only be done with a record.
    pub(crate) fn needs_record(&self, command: &Command) -> bool {
        let frameworks = &self.state.frameworks;
        match command {
            Command::AgentHello(hello) => {
                hello.agent.is_none_or(|id| self.state.agents.get(id).is_none())
                    || hello.tasks.iter().any(|held| self.has_lost_framework(held))
            }
            Command::Subscribe { framework, info, .. } => {
                let id = framework.or_else(|| frameworks.find(&info.given_id));
                let known = id.and_then(|id| frameworks.get(&id));
                known.is_none_or(|known| !is_same_framework(&known.info, info))
            }
            Command::UpdateFramework { caller, info, .. } => {
                let known = frameworks.get(&caller.framework);
                known.is_some_and(|known| !is_same_framework(&known.info, info))
            }
            Command::Access(_)
            | Command::Unregister(_)
            | Command::Teardown(_)
            | Command::VolumeRemoved(..)
            | Command::SetRole { .. }
            | Command::ResetRole(_)
            | Command::SetQuota(..)
            | Command::SetQuotas { .. }
            | Command::SetLimit(..)
            | Command::SetLending(..)
            | Command::SetWeights(_)
            | Command::Reserve(..)
            | Command::Deactivate(_)
            | Command::Drain(..)
            | Command::Reactivate(_)
            | Command::MarkGone(_)
            | Command::SetSchedule(_)
            | Command::StartMaintenance(_)
            | Command::StopMaintenance(_) => true,
            Command::AgentReport(..)
            | Command::AgentHeartbeat(..)
            | Command::AgentLending { .. }
            | Command::AgentGone(_)
            | Command::LaunchesStored(..)
            | Command::Status { .. }
            | Command::NewestState { .. }
            | Command::FrameworkGone(_)
            | Command::Want(..)
            | Command::WantGang { .. }
            | Command::Accept { .. }
            | Command::Promote { .. }
            | Command::Resize(..)
            | Command::HandOver(..)
            | Command::Decline { .. }
            | Command::Revive(..)
            | Command::Suppress(..)
            | Command::Kill { .. }
            | Command::Acknowledge { .. }
            | Command::Reconcile(..)
            | Command::AcknowledgeOperation { .. }
            | Command::ReconcileOperations(..)
            | Command::ToExecutor { .. }
            | Command::FromExecutor { .. }
            | Command::EndExecutor { .. }
            | Command::OperatorKill(..)
            | Command::Move(_)
            | Command::ResizeLent { .. }
            | Command::WorkSaved(_)
            | Command::RestoreProgress { .. }
            | Command::Uploading(..)
            | Command::HasOnlyCopy(..)
            | Command::AnswerInverse { .. }
            | Command::RegistryWritable(_)
            | Command::Step
            | Command::Wake => false,
        }
    }
}
