//! The end of `headroom job plan`: where a project would run, and what changes against what runs now.

use headroom_compose::file::Project;
use headroom_proto::v1::{CompareJobRequest, CompareJobResponse, Job};
use serde::Serialize;

use super::plan::some;
use super::proposal::{self, Options};
use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use headroom_compose::tasks;

/// Maximum number of tasks or nodes in a line.
const MAX_NAMED: usize = 6;

#[derive(Debug, Serialize)]
pub(super) struct Changes {
    spread: bool,
    /// For a project on one node: those that it may get.
    nodes: Vec<String>,
    starting: Vec<String>,
    replaced: Vec<String>,
    ending: Vec<String>,
    warnings: Vec<String>,
}

pub(super) async fn of(
    project: &Project,
    wants_spread: bool,
    client: &Client,
) -> Result<Changes, Failure> {
    let proposal =
        proposal::of(project, Options { spread: wants_spread, ..Options::default() }, client)
            .await?;
    let (job, spread) = (&proposal.job, !proposal.job.on_one_node);
    let CompareJobResponse { starting, replaced, ending } = match proposal.known {
        Some(known) => compare(client, project, job, &known.framework_id).await?.0,
        None => {
            let names = job.tasks.iter().map(|one| tasks::id_of(one).to_owned());
            CompareJobResponse { starting: names.collect(), ..CompareJobResponse::default() }
        }
    };
    let nodes = if spread { Vec::new() } else { proposal.nodes };
    Ok(Changes { spread, nodes, starting, replaced, ending, warnings: proposal.misfits })
}

/// What becomes of the tasks that run now, and which of them are replaced only for another service: one whose
/// namespaces they join, or a dependency with `restart: true`.
pub(super) async fn compare(
    client: &Client,
    project: &Project,
    job: &Job,
    framework_id: &str,
) -> Result<(CompareJobResponse, Vec<String>), Failure> {
    let request =
        CompareJobRequest { framework_id: framework_id.to_owned(), job: Some(job.clone()) };
    let answer = client.operator().compare_job(request).await;
    let action = "cannot compare it with what runs";
    let mut changes =
        answer.map_err(|error| client.failure(action, &error, Subject::Nothing))?.into_inner();
    let ids = |service: &str| {
        let instances = job.tasks.iter().filter(|one| one.service == service);
        instances.map(|one| tasks::id_of(one).to_owned()).collect::<Vec<_>>()
    };
    let changed = changes.replaced.len();
    // In start order, so that a chain is followed to its end.
    for service in &project.services {
        let followed =
            service.depends_on.iter().filter(|it| it.restart).map(|it| it.service.as_str());
        if followed
            .chain(service.joined_services())
            .flat_map(ids)
            .any(|id| changes.replaced.contains(&id))
        {
            let mut own = ids(&service.name);
            own.retain(|id| !changes.replaced.contains(id) && !changes.starting.contains(id));
            changes.replaced.extend(own);
        }
    }
    let followers = changes.replaced[changed..].to_vec();
    Ok((changes, followers))
}

impl Changes {
    pub(super) fn print(&self) -> String {
        let mut lines = vec![match &self.nodes[..] {
            _ if self.spread => "On several nodes:".to_owned(),
            [] => "No node is large enough for all of it:".to_owned(),
            [node] => format!("On {node}:"),
            nodes => format!("On one of {}:", some(nodes, MAX_NAMED)),
        }];
        for (word, tasks) in
            [("starts", &self.starting), ("replaces", &self.replaced), ("ends", &self.ending)]
        {
            lines.extend(
                (!tasks.is_empty()).then(|| format!("  {word:8}  {}", some(tasks, MAX_NAMED))),
            );
        }
        if lines.len() == 1 {
            lines.push("  nothing changes".to_owned());
        }
        lines.extend(self.warnings.iter().map(|warning| format!("  {warning}")));
        lines.join("\n")
    }
}
