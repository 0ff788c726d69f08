//! The nodes that a task may start on.

use crate::{
    context::Context,
    job::Job,
    kinds::{gang, service::saved_files},
    lent_sizes,
    spec::Apart,
    task::Task,
};
use headroom_allocator_core::{
    agent_status::Standing,
    request::{Nodes, Request},
};
use headroom_types::time::millis;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// How long a task waits for a node without another instance of its service.
const APART_FOR: Duration = Duration::from_secs(1);
/// How long a retry waits for a node on which the task has not failed.
const ELSEWHERE_FOR: Duration = Duration::from_secs(10);
/// How long a task waits that no node can run but one whose owner has killed it. An owner's pause lasts as long.
pub(crate) const OWNERS_BAN_FOR: Duration = Duration::from_secs(600);
/// How long a service waits for capacity on the node that has its saved files.
const FILES_NODE_FOR: Duration = Duration::from_secs(10);
/// A task without a time limit prefers a node that lends for at least this long.
const ASSUMED_RUN_TIME: Duration = Duration::from_secs(3_600);

/// What a task requests, and where. It avoids the nodes that have failed only as long as another one could run it.
pub(super) fn request(job: &Job, cx: &Context<'_>, position: usize) -> Request {
    let (now, task) = (cx.now.time, job.tasks.get(position));
    let mut request = required(job, cx, position);
    if let Some(request) = on_node_with_files(job, cx, position, &request) {
        return request;
    }
    let set_aside =
        cx.set_aside.of(now, job.number(), &job.summary().user).map(|node| node.hostname.clone());
    let is_patient = job.spec().gang.is_none() && job.has_waited(now, position) < ELSEWHERE_FOR;
    let failed_on =
        task.failed_on.iter().rev().filter(|_| is_patient).map(|hostname| vec![hostname.clone()]);
    for hostnames in
        [unstartable_on(job, position), set_aside.collect()].into_iter().chain(failed_on)
    {
        if !hostnames.is_empty()
            && let Some(narrower) = without(job, cx, &request, hostnames)
        {
            request = narrower;
        }
    }
    within_lending_hours(job, cx, position, &request).unwrap_or(request)
}

/// The request for the node that has the saved files of a service. `None`: it cannot start there, or has waited for that
/// node long enough.
fn on_node_with_files(
    job: &Job,
    cx: &Context<'_>,
    position: usize,
    request: &Request,
) -> Option<Request> {
    let hostname = saved_files::node(job, position)?.to_owned();
    let mut nodes = request.nodes.as_deref().cloned().unwrap_or_default();
    let is_open = cx
        .state()
        .agents
        .iter()
        .any(|agent| agent.node.hostname == hostname && agent.standing == Standing::Active);
    if !is_open
        || !nodes.include(&hostname)
        || unstartable_on(job, position).contains(&hostname)
        || job.has_waited(cx.now.time, position) >= FILES_NODE_FOR
    {
        return None;
    }
    nodes.only = vec![hostname];
    let request = Request { nodes: Some(Arc::new(nodes)), ..request.clone() };
    could_host(job, cx, &request).then_some(request)
}

/// The request for the nodes whose lending hours last until the task has finished. `None`: any node will do.
fn within_lending_hours(
    job: &Job,
    cx: &Context<'_>,
    position: usize,
    request: &Request,
) -> Option<Request> {
    if !cx.state().agents.have_lending_hours() {
        return None;
    }
    let time_limit = job.borrower(cx)?.terms.time_limit;
    let would_fail = time_limit.is_some() && job.spec().task(position).no_requeue;
    if !would_fail && job.has_waited(cx.now.time, position) >= ELSEWHERE_FOR {
        return None;
    }
    let mut nodes = request.nodes.as_deref().cloned().unwrap_or_default();
    nodes.lending_ms = millis(time_limit.unwrap_or(ASSUMED_RUN_TIME));
    let request = Request { nodes: Some(Arc::new(nodes)), ..request.clone() };
    could_host(job, cx, &request).then_some(request)
}

