//! `GetQueue`: the queue as far as the caller may see it. The CLI, the web UI and `squeue` all show this answer.

use super::{Entry, Load, entries, loads};
use crate::convert::{
    amounts::{amounts_out, usage_out},
    count, millis, page_size,
};
use headroom_allocator_core::{
    machine::State,
    queue::{Blocker, Outlook, Plan, Queue},
};
use headroom_authorization::Action;
use headroom_jobs::{
    context::Now,
    engine::{Engine, Viewer},
    job::Job,
};
use headroom_proto::v1::{self, QueueState};
use headroom_types::resources::Amounts;
use std::collections::{BTreeMap, BTreeSet};

const MAX_QUEUE_ROWS: usize = 1_000;
/// Each estimate searches the nodes.
const MAX_ESTIMATES: usize = 50;
/// Of the nodes, blockers and roles of one row.
const MAX_NAMES: usize = 10;
/// A reason names each job that its job waits for.
const MAX_REASON_CHARS: usize = 300;
const NO_PREEMPTION: &str = "nothing is preempted for it, because that would leave a user with too small a share, or \
     lose too much work";

pub fn answer(
    state: &State,
    engine: &Engine,
    now: Now,
    viewer: &Viewer,
    request: &v1::GetQueueRequest,
) -> v1::Queue {
    let queue = state.queue();
    let all = entries(state, &queue, engine, now);
    let is_restricted = viewer.principal.may(Action::See).is_err();
    let numbers = BTreeSet::from_iter(&request.numbers);
    let is_listed = |entry: &&Entry<'_>| {
        let number = entry.job.map(Job::number);
        (numbers.is_empty() || number.is_some_and(|number| numbers.contains(&number)))
            && passes_filters(entry, request)
            && (!is_restricted || is_visible(entry, viewer))
    };
    let listed: Vec<_> = all.iter().filter(is_listed).collect();
    let most = page_size(request.page_size, MAX_QUEUE_ROWS);
    let page: Vec<_> = listed.iter().skip(request.offset as usize).take(most).copied().collect();
    let mut jobs: Vec<_> = page.iter().map(|entry| row(state, engine, now, entry)).collect();

    let estimated = &page[..page.len().min(MAX_ESTIMATES).min(request.estimates as usize)];
    add_estimates(state, &queue, now, viewer, estimated, &mut jobs);
    let mut users =
        if request.with_users { users(state, &queue, &all, viewer, request) } else { Vec::new() };
    let total_users = count(users.len());
    if let Some(own) = users.iter().position(|it| it.user == viewer.name).filter(|at| *at >= most) {
        users.swap(most - 1, own);
    }
    users.truncate(most);
    v1::Queue {
        users,
        jobs,
        total_users,
        total_jobs: count(listed.len()),
        total_waiting_tasks: listed.iter().map(|entry| entry.backlog.tasks as u64).sum(),
        length: count(all.partition_point(|entry| entry.position.is_some())),
        order: if request.with_order { order(state, &all, &listed) } else { Vec::new() },
        is_restricted,
    }
}

/// Whether the caller may learn the name of this owner of jobs, and what they hold.
pub fn sees_user(viewer: &Viewer, user: &str) -> bool {
    let may = |action| viewer.principal.may(action).is_ok();
    user == viewer.name || may(Action::See) || may(Action::SeeOf(user))
}

fn is_visible(entry: &Entry<'_>, viewer: &Viewer) -> bool {
    match entry.job {
        Some(job) => viewer.sees(job.summary()),
        None => sees_user(viewer, entry.framework.info.person()),
    }
}

fn passes_filters(entry: &Entry<'_>, request: &v1::GetQueueRequest) -> bool {
    let info = &entry.framework.info;
    (request.user.is_empty() || request.user == info.person())
        && (request.role.is_empty() || info.roles.contains(&request.role))
        && (request.framework.is_empty()
            || request.framework == info.name
            || request.framework == entry.framework.id.to_string())
}

fn row(state: &State, engine: &Engine, now: Now, entry: &Entry<'_>) -> v1::QueuedJob {
    let Entry { framework, job, backlog, position } = *entry;
    let info = &framework.info;
    let queue_state = match job {
        _ if position.is_some() => QueueState::Waiting,
        Some(job) if job.header().is_paused => QueueState::Paused,
        Some(job) if job.waits_for().next().is_some() => QueueState::Dependency,
        _ => QueueState::Blocked,
    };
    let reason = match job.filter(|job| job.has_spec()) {
        _ if position.is_some() => String::new(),
        Some(job) => engine.why_not_requesting(now, state, job),
        None if !framework.connected => format!("{} is not connected", info.name),
        None => format!("{} has offers to answer, or has suppressed them", info.name),
    };
    v1::QueuedJob {
        position,
        number: job.map(Job::number),
        name: job.map_or(&info.name, |job| &job.summary().name).clone(),
        framework_id: framework.id.to_string(),
        user: info.person().to_owned(),
        role: info.roles.first().cloned().unwrap_or_default(),
        task_resources: Some(amounts_out(backlog.next)),
        revocable: info.accepts_revocable,
        waiting_tasks: count(backlog.tasks),
        is_gang: info.terms.is_gang,
        priority: job.map_or(0, |job| job.summary().priority),
        waited_ms: millis(backlog.waited),
        state: queue_state.into(),
        reason: reason.chars().take(MAX_REASON_CHARS).collect(),
        ..v1::QueuedJob::default()
    }
}

