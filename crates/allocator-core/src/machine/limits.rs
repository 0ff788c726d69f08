//! Operators set limits, and tasks that outlast one are killed.

use crate::{
    machine::Machine,
    model::{
        effect::Effect,
        executor::Kind,
        limits::{Limit, LimitScope, MAX_LIMITS},
        offer::Offer,
        record::Record,
        reply::{Refusal, Reply},
        tasks::Task,
    },
};
use headroom_types::{
    ids::TaskHandle,
    task_status::{Reason, TaskState},
    time::{Time, millis},
};
use std::time::Duration;

/// Each step checks the run time of the tasks on this many agents, round-robin.
const AGENTS_TIMED_PER_STEP: usize = 64;
const MAX_USER_BYTES: usize = 255;

impl Machine {
    pub(crate) fn set_limit(
        &mut self,
        now: Time,
        scope: LimitScope,
        limit: Option<Limit>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let limit = limit.filter(|limit| *limit != Limit::default());
        let limits = &self.state.limits;
        if limit.is_some() && limits.len() >= MAX_LIMITS && limits.get(&scope).is_none() {
            let hint = "remove some, or set one for each user";
            return Err(Refusal::Bound { what: "limits", bound: MAX_LIMITS, hint });
        }
        if limit.is_some_and(|limit| limit.max_time == Some(Duration::ZERO)) {
            return Err(Refusal::Invalid(format!("{scope}: the maximum run time must not be 0")));
        }
        self.restore_limit(now, &scope, limit, None)?;
        let time_set_unix_ms = self.state.limits.time_set_unix_ms(&scope);
        effects.push(Effect::Persist(Record::Limit { scope, limit, time_set_unix_ms }));
        let is_over = |offer: &&Offer| {
            let account =
                self.state.seats.at(offer.seat).map(|it| self.state.accounts.get(it.account));
            // The offer counts already, so only a limit that is reached leaves nothing of its kinds.
            account.is_some_and(|it| {
                self.state.within_limits(it, offer.made.resources.amounts).1.is_some()
            })
        };
        let offers: Vec<_> =
            self.state.offers.iter().filter(is_over).map(|it| it.made.offer).collect();
        self.rescind(&offers, "a limit has changed", effects);
        self.state.agents.mark_all_dirty();
        Ok(Reply::Done)
    }

    pub(crate) fn restore_limit(
        &mut self,
        now: Time,
        scope: &LimitScope,
        limit: Option<Limit>,
        time_set_unix_ms: Option<u64>,
    ) -> Result<(), Refusal> {
        let now_unix_ms = self.state.start_unix_ms.saturating_add(millis(now.since(Time::ZERO)));
        // The clock of an earlier leader may have been ahead.
        let unix_ms = time_set_unix_ms.map_or(now_unix_ms, |set| set.min(now_unix_ms));
        match scope {
            LimitScope::Role(name) => {
                let role = self.named_role(name)?;
                self.state.limits.set(unix_ms, scope, limit);
                self.role_configured(role);
            }
            LimitScope::User(name)
                if name.is_empty()
                    || name.len() > MAX_USER_BYTES
                    || name.contains(char::is_control) =>
            {
                return Err(Refusal::Invalid(format!("{name:?} can't name a user")));
            }
            _ => self.state.limits.set(unix_ms, scope, limit),
        }
        Ok(())
    }

    /// Runs once a step.
    pub(crate) fn kill_overtime_tasks(&mut self, now: Time, effects: &mut Vec<Effect>) {
        if !self.state.limits.has_max_time() {
            return;
        }
        let agents = self.state.agents.round(self.next_timed).take(AGENTS_TIMED_PER_STEP);
        let mut overtime: Vec<TaskHandle> = Vec::new();
        for (slot, agent) in agents {
            let tasks = agent.tasks.iter().filter_map(|it| self.state.tasks.by_handle.get(it));
            overtime.extend(tasks.filter(|task| self.is_overtime(now, task)).map(|it| it.handle));
            self.next_timed = slot + 1;
        }
        for task in overtime {
            self.end_task(task, None, Reason::MaxCompletionTime, effects);
        }
    }

    fn is_overtime(&self, now: Time, task: &Task) -> bool {
        task.state == TaskState::Running
            && !matches!(task.kind, Kind::In(_))
            && self.state.deadline_of(task).is_some_and(|deadline| now >= deadline)
    }
}
