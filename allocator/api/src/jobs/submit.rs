//! `SubmitJob` and `RetryJob`: complete a specification, check it, and give it to the engine.

use super::{JobService, images};
use crate::admission::{admit, check_retry};
use headroom_allocator_service::{
    access::rights::Rights,
    convert::{Wrong, at_most, task::task_name, wrong},
    jobs::{records::job_out, spec},
};
use headroom_jobs::{
    engine::{Retry, Selected, Submission, Viewer},
    rows,
    spec::JobSpec,
};
use headroom_proto::{
    jobs::{COMPOSE_PREFIX, GANG_PREFIX, RUN_PREFIX},
    v1,
};
use headroom_server::log::AUDIT;
use std::collections::BTreeSet;
use tonic::Status;
use tracing::info;

/// Maximum size of all lines or rows of a job, and of one. They are stored in the registry.
const MAX_LINES_BYTES: usize = 8 << 20;
const MAX_LINE_BYTES: usize = 16 << 10;
const MAX_COLUMNS: usize = 256;
const MAX_COLUMN_BYTES: usize = 255;
/// Each cell takes up to two more bytes in a message than in a row.
pub const MAX_SUBMISSION_BYTES: usize = 3 * MAX_LINES_BYTES + (2 << 20);

/// Fills in what follows from the job being the allocator's to run.
fn complete(specification: Option<v1::FrameworkInfo>) -> Result<v1::FrameworkInfo, Wrong> {
    let mut info = specification.ok_or_else(|| wrong("specification", "is missing"))?;
    let job = info.job.as_mut().filter(|job| !job.tasks.is_empty());
    let job = job.ok_or_else(|| wrong("specification.job.tasks", "names none"))?;
    // `headroom`, and who sends back what GetJob has returned, name the job's framework. All others name the job.
    let is_project = info.name.starts_with(COMPOSE_PREFIX)
        && job.tasks.iter().all(|one| !one.service.is_empty());
    let is_gang = info.name.starts_with(GANG_PREFIX) && job.gang.is_some();
    let prefix = if is_project {
        COMPOSE_PREFIX
    } else if is_gang {
        GANG_PREFIX
    } else {
        RUN_PREFIX
    };
    let name = info
        .name
        .strip_prefix(prefix)
        .filter(|_| info.says_wants || prefix != RUN_PREFIX)
        .unwrap_or(&info.name);
    let name = task_name("specification.name", name.to_owned())?;
    for one in &mut job.tasks {
        let (task, wanted) = (one.task.get_or_insert_default(), one.wanted.get_or_insert_default());
        if task.task_id.is_empty() {
            task.task_id.clone_from(&name);
        }
        if wanted.name.is_empty() {
            wanted.name.clone_from(&task.task_id);
        }
    }
    Ok(v1::FrameworkInfo {
        name: format!("{prefix}{name}"),
        says_wants: true,
        gpu_resources: true,
        ..info
    })
}

/// An update keeps what its job has. Compose services must not be preempted.
fn may_default_to_lent(info: &v1::FrameworkInfo) -> bool {
    let Some(job) = &info.job else { return false };
    info.framework_id.is_empty()
        && !info.accepts_revocable
        && !info.name.starts_with(COMPOSE_PREFIX)
        && !job.needs_guaranteed_ports()
}

/// The rows as the engine has them.
fn rows_in(
    lines: Vec<String>,
    columns: &[String],
    rows: Vec<v1::Row>,
) -> Result<Vec<String>, Wrong> {
    at_most("columns", columns.len(), MAX_COLUMNS)?;
    let mut variables = BTreeSet::new();
    for column in columns {
        if column.is_empty() || column.len() > MAX_COLUMN_BYTES || column.contains(['{', '}', '\0'])
        {
            return Err(wrong(
                "columns",
                format_args!("a name is empty, has braces, or more than {MAX_COLUMN_BYTES} bytes"),
            ));
        } else if !variables.insert(column) {
            return Err(wrong("columns", format_args!("{column:?} appears twice")));
        }
    }
    if columns.is_empty() != rows.is_empty() || !rows.is_empty() && !lines.is_empty() {
        return Err(wrong("rows", "need `columns`, and exclude `lines`"));
    }
    let field = if rows.is_empty() { "lines" } else { "rows" };
    let lines =
        lines.into_iter().map(|line| vec![line]).chain(rows.into_iter().map(|row| row.cells));
    let joined = lines.enumerate().map(|(at, cells)| match cells.join(rows::SEPARATOR) {
        _ if cells.len() != columns.len().max(1) => Err(wrong(
            format_args!("rows[{at}]"),
            format_args!("has {} cells for {} columns", cells.len(), columns.len()),
        )),
        row if row.len() <= MAX_LINE_BYTES && rows::cells(&row).count() == cells.len() => Ok(row),
        _ => Err(wrong(
            format_args!("{field}[{at}]"),
            format_args!("has a NUL byte, or more than {MAX_LINE_BYTES} bytes"),
        )),
    });
    let joined = joined.collect::<Result<Vec<_>, _>>()?;
    at_most(
        format_args!("the bytes of {field}"),
        joined.iter().map(String::len).sum(),
        MAX_LINES_BYTES,
    )?;
    Ok(joined)
}

