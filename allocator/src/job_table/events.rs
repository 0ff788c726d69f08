//! The events of jobs. They wait here until `crate::events` takes them.

use super::{JobTable, entry::Entry, health::is_failure};
use headroom_allocator_core::tasks::EndedTask;
use headroom_proto::{
    events as kinds,
    v1::{EventRecord, JobKind, JobRecord, JobState, Reason, TaskAttempt},
};
use headroom_server::redaction::redact_urls;
use std::collections::BTreeSet;

/// Later ones are dropped.
const MAX_WAITING_EVENTS: usize = 20_000;
/// A crash loop is reported again after this time.
const FAILING_REPEAT_MS: u64 = 30 * 60_000;

/// `words`: behind the job's name.
fn event(job: &JobRecord, kind: &str, words: &str, time_ms: u64) -> EventRecord {
    EventRecord {
        time_ms,
        kind: kind.to_owned(),
        text: format!("job {} ({}/{}) {words}", job.number, job.owner, job.name),
        job: job.number,
        name: job.name.clone(),
        owner: job.owner.clone(),
        user: job.user.clone(),
        principal: job.principal.clone(),
        ..EventRecord::default()
    }
}

fn with_attempt(event: EventRecord, attempt: &TaskAttempt) -> EventRecord {
    let TaskAttempt { task_id, hostname, message, exit_code, .. } = attempt.clone();
    // The text has the exit code already.
    let is_plain = exit_code.is_some() && attempt.reason() == Reason::CommandFailed;
    let detail =
        if is_plain && attempt.memory_kills == 0 { String::new() } else { redact_urls(&message) };
    let text =
        if hostname.is_empty() { event.text } else { format!("{} on {hostname}", event.text) };
    EventRecord { text, task_id, hostname, detail, ..event }
}

fn result(entry: &Entry) -> EventRecord {
    let job = entry.record();
    let (time_ms, result) = (job.finished_ms.unwrap_or(0), job.result.clone().unwrap_or_default());
    let event = match (job.state(), job.counts.unwrap_or_default()) {
        (JobState::Succeeded, _) => event(job, kinds::JOB_SUCCEEDED, "has succeeded", time_ms),
        (JobState::Cancelled, _) => event(job, kinds::JOB_CANCELLED, "was cancelled", time_ms),
        (_, counts) => {
            let mut words = format!("has failed with exit code {}", result.exit_code);
            if counts.total > 1 {
                words += &format!(" in {} of {} tasks, such as", counts.failed, counts.total);
                words += &format!(" {}", result.attempt.as_ref().map_or("one", |it| &it.task_id));
            }
            let failed = event(job, kinds::JOB_FAILED, &words, time_ms);
            result.attempt.as_deref().into_iter().fold(failed, with_attempt)
        }
    };
    EventRecord { exit_code: Some(result.exit_code), ..event }
}

impl JobTable {
    #[must_use]
    pub const fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub fn take_events(&mut self) -> Vec<EventRecord> {
        std::mem::take(&mut self.events)
    }

    /// The events of jobs that have finished after this time, unless they wait here.
    #[must_use]
    pub fn results_since(&self, time_ms: u64) -> Vec<EventRecord> {
        let waiting: BTreeSet<_> = self.events.iter().map(|event| event.job).collect();
        let numbers = self.finished.range((time_ms, u64::MAX)..).map(|(_, number)| number);
        let numbers = numbers.filter(|number| !waiting.contains(number));
        numbers.filter_map(|number| self.jobs.get(number)).map(result).collect()
    }

    fn emit(&mut self, event: Option<EventRecord>) {
        let has_room = self.events.len() < MAX_WAITING_EVENTS;
        self.events.extend(event.filter(|_| has_room));
    }

    pub(super) fn emit_started(&mut self, number: u64, now_ms: u64) {
        let job = self.jobs.get(&number).map(Entry::record);
        self.emit(job.map(|job| event(job, kinds::JOB_STARTED, "has started", now_ms)));
    }

    pub(super) fn emit_finished(&mut self, number: u64) {
        self.emit(self.jobs.get(&number).map(result));
    }

    /// For jobs that outlive a failure: services, Compose projects and scheduled jobs.
    pub(super) fn emit_attempt(&mut self, number: u64, attempt: &TaskAttempt) {
        let Some(entry) = self.jobs.get_mut(&number).filter(|_| is_failure(attempt)) else {
            return;
        };
        let (kind, time_ms) = (entry.record().kind(), attempt.finished_ms.unwrap_or(0));
        let is_due = entry.reported_failing_ms.is_none_or(|ms| time_ms >= ms + FAILING_REPEAT_MS);
        let lasts = entry.restarts_for_ever || kind == JobKind::Compose;
        if !(entry.holds_name() && lasts && (is_due || kind == JobKind::Cron)) {
            return;
        }
        entry.reported_failing_ms = Some(time_ms);
        let how = match (attempt.reason(), attempt.signal, attempt.exit_code) {
            (Reason::MemoryLimit, ..) => "ran out of memory".to_owned(),
            (Reason::HealthCheck, ..) => "failed its health check".to_owned(),
            (_, Some(signal), _) => format!("was killed by signal {signal}"),
            (.., Some(code)) => format!("exited with code {code}"),
            _ => "could not start".to_owned(),
        };
        let task = if attempt.task_id == entry.record().name { "it" } else { &attempt.task_id };
        let words = format!("is failing: {task} {how}");
        let failing =
            with_attempt(event(entry.record(), kinds::JOB_FAILING, &words, time_ms), attempt);
        let exit_code = attempt.exit_code.and_then(|code| code.try_into().ok());
        self.emit(Some(EventRecord { exit_code, ..failing }));
    }

    /// Also for frameworks that are no jobs.
    pub(super) fn emit_preempted(&mut self, ended: &EndedTask, now_ms: u64) {
        let job = self.of_framework(ended.task.framework).and_then(|it| self.jobs.get(&it));
        let job = job.map_or_else(
            || JobRecord {
                name: ended.framework_name.clone(),
                owner: ended.framework_principal.clone(),
                user: ended.framework_user.clone(),
                principal: ended.framework_principal.clone(),
                ..JobRecord::default()
            },
            |entry| entry.record().clone(),
        );
        let (task_id, hostname) = (ended.task.name.to_string(), ended.hostname.clone());
        self.emit(Some(EventRecord {
            text: format!("task {task_id} of {} was preempted on {hostname}", job.name),
            detail: redact_urls(&ended.status.message),
            task_id,
            hostname,
            ..event(&job, kinds::TASK_PREEMPTED, "", now_ms)
        }));
    }
}
