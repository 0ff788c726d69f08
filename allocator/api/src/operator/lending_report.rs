//! `GetLendingReport`, and the readings of running tasks and guards that the report is made of.

use headroom_allocator_core::{agents::Agent, machine::State, tasks::Task};
use headroom_allocator_service::{
    access::rights::owners,
    convert::{
        guard::{HIDDEN_OWNER, guard_out},
        wrong,
    },
    driver::Driver,
    state::history::{History, now_ms},
};
use headroom_authorization::{Action, Principal};
use headroom_proto::v1;
use headroom_server::lending_report::{
    counter::{HOUR_MS, Phase, Reading, Subject},
    recorder::Recorder,
    store::{MAX_AGE_MS, MAX_REPORT_DAYS},
    summary::Summary,
};
use headroom_types::time::{Time, millis};
use std::time::Duration;
use tonic::Status;

/// Interval of readings. An agent that dies loses the guard's actions of this time.
const READING_INTERVAL: Duration = Duration::from_secs(15);

/// Takes readings until it is dropped.
pub async fn keep_reading(driver: Driver, recorder: Recorder) {
    loop {
        take_readings(&driver, &recorder).await;
        tokio::time::sleep(READING_INTERVAL).await;
    }
}

/// A failure is harmless: the next readings include these.
async fn take_readings(driver: &Driver, recorder: &Recorder) {
    let read = driver.query_with_history(|machine, history, now| {
        let (state, at_ms) = (machine.state(), now_ms());
        let mut readings = Vec::new();
        for agent in state.agents.iter().filter(|agent| agent.connected) {
            readings.extend(of_guard(agent, at_ms));
            let handles = (!agent.lent.is_zero()).then_some(&agent.tasks).into_iter().flatten();
            let tasks = handles.filter_map(|handle| state.tasks.by_handle.get(handle));
            readings.extend(tasks.filter_map(|task| of_task(state, history, task, (now, at_ms))));
        }
        readings
    });
    recorder.add(read.await.unwrap_or_default());
}

fn of_task(
    state: &State,
    history: &History,
    task: &Task,
    (now, at_ms): (Time, u64),
) -> Option<Reading> {
    let value = task.usage.cpu_seconds.filter(|_| task.revocable && !task.state.is_terminal())?;
    let info = &state.frameworks.get(&task.framework)?.info;
    let started_ms = history.task_histories().get(&task.handle).and_then(|of| of.started_ms());
    Some(Reading {
        key: Reading::task_key(task.handle.number()),
        subject: Subject::Tasks {
            node: state.agents.get(task.agent)?.node.hostname.clone(),
            user: info.user.clone(),
            principal: info.principal.clone(),
        },
        value,
        started_ms: started_ms.unwrap_or(at_ms.saturating_sub(millis(now.since(task.since)))),
        at_ms,
        phase: Phase::Running,
    })
}

fn of_guard(agent: &Agent, at_ms: u64) -> Vec<Reading> {
    let reading =
        |guard| Reading::of_guard(&agent.id.to_string(), &agent.node.hostname, guard, at_ms);
    guard_out(agent).map(reading).unwrap_or_default()
}

pub(super) async fn report(
    driver: &Driver,
    recorder: &Recorder,
    principal: Principal,
    request: v1::GetLendingReportRequest,
) -> Result<v1::LendingReport, Status> {
    let bucket_ms = request.bucket_ms;
    if !bucket_ms.is_multiple_of(HOUR_MS) || bucket_ms > MAX_AGE_MS {
        let problem = format_args!(
            "{bucket_ms} must be a whole number of hours, up to {MAX_REPORT_DAYS} days"
        );
        return Err(wrong("bucket_ms", problem).into());
    }
    // The file is read after a write.
    let _space = driver.release_spare_space().await;
    take_readings(driver, recorder).await;
    let is_one_of_several = recorder.is_one_of_several;
    let report = recorder.read(move |store| {
        let (mut summary, mut visible) = (Summary::default(), visible_to(&principal));
        let coverage = store.read(request.since_ms, &mut |hour, subject, totals| {
            let (Subject::Tasks { node, .. } | Subject::Guard { node, .. }) = &subject;
            if (request.hostname.is_empty() || *node == request.hostname)
                && let Some(subject) = visible(subject)
            {
                summary.add(hour, subject, totals);
            }
        })?;
        let is_restricted = principal.may(Action::See).is_err();
        let report = summary.report(&request, &coverage, now_ms());
        Ok(v1::LendingReport { is_one_of_several, is_restricted, ..report })
    });
    report.await.map_err(Status::failed_precondition)
}

/// What a caller sees of a subject: the same as of tasks and guards in `GetCluster`.
fn visible_to(principal: &Principal) -> impl FnMut(Subject) -> Option<Subject> {
    let (sees_all, mut is_own) = (principal.may(Action::See).is_ok(), owners::owns(principal));
    move |subject| match subject {
        Subject::Guard { node, resource, owner } if !sees_all && !owner.is_empty() => {
            Some(Subject::Guard { node, resource, owner: HIDDEN_OWNER.to_owned() })
        }
        Subject::Guard { .. } => Some(subject),
        Subject::Tasks { node, user, principal: made_by } => {
            // Without a name it is the agent's user.
            let name = if user.is_empty() { "root" } else { &user };
            (sees_all || principal.may(Action::SeeOf(name)).is_ok() || is_own(&user, &made_by))
                .then(|| Subject::Tasks { node, user: name.to_owned(), principal: made_by })
        }
    }
}
