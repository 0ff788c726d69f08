//! `headroom job advise`: what the tasks of jobs really need, beside what they hold.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use headroom_jobs::diagnosis::Cause;
use headroom_jobs::sizing::{self, LEAST_CPUS, LEAST_MEMORY_MIB};
use headroom_proto::v1::{
    GetJobRequest, JobSelector, Resources, TaskAttempt, TaskInstance, TaskState,
};
use serde::Serialize;

use super::listing;
use crate::client::Client;
use crate::failure::Failure;
use crate::job_client::{self, TaskPages};
use crate::render::output::{Output, Tone};
use crate::render::table::{self, Column, Item};
use crate::{amount, duration};

/// Until then a node takes a task's request for its peak, unless its settings say otherwise.
const YOUNG_MS: u64 = 600_000;
const MEMORY_YOUNG_MS: u64 = 7_200_000;
const DAY_MS: u64 = 86_400_000;

/// Recommend resource requests for running or finished jobs, from their measured usage
#[derive(Debug, Args)]
pub(super) struct AdviseArgs {
    /// The job's name [default: all]
    #[arg(value_name = "JOB")]
    job: Option<String>,
}

/// One resource of a task, in CPUs or MiB.
#[derive(Clone, Copy, Debug, Serialize)]
struct Size {
    held: f64,
    /// Its peak with a margin. `None`: it is not measured, or too young.
    needs: Option<f64>,
    follows_use: bool,
}

#[derive(Debug, Serialize)]
struct Advice {
    task_id: String,
    cpus: Size,
    memory_mib: Size,
    measured_ms: u64,
    confidence: &'static str,
}

#[derive(Serialize)]
struct Listing {
    tasks: Vec<Advice>,
    frees_cpus: f64,
    frees_memory_mib: f64,
}

impl Size {
    /// What a smaller promise would free.
    fn frees(self) -> f64 {
        self.needs.filter(|_| !self.follows_use).map_or(0.0, |needs| (self.held - needs).max(0.0))
    }

    fn cells(self, print: fn(f64) -> String) -> [Item; 2] {
        let needs = match self.needs {
            _ if self.follows_use => ("follows use".to_owned(), Tone::Faint),
            Some(needs) if needs > self.held => {
                (format!("{} or more", print(needs)), Tone::Attention)
            }
            needs => (amount::measured(needs, print), Tone::Plain),
        };
        [(print(self.held), Tone::Plain), needs]
    }
}

impl Advice {
    fn of(task: &TaskInstance, [follow_cpus, follow_memory]: [bool; 2]) -> Self {
        let held = task.resources.clone().unwrap_or_default();
        let peak = task.forecast.filter(|_| task.age_ms >= YOUNG_MS).unwrap_or_default();
        let memory_peak = peak.memory_mib.filter(|_| task.age_ms >= MEMORY_YOUNG_MS);
        let size = |held, peak: Option<f64>, least, follows_use| Size {
            held,
            needs: peak.map(|peak| sizing::for_peak(peak, least)),
            follows_use,
        };
        let confidence = match task.age_ms {
            ..YOUNG_MS => "too young",
            YOUNG_MS..MEMORY_YOUNG_MS => "low: too young for memory",
            MEMORY_YOUNG_MS..DAY_MS => "low: no whole day",
            age if age < 7 * DAY_MS => "fair: no whole week",
            _ => "high",
        };
        Self {
            task_id: task.task_id.clone(),
            cpus: size(held.cpus, peak.cpus, LEAST_CPUS, follow_cpus),
            memory_mib: size(held.memory_mib, memory_peak, LEAST_MEMORY_MIB, follow_memory),
            measured_ms: task.age_ms,
            confidence,
        }
    }

