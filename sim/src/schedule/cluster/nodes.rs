//! What nodes do: they run tasks, report them, and take lent resources back.

use super::{Cluster, ClusterError, Event};
use crate::schedule::node::{CHECK_MS, ReclaimAction, Running};
use headroom_allocator_core::command::Command;
use headroom_types::{
    ids::{AgentId, TaskHandle},
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::cmp::Reverse;

impl Cluster<'_> {
    pub(super) fn launch(
        &mut self,
        agent: AgentId,
        handle: TaskHandle,
        payload: &[u8],
    ) -> Result<(), ClusterError> {
        let bytes = <[u8; 8]>::try_from(payload).unwrap_or_default();
        let job = u64::from_le_bytes(bytes) as usize;
        let task = self.machine.state().tasks.by_handle.get(&handle);
        let (Some(task), Some(node)) = (task, self.by_agent.get(&agent).copied()) else {
            return Ok(());
        };
        let (revocable, request) = (task.revocable, task.request.amounts);
        let now = Time::from_millis(self.now_ms);
        let profiles = self.profiles[job].clone();
        debug_assert!(!self.running.contains_key(&job), "job {job} runs already");
        let started = Running::new(now, handle, job, revocable, request, profiles);
        self.touch(node)?;
        self.nodes[node].node.start(started);
        self.running.insert(job, (node, handle));
        let submitted = self.workload.jobs[job].submitted_ms;
        self.record.started(job, self.now_ms - submitted, revocable);
        self.changed(node);
        self.report_status(agent, handle, TaskState::Running, Reason::None)
    }

    pub(super) fn report_status(
        &mut self,
        agent: AgentId,
        handle: TaskHandle,
        state: TaskState,
        reason: Reason,
    ) -> Result<(), ClusterError> {
        let status = TaskStatus::of("", Some(agent), state, reason);
        self.apply(Command::Status { agent, task: handle, status: Box::new(status) })?;
        Ok(())
    }

    /// Kills a task before its end. Its work is lost.
    pub(super) fn end(
        &mut self,
        node: usize,
        handle: TaskHandle,
        reason: Reason,
    ) -> Result<(), ClusterError> {
        self.touch(node)?;
        let Some(task) = self.nodes[node].node.stop(handle) else { return Ok(()) };
        self.running.remove(&task.job);
        self.record.lost(task.cpu_ns(), reason);
        self.changed(node);
        let agent = self.nodes[node].node.agent;
        self.report_status(agent, handle, TaskState::Killed, reason)
    }

    /// Advances a node to the current time, and reports tasks that have ended.
    pub(super) fn touch(&mut self, node: usize) -> Result<(), ClusterError> {
        self.check_pressure_if_at_rest(node)?;
        let ended = self.nodes[node].node.advance(self.now_ms);
        self.changed(node);
        if ended.is_empty() {
            return Ok(());
        }
        let agent = self.nodes[node].node.agent;
        for task in ended {
            self.left -= 1;
            self.running.remove(&task.job);
            let job = &self.workload.jobs[task.job];
            let alone = job.profile.length_ms();
            self.record.finished(task.job, self.now_ms - job.submitted_ms, alone, task.cpu_ns());
            self.report_status(agent, task.handle, TaskState::Finished, Reason::None)?;
        }
        self.drain()?;
        self.update_suppression()
    }

    /// Schedules the node's next change and pressure check.
    pub(super) fn changed(&mut self, node: usize) {
        self.nodes[node].node.record_change(self.now_ms);
        self.schedule_events(node);
    }

    /// Schedules the node's next change, and its next pressure check if it needs one.
    pub(super) fn schedule_events(&mut self, node: usize) {
        let place = &mut self.nodes[node];
        place.generation += 1;
        if let Some(at) = place.node.next_change_ms() {
            self.events.push(Reverse((at, Event::Change(node, place.generation))));
        }
        if !place.sample_due && !place.node.is_at_rest(self.now_ms) {
            place.sample_due = true;
            self.events.push(Reverse((self.now_ms + CHECK_MS, Event::PressureCheck(node))));
        }
    }

    pub(super) fn check_pressure(&mut self, node: usize) -> Result<(), ClusterError> {
        self.nodes[node].sample_due = false;
        let ended = self.nodes[node].node.advance(self.now_ms);
        debug_assert!(ended.is_empty(), "ends come before samples");
        let actions = self.nodes[node].node.check_pressure(self.now_ms);
        self.reclaim(node, actions)?;
        self.schedule_events(node);
        Ok(())
    }

    /// Makes up for the last of the omitted checks, which would have had no effect.
    pub(super) fn check_pressure_if_at_rest(&mut self, node: usize) -> Result<(), ClusterError> {
        if self.nodes[node].node.is_at_rest(self.now_ms) {
            let actions = self.nodes[node].node.check_pressure(self.now_ms);
            self.reclaim(node, actions)?;
        }
        Ok(())
    }

    pub(super) fn reclaim(
        &mut self,
        node: usize,
        actions: Vec<ReclaimAction>,
    ) -> Result<(), ClusterError> {
        let agent = self.nodes[node].node.agent;
        for action in actions {
            match action {
                ReclaimAction::Lending(on, why) => {
                    self.apply(Command::AgentLending {
                        agent,
                        lending: on,
                        reason: why.to_owned(),
                    })?;
                }
                ReclaimAction::Kill(handle, for_memory) => {
                    self.record.memory_evictions += u64::from(for_memory);
                    self.end(node, handle, Reason::Preempted)?;
                }
            }
            self.drain()?;
        }
        self.update_suppression()
    }
}
