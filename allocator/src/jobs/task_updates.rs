//! The tasks of a job as its course has them, and what updates mean for it.

use super::task_exit;
use headroom_jobs::{
    job_state::{JobProgress, Milestone, Over, Task, TaskEvent},
    restart::Rule,
};
use headroom_proto::v1::{
    self, DockerContainer, Job, JobTask, JobTaskEnd, TaskState, TaskStatus, check_status::Kind,
    container,
};

pub(crate) fn name(one: &JobTask) -> &str {
    one.task.as_ref().map_or("", |task| &task.task_id)
}

pub(super) fn tasks(job: &Job) -> Vec<Task> {
    (0..job.tasks.len()).map(|at| task(job, at)).collect()
}

pub(super) fn task(job: &Job, own: usize) -> Task {
    let one = &job.tasks[own];
    let at = |wanted: &str| job.tasks.iter().position(|one| name(one) == wanted);
    let after = one.after.iter().filter_map(|after| {
        let milestone = match after.milestone() {
            v1::Milestone::Unspecified | v1::Milestone::Started => Milestone::Started,
            v1::Milestone::Healthy => Milestone::Healthy,
            v1::Milestone::Succeeded => Milestone::Succeeded,
        };
        Some((at(&after.task_id)?, milestone))
    });
    let optional = one.after.iter().filter(|after| after.is_optional);
    let is_same = |other: &JobTask| other.service == one.service;
    Task {
        rule: Rule { always: one.always, retries: one.retries },
        after: after.collect(),
        optional: optional.filter_map(|after| at(&after.task_id)).collect(),
        service: match one.service.is_empty() {
            true => own,
            false => job.tasks.iter().position(is_same).unwrap_or(own),
        },
        has_check: one.task.as_ref().is_some_and(|task| task.check.is_some()),
        failures: one.failures,
        over: over(one.end()),
        is_outdated: one.outdated,
        is_scheduled: !one.schedule.is_empty(),
        awaits_time: !one.schedule.is_empty() && one.next_ms != Some(0),
        never_launched: one.never_launched && !one.outdated,
    }
}

const fn over(end: JobTaskEnd) -> Option<Over> {
    match end {
        JobTaskEnd::Unspecified => None,
        JobTaskEnd::Succeeded => Some(Over::Succeeded),
        JobTaskEnd::Failed => Some(Over::Failed),
        JobTaskEnd::Stopped => Some(Over::Stopped),
    }
}

/// Takes over what has to be stored.
pub(super) fn remember(progress: &JobProgress, at: usize, one: &mut JobTask) {
    let Some(task) = progress.task(at) else { return };
    (one.failures, one.outdated) = (task.failures, task.is_outdated);
    if task.awaits_time && one.next_ms == Some(0) {
        one.next_ms = None;
    }
    let end = match task.over {
        None => JobTaskEnd::Unspecified,
        Some(Over::Succeeded) => JobTaskEnd::Succeeded,
        Some(Over::Failed) => JobTaskEnd::Failed,
        Some(Over::Stopped) => JobTaskEnd::Stopped,
    };
    one.end = end.into();
}

pub(super) const fn is_end(news: TaskEvent) -> bool {
    matches!(news, TaskEvent::Ended(_))
}

/// Whether the task is unhealthy, if its agent judges that.
pub(super) fn verdict(status: &TaskStatus) -> Option<bool> {
    let reports_health = status.container.as_ref()?.reports_health;
    let result = status.check.as_ref().and_then(|check| check.kind.as_ref());
    let has_failed =
        matches!(result, Some(Kind::Command(result)) if result.exit_code.unwrap_or(0) != 0);
    (reports_health && status.state() == TaskState::Running).then_some(has_failed)
}

pub(super) fn docker(one: &JobTask) -> Option<&DockerContainer> {
    let container::Kind::Docker(docker) = one.task.as_ref()?.container.as_ref()?.kind.as_ref()?;
    Some(docker)
}

pub(super) fn docker_mut(one: &mut JobTask) -> Option<&mut DockerContainer> {
    let container::Kind::Docker(docker) = one.task.as_mut()?.container.as_mut()?.kind.as_mut()?;
    Some(docker)
}

/// Without the update's message, which only the task's owner may see.
pub(super) fn failure(status: &TaskStatus) -> String {
    let how = match (status.exit_code, status.reason()) {
        (_, v1::Reason::MemoryLimit) => "ran out of memory".to_owned(),
        (_, v1::Reason::LaunchFailed | v1::Reason::InvalidTask) => "could not start".to_owned(),
        (Some(code), _) => format!("failed with exit code {code}"),
        (None, _) => "failed".to_owned(),
    };
    format!("{} {how}", status.task_id)
}

pub(super) fn of(status: &TaskStatus, one: &JobTask) -> TaskEvent {
    if let Some(end) = task_exit::of_task(one, status) {
        return TaskEvent::Ended(end);
    }
    if status.state() != TaskState::Running {
        return TaskEvent::Placed;
    }
    let result = status.check.as_ref().and_then(|check| check.kind.as_ref());
    let checked = result.map(|result| match result {
        Kind::Command(result) => result.exit_code == Some(0),
        Kind::Http(result) => result.status_code.is_some_and(|code| (200..400).contains(&code)),
        Kind::Tcp(result) => result.succeeded == Some(true),
    });
    // An agent with very many tasks returns without their last updates.
    // An earlier description may have had no check.
    let is_unknown = one.outdated && verdict(status).is_none() || status.container.is_none();
    let is_answer = status.reason() == v1::Reason::Reconciliation;
    TaskEvent::Runs { is_healthy: checked.or((is_answer && is_unknown).then_some(true)) }
}
