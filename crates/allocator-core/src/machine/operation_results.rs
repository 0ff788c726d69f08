//! Results of operations are sent again until the framework acknowledges them.
//!
//! Operations take effect at once, so there are only results. A new allocator does not know them: a
//! framework that asks gets OPERATION_UNKNOWN and reads its offers.

use crate::{
    amounts::{
        ids::{AgentId, FrameworkId},
        time::Time,
    },
    machine::{Machine, deadline::Deadline},
    model::{
        agent_status::Standing,
        command::Caller,
        effect::{Effect, FrameworkEvent},
        feedback::{
            FEEDBACK_RETRY, MAX_UNACKNOWLEDGED, OperationId, OperationState, OperationStatus, Told,
        },
        reply::{Refusal, Reply},
    },
};
use std::collections::BTreeSet;

fn status(
    id: &str,
    agent: Option<AgentId>,
    state: OperationState,
    message: &str,
) -> OperationStatus {
    let (id, message) = (id.to_owned(), message.to_owned());
    OperationStatus { id, agent, state, message, uuid: None }
}

impl Machine {
    /// Refuses ids that could not be told apart.
    pub(crate) fn check_operation_ids(
        &self,
        id: FrameworkId,
        operation_ids: &[OperationId],
    ) -> Result<(), Refusal> {
        let framework = self.state.frameworks.get(&id).ok_or(Refusal::UnknownFramework(id))?;
        let mut seen = BTreeSet::new();
        for OperationId { id, .. } in operation_ids {
            if !seen.insert(id) || framework.operations.contains_key(id) {
                return Err(Refusal::Invalid(format!("operation id {id:?} is in use already")));
            }
        }
        Ok(())
    }

    /// Operations could not be done: told once, as there is nothing to forget.
    pub(crate) fn tell_undone(
        id: FrameworkId,
        operation_ids: &[OperationId],
        why: &str,
        effects: &mut Vec<Effect>,
    ) {
        let told = operation_ids.iter().map(|operation| {
            Effect::Framework(
                id,
                FrameworkEvent::Operation(status(&operation.id, None, OperationState::Error, why)),
            )
        });
        effects.extend(told);
    }

    /// Operations were done on an agent.
    pub(crate) fn tell_done(
        &mut self,
        now: Time,
        id: FrameworkId,
        agent: AgentId,
        operation_ids: Vec<OperationId>,
        effects: &mut Vec<Effect>,
    ) {
        if operation_ids.is_empty() {
            return;
        }
        for operation in operation_ids {
            let mut status = status(&operation.id, Some(agent), OperationState::Finished, "");
            let number = self.ids.give();
            let Some(framework) = self.state.frameworks.get_mut(&id) else { return };
            if framework.operations.len() < MAX_UNACKNOWLEDGED {
                status.uuid = Some(uuid(number));
                let told = Told { payload: operation.payload, status: status.clone() };
                framework.operations.insert(operation.id, told);
            }
            effects.push(Effect::Framework(id, FrameworkEvent::Operation(status)));
        }
        self.tell_again_later(now, id);
    }

    fn tell_again_later(&mut self, now: Time, id: FrameworkId) {
        let Some(framework) = self.state.frameworks.get_mut(&id) else { return };
        if framework.operations.is_empty() || framework.tells_again {
            return;
        }
        framework.tells_again = true;
        self.deadlines.add(now + FEEDBACK_RETRY, Deadline::Feedback(id));
    }

    /// Sends unacknowledged results again.
    pub(crate) fn feedback_due(&mut self, now: Time, id: FrameworkId, effects: &mut Vec<Effect>) {
        let Some(framework) = self.state.frameworks.get_mut(&id) else { return };
        framework.tells_again = false;
        if framework.connected {
            self.repeat_operations(id, effects);
        }
        self.tell_again_later(now, id);
    }

    /// Tells a framework all that it has not acknowledged.
    pub(crate) fn repeat_operations(&self, id: FrameworkId, effects: &mut Vec<Effect>) {
        let framework = self.state.frameworks.get(&id);
        let told = framework.into_iter().flat_map(|framework| framework.operations.values());
        effects.extend(
            told.map(|told| Effect::Framework(id, FrameworkEvent::Operation(told.status.clone()))),
        );
    }

    pub(crate) fn acknowledge_operation(
        &mut self,
        caller: Caller,
        id: &str,
        uuid: [u8; 16],
    ) -> Result<Reply, Refusal> {
        let operations = &mut self.caller(caller)?.operations;
        // A second acknowledgement finds nothing, and that is well.
        if operations.get(id).is_some_and(|told| told.status.uuid == Some(uuid)) {
            operations.remove(id);
        }
        Ok(Reply::Done)
    }

    /// Tells how operations are; none named: all that are known.
    pub(crate) fn reconcile_operations(
        &mut self,
        caller: Caller,
        named: &[(String, Option<AgentId>)],
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let operations = self.caller(caller)?.operations.clone();
        // Not told again: answers have no uuid.
        let known = |told: &Told| OperationStatus { uuid: None, ..told.status.clone() };
        let answers: Vec<_> = if named.is_empty() {
            operations.values().map(known).collect()
        } else {
            let answer = |(id, agent): &(String, Option<AgentId>)| {
                operations
                    .get(id)
                    .map(known)
                    .unwrap_or_else(|| self.unknown_operation(caller.framework, id, *agent))
            };
            named.iter().map(answer).collect()
        };
        effects.extend(
            answers
                .into_iter()
                .map(|one| Effect::Framework(caller.framework, FrameworkEvent::Operation(one))),
        );
        Ok(Reply::Done)
    }

    fn unknown_operation(
        &self,
        framework: FrameworkId,
        id: &str,
        agent: Option<AgentId>,
    ) -> OperationStatus {
        let gone = |id| self.state.absent.get(&id) == Some(&Standing::Gone);
        let (state, message) = match agent {
            Some(_) if self.may_run(framework, agent) => {
                (OperationState::Recovering, "its agent has not come back to this allocator yet")
            }
            Some(agent) if gone(agent) => (OperationState::GoneByOperator, "its agent is gone"),
            _ => (OperationState::Unknown, "no such operation is known"),
        };
        status(id, agent, state, message)
    }
}

/// Sixteen bytes that no other operation has: a number that is given once, and letters.
fn uuid(number: u64) -> [u8; 16] {
    let mut bytes = *b"operatio________";
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    bytes
}
