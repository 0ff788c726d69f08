//! What a project would be on this cluster: on one node or on several, and where its data is.

use headroom_compose::file::Project;
use headroom_proto::v1::{AgentState, Cluster, Job, JobTask, Resources};

use super::data::Situation;
use super::inventory::Inventory;
use super::listing::{self, Known};
use crate::client::Client;
use crate::failure::Failure;
use crate::{amount, this_machine};
use headroom_compose::spreading::{self, Spread};
use headroom_compose::{gpus, instance, process, tasks};

pub(super) struct Proposal {
    pub(super) job: Job,
    /// What runs under the project's name.
    pub(super) known: Option<Known>,
    /// Services that fit no node or are not replaced as they ask, as sentences.
    pub(super) misfits: Vec<String>,
    /// The nodes that are large enough for a job on one node.
    pub(super) nodes: Vec<String>,
    pub(super) agents: Vec<AgentState>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Options<'a> {
    pub(super) spread: bool,
    /// `--node`
    pub(super) node: Option<&'a str>,
    /// The job is going to run, so the nodes note the anonymous volumes of present containers for it.
    pub(super) adopts: bool,
}

/// A project that has used several nodes goes on doing so. A new one does if no node is large enough.
pub(super) async fn of(
    project: &Project,
    options: Options<'_>,
    client: &Client,
) -> Result<Proposal, Failure> {
    let cluster = client.cluster(false).await?;
    check_names(project, options, &cluster, client).await?;
    let known = listing::project(client, &project.name).await?;
    let here = here(project, client).await?;
    let spread = Spread { nodes: cluster.agents, here };
    let is_spread =
        options.spread || project.spread || known.as_ref().is_some_and(|it| it.is_spread);
    let (mut job, mut nodes) = describe(project, &spread, is_spread, known.is_none())?;
    let inventory =
        &Inventory::take(client, project, &spread.nodes, known.as_ref(), options.adopts).await?;
    let only = only_silent_node(&spread, inventory);
    let chosen =
        options.node.or(only.filter(|_| known.is_none()).map(|only| only.hostname.as_str()));
    let situation =
        Situation { project, inventory, known: known.as_ref(), here: spread.here.as_ref(), chosen };
    situation
        .place(&mut job)
        .map_err(|message| Failure::Call { action: "cannot run it", message })?;
    job.keeps_other_services = !project.selected.is_empty();
    job.tasks.retain(|one| !job.keeps_other_services || project.selected.contains(&one.service));
    if let Some(home) = known
        .as_ref()
        .and_then(Known::node)
        .or(Some(job.hostname.as_str()).filter(|it| !it.is_empty()))
    {
        nodes = vec![home.to_owned()];
    }
    let mut placed = project.services.iter().filter(|service| !service.constraints.is_empty());
    if job.on_one_node
        && nodes.len() > 1
        && let Some(service) = placed.next()
    {
        return Err(Failure::Usage(format!(
            "`deploy.placement.constraints` of {} count only with --spread, and it could start on any of {} \
             nodes; add --spread, or choose one with --node",
            service.name,
            nodes.len()
        )));
    }
    let misfits = warnings(project, &job, &spread.nodes);
    Ok(Proposal { job, known, misfits, nodes, agents: spread.nodes })
}

/// The job, and the nodes that could hold all of it. A new one is spread if there is none.
fn describe(
    project: &Project,
    spread: &Spread,
    is_spread: bool,
    is_new: bool,
) -> Result<(Job, Vec<String>), Failure> {
    let mut job = tasks::job(project, is_spread.then_some(spread)).map_err(Failure::Usage)?;
    let nodes = for_all(&job, spread);
    if !is_spread && is_new && nodes.is_empty() && spread.nodes.len() > 1 {
        job = tasks::job(project, Some(spread)).map_err(Failure::Usage)?;
    }
    gpus::divide(&mut job, project, &spread.nodes);
    Ok((job, nodes))
}

/// The data of the only node can be nowhere else, also while that node does not answer.
fn only_silent_node<'a>(spread: &'a Spread, inventory: &Inventory) -> Option<&'a AgentState> {
    spread.nodes.first().filter(|only| {
        spread.nodes.len() == 1
            && inventory.nodes.len() == 1
            && matches!(inventory.nodes.get(&only.hostname), Some(Err(_)))
    })
}

fn warnings(project: &Project, job: &Job, nodes: &[AgentState]) -> Vec<String> {
    let mut all: Vec<_> = job.tasks.iter().filter_map(|one| misfit(one, nodes)).collect();
    all.dedup();
    all.extend(instance::warnings(project).chain(process::warnings(project)));
    all.extend(gpus::shortage(job, nodes));
    let placed = project.services.iter().filter(|it| job.on_one_node && !it.constraints.is_empty());
    let names: Vec<_> = placed.map(|service| service.name.as_str()).collect();
    if !names.is_empty() {
        all.push(format!(
            "without --spread, `deploy.placement` of {} is ignored",
            names.join(", ")
        ));
    }
    for service in &project.services {
        let instances = job.tasks.iter().filter(|one| one.service == service.name);
        let unlimited =
            instances.filter(|one| one.deploy.is_none_or(|it| it.max_per_node.is_none())).count();
        if service.max_per_node.is_some_and(|most| unlimited > most as usize) {
            all.push(format!(
                "`max_replicas_per_node` of {} is ignored: it needs --spread, and no volume",
                service.name
            ));
        }
    }
    all
}

async fn check_names(
    project: &Project,
    options: Options<'_>,
    cluster: &Cluster,
    client: &Client,
) -> Result<(), Failure> {
    if let Some(name) =
        options.node.filter(|name| cluster.agents.iter().all(|it| it.hostname != *name))
    {
        let next = "`headroom nodes` lists them".into();
        return Err(Failure::NotFound { kind: "node", name: name.to_owned(), next });
    }
    match &project.written_name {
        Some(written) if listing::project(client, written).await?.is_some() => {
            Err(Failure::Usage(format!(
                "this project runs as {written}, but Docker Compose calls it {}; continue with `-p {written}`",
                project.name
            )))
        }
        _ => Ok(()),
    }
}

/// This machine's hostname, if the project needs files or images that only it has.
async fn here(project: &Project, client: &Client) -> Result<Option<String>, Failure> {
    let Some(what) = project.services.iter().find_map(spreading::of_this_machine) else {
        return Ok(None);
    };
    let here = this_machine::find(client).await.map_err(|failure| match failure {
        Failure::NotFound { .. } => Failure::Usage(format!(
            "{what} is on this machine, which is not a node of the cluster; run this on a node, or bring the file along \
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
    let mut able = nodes.iter().filter(|node| !is_image || node.has_docker()).peekable();
    let lacks = match able.peek() {
        None if is_image => "Docker".to_owned(),
        _ => amount::both(&needs),
    };
    let fits = able.any(|node| is_large_enough(node, needs.cpus, needs.memory_mib));
    (!fits).then(|| {
        format!("{} needs {lacks}, which no node has; it waits until one joins", one.service)
    })
}
