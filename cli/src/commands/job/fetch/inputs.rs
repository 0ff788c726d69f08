//! `job fetch --inputs`: copies the files that were sent with a job, and unpacks them as its nodes do.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Seek as _};
use std::path::{Path, PathBuf};

use headroom_agent_fetcher::{Fetch, Uri};
use headroom_proto::jobs::INPUT_SCHEME;
use headroom_proto::v1::{GetJobRequest, JobSelector, ResultRequest};
use serde_json::json;

use crate::client::Client;
use crate::commands::job::results;
use crate::failure::Failure;
use crate::job_client;
use crate::render::output::Output;
use crate::retry::Retries;

const ACTION: &str = "cannot fetch the inputs";

fn refusal(message: String) -> Failure {
    Failure::Call { action: ACTION, message }
}

pub(super) async fn fetch(
    name: &str,
    folder: Option<&Path>,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let target = job_client::get(client, job_client::named(name)).await?;
    let job = job_client::exactly(target.job.number, target.job.submitted_ms);
    let uris = uris_of(client, &job, name).await?;
    let folder =
        folder.map_or_else(|| PathBuf::from(format!("{}-inputs", target.job.name)), Path::to_owned);
    if fs::read_dir(&folder).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(refusal(format!("{} is not empty; name a new directory", folder.display())));
    }
    let unwritable = |source| Failure::Io { action: ACTION, source };
    fs::create_dir_all(&folder).map_err(unwritable)?;
    let folder = folder.canonicalize().map_err(unwritable)?;
    let retries = Retries::default();
    let mut files = BTreeMap::new();
    for (position, uri) in uris.iter().enumerate() {
        files.insert(position, retries.call(|| download(client, &job, uri, &folder)).await?);
    }
    let settings = Fetch { task_bytes: u64::MAX, ..Fetch::default() };
    let unpacked = tokio::task::block_in_place(|| {
        headroom_agent_fetcher::run(&settings, &uris, files, &folder, |_| {})
    });
    unpacked.map_err(|error| refusal(format!("{error}; {} is incomplete", folder.display())))?;
    output.either(&json!({ "job": target.job.name, "folder": folder }), || {
        format!("fetched the inputs of {} to {}", target.job.name, folder.display())
    })
}

/// In the order in which they are unpacked.
async fn uris_of(client: &Client, job: &JobSelector, name: &str) -> Result<Vec<Uri>, Failure> {
    let request = GetJobRequest { job: Some(job.clone()), with_specification: true, attach: false };
    let answer = client.jobs().get_job(request).await;
    let answer = answer.map_err(|status| job_client::failure(client, ACTION, &status, name))?;
    let Some(described) = answer.into_inner().specification.and_then(|it| it.job) else {
        return Err(refusal(format!(
            "{name} is another user's job, or has run in the foreground, after which its inputs are not kept"
        )));
    };
    let mut of_tasks = Vec::new();
    for command in described.tasks.into_iter().filter_map(|one| one.task?.command) {
        of_tasks
            .push(Vec::from_iter(command.uris.into_iter().map(Uri::from).filter(Uri::is_input)));
    }
    of_tasks.retain(|uris| !uris.is_empty());
    of_tasks.dedup();
    match of_tasks.pop() {
        None => Err(refusal(format!("no files were sent with {name}"))),
        Some(uris) if of_tasks.is_empty() => Ok(uris),
        Some(_) => Err(refusal(format!(
            "the tasks of {name} have different ones; `headroom cp` copies those of one"
        ))),
    }
}

/// Returns a file without a name, on the file system of `folder`.
async fn download(
    client: &Client,
    job: &JobSelector,
    uri: &Uri,
    folder: &Path,
) -> Result<File, Failure> {
    let request = ResultRequest {
        job: Some(job.clone()),
        input: uri.value.clone(),
        ..ResultRequest::default()
    };
    let folder = folder.to_owned();
    let save = move |from: &mut dyn io::Read| {
        let mut file = tempfile::tempfile_in(folder)?;
        io::copy(from, &mut file)?;
        file.rewind()?;
        Ok(file)
    };
    results::read_stored(client, &request, uri.value.trim_start_matches(INPUT_SCHEME), save).await
}