impl JobService {
    async fn admit(
        &self,
        rights: &Rights,
        specification: Option<v1::FrameworkInfo>,
    ) -> Result<Submission, Status> {
        let mut specification = complete(specification)?;
        if specification.job.as_ref().is_some_and(images::has_tags) {
            // Only for somebody who may run the job does a node connect anywhere.
            let info = admit(&self.driver, rights, Some(specification.clone())).await?.info;
            self.pin_images(&info, specification.job.get_or_insert_default()).await?;
        }
        let admitted = admit(&self.driver, rights, Some(specification)).await?;
        let submission = admitted.submission.ok_or_else(|| wrong("specification", "is no job"))?;
        self.store.check(submission.spec.inputs().cloned().collect()).await?;
        Ok(submission)
    }

    /// The job's specification with a new login for its image. `None`: it keeps the one that it has.
    async fn with_login(
        &self,
        number: u64,
        viewer: Viewer,
        (changed, login): (Option<v1::FrameworkInfo>, String),
    ) -> Result<Option<v1::FrameworkInfo>, Status> {
        let found = self.driver.peek_jobs(move |_, jobs| {
            let job = jobs.engine.job(number).filter(|job| job.has_spec() && !login.is_empty());
            // The owner could read another person's login.
            let Some(job) = job.filter(|job| viewer.has_submitted(job.summary())) else {
                return changed;
            };
            let is_given = changed.is_some();
            let mut specification = changed.unwrap_or_else(|| spec::specification(job));
            let is_new = images::replace_login(specification.job.get_or_insert_default(), &login);
            (is_given || is_new).then_some(specification)
        });
        Ok(found.await?)
    }

    pub(super) async fn submit(
        &self,
        rights: &Rights,
        request: v1::SubmitJobRequest,
    ) -> Result<v1::JobRecord, Status> {
        let v1::SubmitJobRequest { mut specification, lines, columns, rows, only_guaranteed } =
            request;
        if !only_guaranteed
            && let Some(info) = specification.as_mut().filter(|info| may_default_to_lent(info))
            && (rights.is_lent_job() || self.only_lends().await?)
        {
            info.accepts_revocable = true;
            info.only_revocable = true;
        }
        let rows = rows_in(lines, &columns, rows)?;
        let submission = self.admit(rights, specification).await?;
        if !submission.summary.secrets.is_empty() {
            let summary = submission.summary.clone();
            let checked =
                self.driver.peek_jobs(move |state, jobs| jobs.check_secrets(&summary, state));
            checked.await?.map_err(|error| Status::failed_precondition(error.to_string()))?;
        }
        let has_image = submission.spec.tasks.iter().any(|one| one.image_hash.is_some());
        let tasks = submission
            .spec
            .array()
            .filter(|_| submission.framework.is_none())
            .map(|array| array.count());
        if !rows.is_empty() && tasks != Some(rows.len()) {
            let problem = format_args!(
                "there are {}, so the job must be a new array of as many tasks",
                rows.len()
            );
            return Err(wrong("lines", problem).into());
        }
        let viewer = rights.viewer(&submission.summary.owner);
        let submission = Submission {
            rows: rows.into(),
            spec: JobSpec { columns, ..submission.spec },
            ..submission
        };
        let job = self.driver.change_jobs(move |jobs, core| {
            let number = jobs.submit(core, submission)?;
            Ok(jobs.engine.job(number).map(|job| job_out(job, &viewer)).unwrap_or_default())
        });
        let job = job.await?;
        info!(target: AUDIT, job = job.number, name = job.name, "somebody submitted a job");
        if has_image {
            self.images.copy_for_job(job.number).await;
        }
        Ok(job)
    }

    pub(super) async fn retry(
        &self,
        rights: &Rights,
        request: v1::RetryJobRequest,
    ) -> Result<v1::RetryJobResponse, Status> {
        let caller = rights.viewer(request.job.as_ref().map_or("", |job| &job.login));
        let Selected { number, task_id } = self.own(rights, request.job).await?;
        let names: Vec<_> = request.names.into_iter().chain(task_id).collect();
        let which = match (request.only_failed, names.is_empty()) {
            (true, true) => Retry::Failed,
            (true, false) => return Err(wrong("only_failed", "is for a whole job").into()),
            (false, true) => Retry::All,
            (false, false) => Retry::Named(names),
        };
        check_retry(&self.driver, rights, number).await?;
        let changes = (request.specification, request.image_login);
        let changed = match self.with_login(number, caller, changes).await? {
            Some(specification) => Some(self.admit(rights, Some(specification)).await?),
            None => None,
        };
        if changed.is_none() {
            let inputs = self.driver.peek_jobs(move |_, jobs| {
                Vec::from_iter(
                    jobs.engine.job(number).into_iter().flat_map(|job| job.inputs().cloned()),
                )
            });
            self.store.check(inputs.await?).await?;
        }
        let viewer = rights.viewer("");
        let retried = self.driver.change_jobs(move |jobs, core| {
            let task_ids = jobs.retry(core, (number, &which), changed.as_ref())?;
            Ok(v1::RetryJobResponse {
                job: jobs.engine.job(number).map(|job| job_out(job, &viewer)),
                task_ids,
            })
        });
        let retried = retried.await?;
        info!(target: AUDIT, job = number, "somebody retried a job");
        self.images.copy_for_job(number).await;
        Ok(retried)
    }
}
