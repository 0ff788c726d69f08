//! What somebody leaves behind whose rights were revoked.

use std::fmt;

use headroom_proto::v1::{CancelJobsRequest, Cluster, FrameworkState, TeardownFrameworkRequest};
use headroom_types::names::shell_word;
use serde::Serialize;
use tonic::Code;

use super::change::cancel_all;
use crate::client::Client;
use crate::failure::Failure;

/// Maximum number of frameworks in the text. The JSON has all.
const MAX_PRINTED: usize = 20;

/// The frameworks and jobs of a person, a token or a user of the allocator's machine.
#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub(crate) struct Remaining {
    frameworks: Vec<Framework>,
    #[serde(skip)]
    name: String,
}

#[derive(Debug, Serialize)]
struct Framework {
    framework_id: String,
    name: String,
    is_job: bool,
    /// Number of its active tasks.
    tasks: u32,
}

/// `name`: as `headroom revoke` takes it.
pub(crate) async fn of(name: &str, client: &Client) -> Result<Remaining, Failure> {
    Ok(Remaining::of(name, client.cluster_and_jobs().await?))
}

/// Cancels the jobs of a name and removes its other frameworks. Returns how many they were together.
pub(crate) async fn cancel(name: &str, client: &Client) -> Result<usize, Failure> {
    let (owner, principal) = match name.strip_prefix("user:") {
        Some(user) => (user, ""),
        None => (name, name),
    };
    // An empty owner would stand for the caller.
    if owner.is_empty() {
        return Ok(0);
    }
    let request = CancelJobsRequest {
        owner: owner.to_owned(),
        principal: Some(principal.to_owned()),
        ..CancelJobsRequest::default()
    };
    let mut count = cancel_all(request, client).await?.len();
    for framework in of(name, client).await?.frameworks.into_iter().filter(|it| !it.is_job) {
        let request = TeardownFrameworkRequest { framework_id: framework.framework_id };
        match client.operator().teardown_framework(request).await {
            Ok(_) => count += 1,
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => return Err(client.error("cannot remove a framework", &status).into()),
        }
    }
    Ok(count)
}

impl Remaining {
    fn of(name: &str, cluster: Cluster) -> Self {
        let is_theirs = |it: &FrameworkState| match name.strip_prefix("user:") {
            Some(user) => it.principal.is_empty() && it.job_owner == user,
            None => it.principal == name,
        };
        let theirs = cluster.frameworks.into_iter().filter(is_theirs).map(|it| Framework {
            framework_id: it.framework_id,
            name: it.name,
            is_job: it.has_job,
            tasks: it.tasks,
        });
        Self { frameworks: theirs.collect(), name: name.to_owned() }
    }
}

/// Lines to append to a message; nothing if nothing remains.
impl fmt::Display for Remaining {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.frameworks.is_empty() {
            return Ok(());
        }
        write!(
            f,
            "\nThese remain. Running tasks continue; none starts without the rights that it needs:"
        )?;
        for Framework { framework_id, name, is_job, tasks } in
            self.frameworks.iter().take(MAX_PRINTED)
        {
            let kind = if *is_job { "job" } else { "framework" };
            write!(f, "\n  {framework_id}  {kind} {name}, active tasks: {tasks}")?;
        }
        if self.frameworks.len() > MAX_PRINTED {
            write!(
                f,
                "\n  and {} more, which `headroom frameworks` lists",
                self.frameworks.len() - MAX_PRINTED
            )?;
        }
        write!(f, "\n`headroom revoke {} --cancel-jobs` cancels them all.", shell_word(&self.name))
    }
}