    /// For a finished or lent attempt, which has no forecast. `requested`: by its job's specification.
    fn of_attempt(attempt: &TaskAttempt, requested: Option<&Resources>) -> Option<Self> {
        let (time_use, held) =
            (attempt.time_use.as_ref()?, requested.or(attempt.resources.as_ref())?);
        let now_ms = duration::millis(headroom_server::clock::since_1970());
        let measured_ms = attempt.finished_ms.unwrap_or(now_ms).saturating_sub(attempt.started_ms?);
        let mean_cpus =
            attempt.cpu_seconds.map(|seconds| seconds * 1e3 / measured_ms.max(1) as f64);
        let tenths = |cpus: f64| (cpus * 10.0).round().max(1.0) / 10.0;
        let cpus = time_use.peak_cpus.or(mean_cpus).map(tenths);
        let memory_mib =
            attempt.peak_memory_mib.map(|peak| sizing::for_peak(peak, LEAST_MEMORY_MIB).ceil());
        // The peak of such a run is only its limit.
        let cause = time_use.diagnosis.as_ref().map(|it| it.cause.as_str());
        let lacked_memory =
            [Cause::OutOfMemory, Cause::Thrashing].iter().any(|it| Some(it.word()) == cause);
        let more_mib = (held.memory_mib * sizing::GROWTH).max(memory_mib.unwrap_or(0.0));
        let memory_mib = if lacked_memory { Some(more_mib) } else { memory_mib };
        Some(Self {
            task_id: attempt.task_id.clone(),
            cpus: Size { held: held.cpus, needs: cpus, follows_use: false },
            memory_mib: Size { held: held.memory_mib, needs: memory_mib, follows_use: false },
            measured_ms,
            confidence: match attempt.state() {
                _ if lacked_memory => "low: it lacked memory",
                TaskState::Finished => "high: a whole run",
                _ => "low: a part of a run",
            },
        })
    }

    fn row(&self) -> Vec<Item> {
        let sure = [duration::short(self.measured_ms), self.confidence.to_owned()]
            .map(|text| (text, Tone::Plain));
        let name = [(self.task_id.clone(), Tone::Strong)];
        [&name[..], &self.cpus.cells(amount::cpus), &self.memory_mib.cells(amount::memory), &sure]
            .concat()
    }
}

/// The highest rank leaves a narrow terminal first.
const COLUMNS: [Column; 7] = [
    Column::name("TASK", 12, 0),
    Column::number("CPUS", 2),
    Column::number("NEEDS", 2),
    Column::number("MEMORY", 0),
    Column::number("NEEDS", 0),
    Column::number("SEEN", 3),
    Column::sentence("SURE", 9, 1),
];

pub(super) async fn advise(
    args: &AdviseArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let target = match &args.job {
        Some(name) => job_client::find(client, name, None).await?,
        None => None,
    };
    let tasks = match target.filter(|target| target.state().is_final()) {
        Some(finished) => of_records(client, finished.selector(), |_| true).await?,
        None => of_running(args, client).await?,
    };
    let frees =
        |of: fn(&Advice) -> Size| tasks.iter().fold(0.0, |sum, task| sum + of(task).frees());
    let (frees_cpus, frees_memory_mib) = (frees(|task| task.cpus), frees(|task| task.memory_mib));
    let needs_more = tasks
        .iter()
        .flat_map(|it| [it.cpus, it.memory_mib])
        .any(|it| !it.follows_use && it.needs > Some(it.held));
    let rows: Vec<_> = tasks.iter().map(Advice::row).collect();
    output.either(&Listing { tasks, frees_cpus, frees_memory_mib }, || {
        if rows.is_empty() {
            return "no task of a job runs; name a finished job to get advice from its records"
                .to_owned();
        }
        let cpus = (frees_cpus > 0.0).then(|| format!("{} CPUs", amount::cpus(frees_cpus)));
        let memory = (frees_memory_mib > 0.0).then(|| amount::memory(frees_memory_mib));
        let freed: Vec<_> = cpus.into_iter().chain(memory).collect();
        let table = table::print(&COLUMNS, rows, table::room(), output);
        let subject = if needs_more { "The smaller sizes" } else { "These sizes" };
        match freed.is_empty() {
            true => table,
            false => format!("{table}\n\n{subject} would free {}.", freed.join(" and ")),
        }
    })
}

