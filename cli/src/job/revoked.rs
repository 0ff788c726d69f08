//! What somebody leaves behind whose rights were revoked.

use std::fmt;

use headroom_proto::v1::{Cluster, FrameworkState};
use serde::Serialize;

use crate::client::Client;
use crate::failure::Failure;

/// Maximum number of frameworks in the text. The JSON has all.
const MAX_PRINTED: usize = 20;

/// The frameworks and jobs of a person, a token or a user of the allocator's machine.
#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub(crate) struct Remaining(Vec<Framework>);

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
        Self(theirs.collect())
    }
}

/// Lines to append to a message; nothing if nothing remains.
impl fmt::Display for Remaining {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }
        write!(
            f,
            "\nThese remain. Running tasks continue; none starts without the rights that it needs:"
        )?;
        for Framework { framework_id, name, is_job, tasks } in self.0.iter().take(MAX_PRINTED) {
            let kind = if *is_job { "job" } else { "framework" };
            write!(f, "\n  {framework_id}  {kind} {name}, active tasks: {tasks}")?;
        }
        if self.0.len() > MAX_PRINTED {
            write!(
                f,
                "\n  and {} more, which `headroom frameworks` lists",
                self.0.len() - MAX_PRINTED
            )?;
        }
        write!(f, "\n`headroom teardown ID` kills the tasks of one, and removes it.")
    }
}