fn could_host(job: &Job, cx: &Context<'_>, request: &Request) -> bool {
    let gang = job.spec().gang.as_ref().map(|spec| gang::terms(job, spec));
    job.framework.is_some_and(|id| cx.state().could_host(id, request, gang.as_ref()))
}

/// The task, or all ranks of its gang, which share one request.
fn placed_together(job: &Job, position: usize) -> impl Iterator<Item = &Task> {
    job.spec().gang_of(position).map(|position| job.tasks.get(position))
}

/// Whether a node besides `hostname` is left that has not failed to start the task.
pub(super) fn has_other(job: &Job, cx: &Context<'_>, position: usize, hostname: &str) -> bool {
    let mut tried = unstartable_on(job, position);
    tried.push(hostname.to_owned());
    without(job, cx, &required(job, cx, position), tried).is_some()
}

fn unstartable_on(job: &Job, position: usize) -> Vec<String> {
    placed_together(job, position).flat_map(|task| task.unstartable_on.clone()).collect()
}

/// `None`: no other node could ever run it.
fn without(
    job: &Job,
    cx: &Context<'_>,
    request: &Request,
    hostnames: Vec<String>,
) -> Option<Request> {
    let mut nodes = request.nodes.as_deref().cloned().unwrap_or_default();
    nodes.except.extend(hostnames);
    nodes.except.sort_unstable();
    nodes.except.dedup();
    // After a failover the failing node may be the first to return.
    let may_return = cx.machine.missing_agents().any(|agent| nodes.include(&agent.node.hostname));
    let request = Request { nodes: Some(Arc::new(nodes)), ..request.clone() };
    (may_return || could_host(job, cx, &request)).then_some(request)
}

fn required(job: &Job, cx: &Context<'_>, position: usize) -> Request {
    let banned_on = placed_together(job, position).flat_map(|task| task.banned_on.clone());
    let banned_on: Vec<_> = banned_on.collect();
    let may_return =
        !banned_on.is_empty() && job.has_waited(cx.now.time, position) >= OWNERS_BAN_FOR;
    let request = required_except(job, cx, position, banned_on);
    if may_return && !could_host(job, cx, &request) {
        return required_except(job, cx, position, Vec::new());
    }
    request
}

fn required_except(
    job: &Job,
    cx: &Context<'_>,
    position: usize,
    hostnames: Vec<String>,
) -> Request {
    let spec = job.spec().task(position);
    let own_node = Some(job.header().hostname.as_str()).filter(|it| !it.is_empty());
    let home = own_node.or_else(|| job.home(position));
    let only = home.map_or_else(|| spec.hostnames.clone(), |home| vec![home.to_owned()]);
    let is_apart = match spec.service.apart {
        Apart::No => false,
        Apart::Preferred => home.is_none() && job.has_waited(cx.now.time, position) < APART_FOR,
        Apart::Required => true,
    };
    let max_per_node = if is_apart { Some(1) } else { spec.service.deploy.max_per_node };
    let is_same = |other: &usize| job.spec().task(*other).service.name == spec.service.name;
    let others = job
        .launches
        .values()
        .take_while(|_| max_per_node.is_some())
        .filter(|launch| launch.positions.iter().any(is_same));
    let mut counts = BTreeMap::new();
    others.for_each(|launch| *counts.entry(&launch.node.hostname).or_insert(0) += 1);
    counts.retain(|_, count| Some(*count) >= max_per_node);
    let except = counts.into_keys().cloned().chain(hostnames).collect();
    let mut nodes = Nodes { only, except, image: job.image(position), ..Nodes::default() };
    nodes.only_free = cx.now.time < job.controller.preempts_from;
    for task in placed_together(job, position) {
        nodes.free_disk_mib = nodes.free_disk_mib.max(task.needed_disk_mib);
        nodes.free_inodes = nodes.free_inodes.max(task.needed_inodes);
    }
    let ports = job.spec().gang.as_ref().map_or(spec.ports, |spec| gang::ports(job, spec));
    Request {
        // Lent ports are not offered.
        any_ports: if ports > 0 && job.borrower(cx).is_some() { 0 } else { ports },
        nodes: (nodes != Nodes::default()).then(|| Arc::new(nodes)),
        ..lent_sizes::first_size(job, cx, position).into()
    }
}
