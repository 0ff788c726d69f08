//! Copies the results of a foreground command to this directory.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use headroom_proto::v1::{JobKind, JobRecord, JobState, ResultRequest};

use super::{FetchArgs, copy_all};
use crate::client::Client;
use crate::commands::job::overwriting::Overwriting;
use crate::commands::job::results::{self, Copied, ResultPath, Source};
use crate::failure::Failure;
use crate::retry::Retries;
use crate::{
    exit, job_client,
    render::{output, table},
};

/// Those of a gang go into the folder of its name. Returns whether they are complete.
pub(crate) async fn after_run(
    job: &JobRecord,
    exit_code: u8,
    began: SystemTime,
    left_out: &[PathBuf],
    client: &Client,
) -> bool {
    let retries = Retries::after_job();
    if job.kind() == JobKind::Gang && !job.outputs.is_empty() {
        let args = FetchArgs { job: format!("#{}", job.number), ..FetchArgs::default() };
        let fetched = copy_all(&args, client, &retries)
            .await
            .inspect_err(|why| output::note(format_args!("headroom: {why}")));
        return fetched.is_ok_and(|fetched| fetched.explain() == fetched.missing.len());
    }
    let run = Run { client, job, exit_code, began, left_out };
    let mut is_whole = true;
    for output in &job.outputs {
        let copied = retries.call(|| run.copy(output)).await;
        let note = match copied.map(|it| it.shortfall()) {
            Ok(None) => continue,
            Ok(Some(shortfall)) => shortfall,
            Err(why) if results::is_absent(&why) && job.optional_outputs.contains(output) => {
                continue;
            }
            Err(why) if why.is_temporary() || matches!(why, Failure::Io { .. }) => {
                format!("{why}; `headroom job fetch {} .` can copy it later", job.number)
            }
            Err(why) => why.to_string(),
        };
        is_whole = false;
        output::note(format_args!("headroom: {output}: {note}"));
    }
    is_whole
}

struct Run<'a> {
    client: &'a Client,
    job: &'a JobRecord,
    exit_code: u8,
    began: SystemTime,
    left_out: &'a [PathBuf],
}

impl Run<'_> {
    /// The node has a result first. The store has it also when the node is gone.
    async fn copy(&self, output: &str) -> Result<Copied, Failure> {
        let result = ResultPath::for_task(output, &[], &[]).map_err(Failure::Usage)?;
        match self
            .copy_from(Source::Node((&self.job.name, &self.job.framework_id), None), &result)
            .await
        {
            Err(failure) if failure.is_temporary() => {
                self.copy_stored(output, &result).await?.ok_or(failure)
            }
            copied => copied,
        }
    }

    /// `None`: the store does not have it.
    async fn copy_stored(
        &self,
        output: &str,
        result: &ResultPath,
    ) -> Result<Option<Copied>, Failure> {
        let selector = job_client::exactly(self.job.number, self.job.submitted_ms);
        let task = job_client::get(self.client, selector.clone()).await?.task.unwrap_or_default();
        let start_id = task.attempts.last().map(|last| last.start_id.clone()).unwrap_or_default();
        let stored = task.results.iter().find_map(|results| {
            results.attempt.as_ref().filter(|attempt| attempt.start_id == start_id)?;
            let file = results.outputs.iter().find(|it| it.output == output)?.file.as_ref()?;
            Some((file, &results.warning))
        });
        let Some((file, warning)) = stored else { return Ok(None) };
        let request = ResultRequest {
            job: Some(selector),
            output: output.to_owned(),
            start_id,
            ..ResultRequest::default()
        };
        let mut copied = self.copy_from(Source::Store(&request, file), result).await?;
        copied.lack = (!warning.is_empty()).then(|| table::clean(warning));
        Ok(Some(copied))
    }

    async fn copy_from(&self, source: Source<'_>, result: &ResultPath) -> Result<Copied, Failure> {
        let is_partial = self.exit_code != exit::OK && self.job.state() != JobState::Succeeded;
        let overwriting = Overwriting::KeepsUnseen { began: self.began, left_out: self.left_out };
        results::copy(self.client, source, result, Path::new(""), is_partial, overwriting).await
    }
}
