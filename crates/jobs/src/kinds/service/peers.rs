//! Tells the nodes of a job where its tasks are, so that they reach one another by name.

use crate::{
    context::{Action, Context, Peer, Peers},
    job::{Job, Launch},
    task::Stage,
};
use headroom_types::time::Time;
use std::time::Duration;

/// An agent may have been away, or too busy to receive it.
const REPEAT: Duration = Duration::from_secs(5);

fn peer(job: &Job, now: Time, launch: &Launch) -> Option<Peer> {
    let (key, port) = launch.endpoint.as_ref()?;
    let (position, is_healthy) = match (launch.handover, launch.positions.first()) {
        (Some(handover), _) if launch.is_killed() || handover.relieved_at.is_some() => return None,
        (Some(handover), _) => (handover.position, true),
        (None, position) => (*position?, job.stage(now, *position?) == Stage::Healthy),
    };
    let address = match launch.node.ip.as_str() {
        "" => format!("{}:{port}", launch.node.hostname),
        ip if ip.contains(':') => format!("[{ip}]:{port}"),
        ip => format!("{ip}:{port}"),
    };
    let service = job.spec().task(position).service.name.clone();
    Some(Peer { task_id: launch.task_id.clone(), service, address, key: key.clone(), is_healthy })
}

pub(crate) fn announce(job: &mut Job, cx: &mut Context<'_>) {
    let now = cx.now.time;
    // Successors come before their predecessors.
    let launches = job.launches.values().rev();
    let (mut agents, known): (Vec<_>, Vec<_>) =
        launches.filter_map(|it| Some((it.agent, peer(job, now, it)?))).unzip();
    if known.is_empty() {
        return;
    }
    let is_unknown = |position: &usize| match job.launch_of(*position) {
        Some((_, launch)) => launch.runs && launch.endpoint.is_none(),
        None => job.tasks.get(*position).is_active(),
    };
    let unknown =
        (0..job.tasks.count()).filter(is_unknown).map(|position| job.spec().task_id(position));
    let peers = Peers { known, unknown: unknown.collect() };
    let (announced, at) = &job.controller.peers;
    if peers != *announced || now >= *at + REPEAT {
        agents.sort_unstable();
        agents.dedup();
        cx.actions.push(Action::Peers(agents, peers.clone()));
        job.controller.peers = (peers, now);
    }
}
