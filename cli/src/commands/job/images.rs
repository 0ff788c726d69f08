//! Pulls a project's images to its nodes before anything is replaced, and notes their IDs in the job.

use clap::ValueEnum;
use headroom_compose::file::{self, Project, Service};
use headroom_proto::v1::{
    AgentState, Job, JobTask, PrepareImage, PullPolicy, docker_reply::Result as Reply,
    docker_request::Kind,
};

use super::listing::Known;
use super::node_docker::{self, Answer, Request};
use crate::client::Client;
use crate::failure::Failure;
use headroom_compose::tasks;

/// `--pull`
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Pull {
    Always,
    Missing,
    Never,
}

/// The instances of a service on one node, by their index in the job.
struct Target<'a> {
    hostname: &'a str,
    service: &'a str,
    tasks: Vec<usize>,
}

/// An image that this machine builds is pulled from nowhere.
fn policy(service: &Service, flag: Option<Pull>) -> PullPolicy {
    match (flag, service.pull) {
        _ if service.build.is_some() => PullPolicy::Unspecified,
        (Some(Pull::Always), _)
        | (None, file::PullPolicy::Always | file::PullPolicy::Every { .. }) => PullPolicy::Always,
        (Some(Pull::Never), _) | (None, file::PullPolicy::Never) => PullPolicy::Never,
        _ => PullPolicy::Unspecified,
    }
}

/// The node that a task will run on, if that is known. Others pull when they start it.
fn node_of<'a>(
    job: &Job,
    one: &JobTask,
    known: Option<&Known>,
    nodes: &'a [AgentState],
) -> Option<&'a AgentState> {
    let current = known.and_then(|known| match job.on_one_node {
        true => known.node(),
        false => {
            Some(known.tasks.iter().find(|task| task.id == tasks::id_of(one))?.hostname.as_str())
        }
    });
    let is_allowed =
        |name: &str| one.hostnames.is_empty() || one.hostnames.iter().any(|it| it == name);
    let home = job.homes.get(&one.data).unwrap_or(&job.hostname).as_str();
    let name = [home].into_iter().chain(current).find(|name| !name.is_empty() && is_allowed(name));
    let mut able = nodes.iter().filter(|node| match name {
        Some(name) => {
            node.hostname == name && node.connected && (known.is_some() || node.has_docker())
        }
        None => node.has_docker() && !node.lends_only && is_allowed(&node.hostname),
    });
    able.next().filter(|_| able.next().is_none())
}

pub(super) async fn prepare(
    client: &Client,
    (project, flag): (&Project, Option<Pull>),
    (job, known): (&mut Job, Option<&Known>),
    nodes: &[AgentState],
) -> Result<(), Failure> {
    let (targets, requests): (Vec<_>, Vec<_>) =
        plan((project, flag), (job, known), nodes).into_iter().unzip();
    for (answer, Target { hostname, service, tasks }) in
        node_docker::ask_all(client, requests).await?.into_iter().zip(targets)
    {
        match answer {
            Answer::Docker(Reply::ImageId(id)) => {
                for at in tasks {
                    tasks::docker(&mut job.tasks[at])
                        .into_iter()
                        .for_each(|docker| docker.image_id.clone_from(&id));
                }
            }
            Answer::Docker(Reply::Error(why)) => {
                let message = format!("service {service} on {hostname}: {why}");
                return Err(Failure::Call { action: "nothing was changed", message });
            }
            Answer::Docker(Reply::Project(_)) | Answer::Silent | Answer::Denied => {}
        }
    }
    Ok(())
}

/// Sets each task's pull policy. Returns one request for each service on each node.
fn plan<'a>(
    (project, flag): (&'a Project, Option<Pull>),
    (job, known): (&mut Job, Option<&Known>),
    nodes: &'a [AgentState],
) -> Vec<(Target<'a>, Request)> {
    let mut planned: Vec<(Target<'_>, Request)> = Vec::new();
    for at in 0..job.tasks.len() {
        let node = node_of(job, &job.tasks[at], known, nodes);
        let service = project.services.iter().find(|service| service.name == job.tasks[at].service);
        let (Some(service), Some(docker)) = (service, tasks::docker(&mut job.tasks[at])) else {
            continue;
        };
        let policy = policy(service, flag);
        (docker.force_pull, docker.never_pull) =
            (policy == PullPolicy::Always, policy == PullPolicy::Never);
        let Some(node) = node else { continue };
        let target = Target { hostname: &node.hostname, service: &service.name, tasks: vec![at] };
        match planned
            .iter_mut()
            .find(|(it, _)| (it.hostname, it.service) == (target.hostname, target.service))
        {
            Some((known, _)) => known.tasks.push(at),
            None => planned.push((target, request(node, service, &docker.image, policy))),
        }
    }
    planned
}

fn request(node: &AgentState, service: &Service, image: &str, policy: PullPolicy) -> Request {
    let prepare = PrepareImage {
        image: image.to_owned(),
        policy: policy.into(),
        login: headroom_server::registry_login::for_image(image)
            .filter(|_| policy != PullPolicy::Never)
            .unwrap_or_default(),
        platform: service.container.platform.clone().unwrap_or_default(),
    };
    let progress = Some(format!("pulling {image} on {}", node.hostname));
    Request { progress, ..Request::to(node, Kind::PrepareImage(prepare)) }
}