/// `rows` begins with those of `entries`.
fn add_estimates(
    state: &State,
    queue: &Queue<'_>,
    now: Now,
    viewer: &Viewer,
    entries: &[&Entry<'_>],
    rows: &mut [v1::QueuedJob],
) {
    let requesting = &entries[..entries.partition_point(|entry| entry.position.is_some())];
    if requesting.is_empty() {
        return;
    }
    let ids: Vec<_> = requesting.iter().map(|entry| entry.framework.id).collect();
    for ((entry, row), outlook) in requesting.iter().zip(rows).zip(queue.outlooks(now.time, &ids)) {
        let Some(Outlook { start_in, plan, nodes, in_the_way, is_preemption_refused }) = outlook
        else {
            // A limit holds it back, or no node could run it now.
            let mut why = state.why_framework(now.time, entry.framework);
            if viewer.principal.may(Action::See).is_err() {
                why.hide_other_frameworks();
            }
            if why.impossible {
                row.set_state(QueueState::Impossible);
            }
            row.reason = why.summary;
            continue;
        };
        row.set_state(match plan {
            Plan::Waits => QueueState::Waiting,
            Plan::Reserved => QueueState::Reserved,
            Plan::Preempts => QueueState::Preempting,
        });
        row.estimated_start_ms = start_in.map(|wait| now.unix_ms.saturating_add(millis(wait)));
        row.nodes = nodes.into_iter().take(MAX_NAMES).collect();
        row.in_the_way = blockers(in_the_way, viewer);
        if is_preemption_refused {
            NO_PREEMPTION.clone_into(&mut row.reason);
        }
    }
}

fn blockers(all: Vec<Blocker>, viewer: &Viewer) -> Vec<v1::Blocker> {
    let (seen, hidden): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|blocker| sees_user(viewer, &blocker.user));
    let hidden = (!hidden.is_empty()).then(|| Blocker {
        user: "".into(),
        tasks: hidden.iter().map(|blocker| blocker.tasks).sum(),
        held: hidden.iter().fold(Amounts::ZERO, |sum, blocker| sum.plus(blocker.held)),
    });
    let blocker_out = |Blocker { user, tasks, held }| v1::Blocker {
        user: user.to_string(),
        tasks: count(tasks),
        held: Some(amounts_out(held)),
    };
    hidden.into_iter().chain(seen).take(MAX_NAMES).map(blocker_out).collect()
}

fn order(state: &State, all: &[Entry<'_>], listed: &[&Entry<'_>]) -> Vec<v1::QueuePosition> {
    let first_lent = all.iter().find(|it| it.framework.info.accepts_revocable);
    let first_guaranteed = all.iter().find(|it| !it.framework.info.only_revocable);
    let firsts = [first_lent, first_guaranteed].map(|entry| entry?.position);
    let position_out = |entry: &&Entry<'_>| {
        Some(v1::QueuePosition {
            number: entry.job?.number(),
            position: entry.position?,
            is_at_limit: state.is_at_limit(entry.framework),
            is_first: firsts.contains(&entry.position),
        })
    };
    listed.iter().filter_map(position_out).collect()
}

/// The largest share first. A user with shares in several roles has their sum.
fn users(
    state: &State,
    queue: &Queue<'_>,
    entries: &[Entry<'_>],
    viewer: &Viewer,
    request: &v1::GetQueueRequest,
) -> Vec<v1::UserLoad> {
    let loads = loads(state, entries).into_iter().filter(|(user, _)| {
        (request.user.is_empty() || request.user == *user) && sees_user(viewer, user)
    });
    let mut rows: BTreeMap<_, _> =
        loads.map(|(user, load)| (user, load_out(user, &load))).collect();
    for share in queue.user_shares() {
        let Some(row) = rows.get_mut(&*share.user) else { continue };
        row.share += share.share;
        row.fair_share += share.fair_share;
        row.roles.push(share.role.to_string());
    }
    let mut rows: Vec<_> = rows.into_values().collect();
    if !request.role.is_empty() {
        let in_role = state.frameworks.values().filter(|it| it.info.roles.contains(&request.role));
        let in_role: BTreeSet<_> = in_role.map(|framework| framework.info.person()).collect();
        rows.retain(|row| in_role.contains(row.user.as_str()));
    }
    rows.iter_mut().for_each(|row| row.roles.truncate(MAX_NAMES));
    rows.sort_by(|one, other| other.share.total_cmp(&one.share));
    rows
}

fn load_out(user: &str, load: &Load) -> v1::UserLoad {
    v1::UserLoad {
        user: user.to_owned(),
        running_tasks: count(load.running_tasks),
        held: Some(amounts_out(load.held)),
        lent: Some(amounts_out(load.lent)),
        used: Some(usage_out(load.used)),
        waiting_jobs: count(load.waiting_jobs),
        waiting_tasks: load.waiting_tasks as u64,
        waiting: Some(amounts_out(load.waiting)),
        ..v1::UserLoad::default()
    }
}
