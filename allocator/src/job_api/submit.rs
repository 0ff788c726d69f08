//! `SubmitJob`: completes a specification, checks it, and stores it.

use super::JobService;
use crate::{
    convert::{Wrong, at_most, wrong},
    job_table::Submission,
    jobs::{
        admission::{Admitted, admit},
        array, changes,
    },
    rights::Rights,
};
use headroom_proto::{
    jobs::{RUN_PREFIX, job_name},
    v1,
};
use headroom_server::log::AUDIT;
use tonic::Status;
use tracing::info;

/// Maximum size of all lines of a job, and of one. They are stored in the registry.
const MAX_LINES_BYTES: usize = 8 << 20;
const MAX_LINE_BYTES: usize = 16 << 10;
/// Maximum size of the lines of one user's live jobs.
const MAX_LIVE_LINES_BYTES: usize = 64 << 20;
pub(crate) const MAX_SUBMISSION_BYTES: usize = MAX_LINES_BYTES + (2 << 20);
/// No client comes back for such a framework: 100 years.
const FAILOVER_TIMEOUT_MS: u64 = 100 * 365 * 24 * 3_600_000;

/// Fills in what follows from the job being the allocator's to run.
fn complete(specification: Option<v1::FrameworkInfo>) -> Result<v1::FrameworkInfo, Wrong> {
    let mut info = specification.ok_or_else(|| wrong("specification", "is missing"))?;
    if job_name(&info.name).is_none() {
        info.name.insert_str(0, RUN_PREFIX);
    }
    let name = job_name(&info.name).unwrap_or_default();
    let name = crate::convert::task::task_name("specification.name", name.to_owned())?;
    let job = info.job.as_mut().filter(|job| !job.tasks.is_empty());
    let job = job.ok_or_else(|| wrong("specification.job.tasks", "names none"))?;
    job.starts_at_once = true;
    for one in &mut job.tasks {
        let (task, wanted) = (one.task.get_or_insert_default(), one.wanted.get_or_insert_default());
        if task.task_id.is_empty() {
            task.task_id.clone_from(&name);
        }
        if wanted.name.is_empty() {
            wanted.name.clone_from(&task.task_id);
        }
    }
    (info.says_wants, info.gpu_resources) = (true, true);
    info.failover_timeout_ms = FAILOVER_TIMEOUT_MS;
    Ok(info)
}

fn check_lines(info: &v1::FrameworkInfo, lines: &[String]) -> Result<(), Wrong> {
    if lines.is_empty() {
        return Ok(());
    }
    let array = info.job.as_ref().filter(|job| array::sole(job).is_some());
    if array.map(array::size) != Some(lines.len()) || !info.framework_id.is_empty() {
        return Err(wrong("lines", "needs a new job that is one array, with as many tasks"));
    }
    if let Some(at) =
        lines.iter().position(|line| line.len() > MAX_LINE_BYTES || line.contains('\0'))
    {
        let problem = format_args!("has a NUL byte, or more than {MAX_LINE_BYTES} bytes");
        return Err(wrong(format_args!("lines[{at}]"), problem));
    }
    at_most("the bytes of lines", lines.iter().map(String::len).sum(), MAX_LINES_BYTES)
}

impl JobService {
    pub(super) async fn submit(
        &self,
        rights: &Rights,
        v1::SubmitJobRequest { specification, lines }: v1::SubmitJobRequest,
    ) -> Result<v1::JobRecord, Status> {
        let info = complete(specification)?;
        check_lines(&info, &lines)?;
        self.inputs.check(info.job.iter().flat_map(v1::Job::inputs))?;
        let Admitted { framework, submission, session } =
            admit(&self.driver, rights, Some(info)).await?;
        let submission = Submission { lines: lines.into(), ..submission };
        let id = self.store(session, move |state, jobs| {
            if !submission.lines.is_empty() {
                let bytes = jobs.live_lines_bytes(&submission.owner);
                at_most("the bytes of lines in your live jobs", bytes, MAX_LIVE_LINES_BYTES)?;
            }
            changes::submit(state, jobs, framework, submission)
        });
        let id = id.await?;
        let job = self
            .driver
            .peek_jobs(move |state, jobs| Some(jobs.record(state, jobs.of_framework(id)?)));
        let job = job.await?.ok_or_else(|| Status::internal("the job has no record"))?;
        info!(target: AUDIT, job = job.number, name = job.name, "somebody submitted a job");
        Ok(job)
    }
}