async fn of_running(args: &AdviseArgs, client: &Client) -> Result<Vec<Advice>, Failure> {
    let cluster = client.cluster(false).await?;
    let jobs = match &args.job {
        Some(name) => vec![super::lookup::live(client, Some(name)).await?],
        None => {
            let (mut jobs, _) = job_client::list(client, Default::default(), usize::MAX).await?;
            jobs.retain(|job| !job.nodes.is_empty());
            listing::Known::read_live(client, &jobs).await?
        }
    };
    let of_job = jobs
        .iter()
        .flat_map(|job| job.tasks.iter().map(|task| ((&job.framework_id, &task.id), task)));
    let of_job: BTreeMap<_, _> = of_job.collect();
    let (lent, guaranteed): (Vec<_>, Vec<_>) =
        cluster.tasks.iter().partition(|task| task.revocable);
    let advice = |task: &TaskInstance| {
        Some(Advice::of(task, of_job.get(&(&task.framework_id, &task.task_id))?.follows_use))
    };
    let mut all: Vec<_> = guaranteed.into_iter().filter_map(advice).collect();
    let borrowers: BTreeSet<_> = lent.iter().map(|task| &task.framework_id).collect();
    for job in jobs.iter().filter(|job| borrowers.contains(&job.framework_id)) {
        let selector =
            JobSelector { framework_id: job.framework_id.clone(), ..JobSelector::default() };
        all.extend(
            of_records(client, selector, |it| it.revocable && it.finished_ms.is_none()).await?,
        );
    }
    Ok(all)
}

/// By the last attempt of each task.
async fn of_records(
    client: &Client,
    job: JobSelector,
    is_wanted: fn(&TaskAttempt) -> bool,
) -> Result<Vec<Advice>, Failure> {
    let request = GetJobRequest { job: Some(job.clone()), with_specification: true, attach: false };
    let described =
        client.jobs().get_job(request).await.ok().and_then(|it| it.into_inner().specification?.job);
    let only = described.filter(|job| job.tasks.len() == 1).and_then(|mut job| job.tasks.pop());
    let requested = only.and_then(|it| it.wanted?.resources);
    let is_named =
        |attempt: &&TaskAttempt| job.task_id.is_empty() || attempt.task_id == job.task_id;
    let mut pages = TaskPages::new(job.clone(), &[]);
    let mut all = Vec::new();
    while let Some(page) = pages.next(client).await? {
        let last = page.iter().filter_map(|task| task.attempts.last()).filter(is_named);
        all.extend(
            last.filter(|it| is_wanted(it))
                .filter_map(|it| Advice::of_attempt(it, requested.as_ref())),
        );
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::Usage;

    #[test]
    fn only_promises_of_tasks_that_are_old_enough_free_something() {
        let resources = Some(Resources { cpus: 2.0, memory_mib: 1_000.0, ..Resources::default() });
        let forecast = Some(Usage { cpus: Some(2.0), memory_mib: Some(200.0) });
        let task =
            TaskInstance { resources, forecast, age_ms: 2 * DAY_MS, ..TaskInstance::default() };
        let advice = Advice::of(&task, [false; 2]);
        assert_eq!((advice.cpus.frees(), advice.memory_mib.frees()), (0.0, 770.0));
        assert_eq!(
            (advice.row()[2].0.as_str(), advice.confidence),
            ("2.3 or more", "fair: no whole week")
        );
        assert_eq!(Advice::of(&task, [true; 2]).memory_mib.frees(), 0.0);
        assert_eq!(
            Advice::of(&TaskInstance { age_ms: 1, ..task }, [false; 2]).memory_mib.needs,
            None
        );
    }

    #[test]
    fn memory_gets_no_advice_while_its_forecast_is_the_request() {
        let needs = |age_ms| {
            let mut task = TaskInstance { age_ms, ..TaskInstance::default() };
            let forecast = task.forecast.get_or_insert_default();
            (forecast.cpus, forecast.memory_mib) = (Some(0.5), Some(512.0));
            let advice = Advice::of(&task, [false; 2]);
            [advice.cpus.needs.is_some(), advice.memory_mib.needs.is_some()]
        };
        let found = [0, YOUNG_MS, MEMORY_YOUNG_MS].map(needs);
        assert_eq!(found, [[false, false], [true, false], [true, true]]);
    }
}
