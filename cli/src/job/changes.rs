//! The end of `headroom job plan`: where a project would run, and what changes against what runs now.

use headroom_jobs::compose::Project;
use headroom_proto::v1::{CompareJobRequest, CompareJobResponse};
use serde::Serialize;

use super::plan::some;
use super::proposal;
use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;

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
    let proposal = proposal::of(project, wants_spread, client).await?;
    let (job, spread) = (&proposal.job, !proposal.job.on_one_node);
    let CompareJobResponse { starting, replaced, ending } = match proposal.known {
        Some(known) => {
            let request =
                CompareJobRequest { framework_id: known.framework_id, job: Some(job.clone()) };
            let answer = client.operator().compare_job(request).await;
            let action = "cannot compare it with what runs";
            answer.map_err(|fault| client.failure(action, &fault, Subject::Nothing))?.into_inner()
        }
        None => {
            let names = job.tasks.iter().filter_map(|one| Some(one.task.as_ref()?.task_id.clone()));
            CompareJobResponse { starting: names.collect(), ..CompareJobResponse::default() }
        }
    };
    let nodes = if spread { Vec::new() } else { proposal.nodes };
    Ok(Changes { spread, nodes, starting, replaced, ending, warnings: proposal.misfits })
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
