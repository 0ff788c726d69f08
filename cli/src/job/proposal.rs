//! What a project would be on this cluster: on one node or on several, and where its data is.

use headroom_jobs::compose::Project;
use headroom_proto::v1::{AgentState, Constraint, Job, JobTask, Resources};

use super::listing::{self, Known};
use super::spreading::{self, Spread};
use super::{past, tasks};
use crate::client::Client;
use crate::failure::Failure;
use crate::run::constraint::has_docker;
use crate::run::constraint::on_node;
use crate::{amount, this_machine};

pub(super) struct Proposal {
    pub(super) job: Job,
    /// What runs under the project's name.
    pub(super) known: Option<Known>,
    /// For all its tasks.
    pub(super) constraints: Vec<Constraint>,
    /// Services that fit no node, as sentences.
    pub(super) misfits: Vec<String>,
    /// The nodes that are large enough for a job on one node.
    pub(super) nodes: Vec<String>,
}

/// A project that has used several nodes goes on doing so. A new one does if no node is large enough.
pub(super) async fn of(
    project: &Project,
    wants_spread: bool,
    client: &Client,
) -> Result<Proposal, Failure> {
    let cluster = client.cluster_and_jobs().await?;
    let known = listing::project_in(&cluster, &project.name);
    let here = here(project, client).await?;
    let spread = Spread { nodes: cluster.agents, here };
    let is_spread = wants_spread || project.spread || known.as_ref().is_some_and(|it| it.is_spread);
    let mut job = tasks::job(project, is_spread.then_some(&spread)).map_err(Failure::Usage)?;
    let mut nodes = for_all(&job, &spread);
    if !is_spread && known.is_none() && nodes.is_empty() && spread.nodes.len() > 1 {
        job = tasks::job(project, Some(&spread)).map_err(Failure::Usage)?;
    }
    if known.is_none() && (job.stays || job.tasks.iter().any(|one| !one.data.is_empty())) {
        find_data(&mut job, &project.name, &spread, client).await;
    }
    let home = known.iter().flat_map(|known| &known.tasks).map(|task| &task.hostname);
    if let Some(home) = home.chain([&job.hostname]).find(|name| !name.is_empty()) {
        nodes = vec![home.clone()];
    }
    let constraints =
        spread.here.iter().filter(|_| job.on_one_node).cloned().map(on_node).collect();
    let mut misfits: Vec<_> =
        job.tasks.iter().filter_map(|one| misfit(one, &spread.nodes)).collect();
    misfits.dedup();
    Ok(Proposal { job, known, constraints, misfits, nodes })
}

/// This machine's hostname, if the project needs files or images that only it has.
async fn here(project: &Project, client: &Client) -> Result<Option<String>, Failure> {
    let Some(what) = project.services.iter().find_map(spreading::of_this_machine) else {
        return Ok(None);
    };
    let here = this_machine::find(client).await.map_err(|failure| match failure {
        Failure::NotFound { .. } => Failure::Usage(format!(
            "{what} is on this machine, which is no node of the cluster; run this on a node, or bring the file along \
             in the image"
        )),
        other => other,
    })?;
    Ok(Some(here.hostname))
}

fn needs(one: &JobTask) -> Resources {
    one.wanted.as_ref().and_then(|wanted| wanted.resources.clone()).unwrap_or_default()
}

fn is_large_enough(node: &AgentState, cpus: f64, memory_mib: f64) -> bool {
    let total = node.total.as_ref().filter(|_| !node.lends_only);
    total.is_some_and(|total| total.cpus >= cpus && total.memory_mib >= memory_mib)
}

/// The hostnames of the nodes that could hold the whole job.
fn for_all(job: &Job, spread: &Spread) -> Vec<String> {
    let all = job.tasks.iter().map(needs);
    let (cpus, mib) = all.fold((0.0, 0.0), |sum, one| (sum.0 + one.cpus, sum.1 + one.memory_mib));
    let nodes = spread.nodes.iter().filter(|node| is_large_enough(node, cpus, mib));
    let names = nodes.map(|node| node.hostname.clone());
    names.filter(|name| spread.here.as_ref().is_none_or(|here| here == name)).collect()
}

fn misfit(one: &JobTask, nodes: &[AgentState]) -> Option<String> {
    let (needs, is_image) =
        (needs(one), one.task.as_ref().is_some_and(|task| task.container.is_some()));
    let mut able = nodes.iter().filter(|node| !is_image || has_docker(node)).peekable();
    let lacks = match able.peek() {
        None if is_image => "Docker".to_owned(),
        _ => amount::both(&needs),
    };
    let fits = able.any(|node| is_large_enough(node, needs.cpus, needs.memory_mib));
    (!fits).then(|| {
        format!("{} needs {lacks}, which no node has; it waits until one joins", one.service)
    })
}

/// A project that was stopped has left its volumes where it ran last.
async fn find_data(job: &mut Job, name: &str, spread: &Spread, client: &Client) {
    let ended = past::of(client, &listing::framework_name(name)).await.unwrap_or_default();
    let is_node = |name: &str| spread.nodes.iter().any(|node| node.hostname == name);
    for last in ended.iter().filter(|one| one.started_ms.is_some() && is_node(&one.hostname)) {
        let is_it =
            |one: &&JobTask| one.task.as_ref().is_some_and(|task| task.task_id == last.task_id);
        match job.tasks.iter().find(is_it) {
            Some(_) if job.on_one_node && job.hostname.is_empty() && spread.here.is_none() => {
                job.hostname.clone_from(&last.hostname);
            }
            Some(one) if !one.data.is_empty() && one.hostnames.is_empty() => {
                job.homes.entry(one.data.clone()).or_insert_with(|| last.hostname.clone());
            }
            _ => {}
        }
    }
}
