//! Where the tasks of a project have run before.

use std::collections::BTreeSet;

use headroom_proto::v1::{EndedTask, GetEndedRequest};

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;

/// The ended tasks of the frameworks with this name, the newest first.
pub(super) async fn of(client: &Client, framework: &str) -> Result<Vec<EndedTask>, Failure> {
    let request = GetEndedRequest { name: framework.to_owned(), ..GetEndedRequest::default() };
    let answer = client.operator().get_ended(request).await;
    let action = "cannot read the history";
    let answer = answer.map_err(|status| client.failure(action, &status, Subject::Nothing))?;
    let mut tasks = answer.into_inner().tasks;
    tasks.retain(|one| one.framework_name == framework);
    Ok(tasks)
}

/// The last end of each task.
pub(super) fn last_ends(ended: &[EndedTask]) -> impl Iterator<Item = &EndedTask> {
    let mut seen = BTreeSet::new();
    ended.iter().filter(move |one| seen.insert(&one.task_id))
}
