//! A job that names no sizes starts with what the last runs of its command needed.

use headroom_jobs::sizing::{self, Run};
use headroom_proto::v1::{
    JobRecord, JobState, ListJobTasksRequest, ListJobsRequest, Reason, TaskAttempt, TaskState,
};

use super::args::TaskArgs;
use super::plan::Plan;
use crate::client::Client;
use crate::{amount, job_client, render::output};

/// Maximum number of runs that count, and of jobs that are searched for them.
const LAST_RUNS: usize = 20;
/// The start of a shorter run hides what it uses.
const SHORTEST_MS: u64 = 1_000;
/// A job's record has only so much of its command.
const RECORDED_CHARS: usize = 200;

/// Without a history it starts with the usual sizes.
pub(super) async fn size(plan: &mut Plan, args: &TaskArgs, client: &Client) {
    let lacks_cpus = args.cpus.is_none() && args.limit_cpus.is_none();
    let lacks_memory = args.memory.is_none() && args.limit_memory.is_none();
    if !(plan.learns_size && (lacks_cpus || lacks_memory)) {
        return;
    }
    let (cpus, memory_mib) = sizing::next_run(&last_runs(plan, client).await);
    let before = plan.wanted.clone();
    plan.wanted.cpus = cpus.filter(|_| lacks_cpus).unwrap_or(before.cpus);
    // It is also the limit, and a run may need more than those before it.
    plan.wanted.memory_mib =
        before.memory_mib.max(memory_mib.filter(|_| lacks_memory).unwrap_or(0.0));
    if plan.wanted != before {
        let sizes = amount::both(&plan.wanted);
        output::note(format!("{} gets {sizes}, as its last runs needed", plan.task_id));
    }
}

async fn last_runs(plan: &Plan, client: &Client) -> Vec<Run> {
    let request =
        ListJobsRequest { all: true, name: plan.task_id.clone(), ..ListJobsRequest::default() };
    let (jobs, _) = job_client::list(client, request, LAST_RUNS).await.unwrap_or_default();
    let mut runs = Vec::new();
    for job in
        jobs.iter().filter(|job| job.user == plan.framework.user && has_command(job, plan.argv()))
    {
        // The failed tasks of an array say more than its first ones.
        for state in [JobState::Failed, JobState::Succeeded, JobState::Cancelled] {
            let counts = job.counts.unwrap_or_default();
            let is_there = match state {
                JobState::Failed => counts.failed > 0,
                JobState::Succeeded => counts.succeeded > 0,
                // A cron job has its runs in a task that was cancelled.
                _ => counts.cancelled == counts.total,
            };
            if !is_there || runs.len() >= LAST_RUNS {
                continue;
            }
            let (job, states) = (Some(job_client::numbered(job.number)), vec![state.into()]);
            let request = ListJobTasksRequest { job, states, page_size: LAST_RUNS as u32, page: 0 };
            let tasks =
                client.jobs().list_job_tasks(request).await.map(|page| page.into_inner().tasks);
            runs.extend(
                tasks.iter().flatten().flat_map(|task| task.attempts.iter().rev()).filter_map(run),
            );
        }
    }
    runs.truncate(LAST_RUNS);
    runs
}

/// A job's record has the beginning of its command, with quotes.
fn has_command(job: &JobRecord, argv: &[String]) -> bool {
    let plain =
        |text: &str| text.replace(|it: char| it.is_whitespace() || "'\"\\".contains(it), "");
    let (recorded, own) = (plain(&job.command), plain(&argv.concat()));
    recorded == own || job.command.chars().count() >= RECORDED_CHARS && own.starts_with(&recorded)
}

/// `None`: it has neither succeeded nor run out of memory.
fn run(attempt: &TaskAttempt) -> Option<Run> {
    let lacked_memory = attempt.reason() == Reason::MemoryLimit || attempt.memory_kills > 0;
    let ran_ms =
        attempt.finished_ms.zip(attempt.started_ms).map(|(to, from)| to.saturating_sub(from));
    let ran_s = ran_ms.filter(|ms| *ms >= SHORTEST_MS).map(|ms| ms as f64 / 1e3);
    let held = attempt.resources.as_ref()?;
    // On a busy node it would have used the time that it has waited, too. But many threads wait for each other, and the
    // next run must still fit, so waiting counts only up to its request.
    let used_cpus = attempt.cpu_seconds.zip(ran_s).map(|(used_s, ran_s)| {
        let demand = (used_s + attempt.cpu_wait_seconds.unwrap_or(0.0)) / ran_s;
        demand.min(held.cpus.max(1.0)).max(used_s / ran_s)
    });
    let run = Run {
        memory_mib: held.memory_mib,
        peak_memory_mib: attempt.peak_memory_mib,
        lacked_memory,
        used_cpus,
    };
    (lacked_memory || attempt.state() == TaskState::Finished).then_some(run)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::Resources;

    #[test]
    fn waiting_for_a_cpu_counts_as_use() {
        let attempt = |cpu_seconds, cpu_wait_seconds| TaskAttempt {
            state: TaskState::Finished.into(),
            started_ms: Some(0),
            finished_ms: Some(10_000),
            resources: Some(Resources { cpus: 1.0, ..Resources::default() }),
            cpu_seconds: Some(cpu_seconds),
            cpu_wait_seconds: Some(cpu_wait_seconds),
            ..TaskAttempt::default()
        };
        let cpus = [attempt(2.0, 6.0), attempt(2.0, 600.0), attempt(30.0, 1.0)]
            .map(|it| run(&it)?.used_cpus);
        assert_eq!(cpus, [0.8, 1.0, 3.0].map(Some));
    }
}
