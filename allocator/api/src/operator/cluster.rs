//! Converts the state of the cluster to a message.

use headroom_allocator_core::{
    agent_status::{Drain, Standing},
    agents::Agent,
    executor::Kind,
    frameworks::Framework,
    ledger::Ledger,
    lending::LendingMode,
    losses::LossLimit,
    machine::State,
    roles::Role,
    tasks::{EndedTask, MAX_ENDED, Task},
    wants::Wants,
};
use headroom_allocator_service::{
    convert::{
        agent::Introduction,
        amounts::{amounts_out, limit_out, resources_out, thousandths, usage_out},
        count,
        guard::guard_out,
        io::task_io_out,
        millis,
        owners::owners_out,
        quality::{day_peak_out, quality_out},
        reserved::{domain_out, parts_out},
        task::{reason_out, state_out, state_seen},
        task_metadata,
    },
    jobs,
    state::{
        history::{History, TaskHistory, now_ms},
        view::View,
    },
};
use headroom_jobs::{
    context::Now,
    engine::{Engine, Explanation, Selected, Viewer},
};
use headroom_proto::{jobs::SANDBOX_ACCESS, v1};
use headroom_types::{
    ids::AgentId,
    report::{NO_CGROUPS, Usage},
    resources::Amounts,
    task_status::TaskStatus,
    time::Time,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Maximum number of warnings of one kind. The others are only counted.
const MAX_WARNINGS: usize = 10;

pub(super) fn cluster(
    View { state, history, now, epoch }: &View,
    directory: &BTreeMap<AgentId, Introduction>,
    trouble: Option<String>,
    ended: bool,
) -> v1::Cluster {
    let now = *now;
    let mut tasks: Vec<_> =
        state.tasks.by_handle.in_order().map(|task| active(state, history, task, now)).collect();
    if ended {
        tasks.extend(ended_tasks(state, history, now));
    } else {
        tasks.retain(|task| !is_over(task));
    }
    // Only this answer passes the filter that hides the names of owners.
    let with_guard =
        |known| v1::AgentState { guard: guard_out(known), ..agent(state, known, directory, now) };
    let lost = state.lost.iter().map(|(id, known)| v1::LostAgent {
        agent_id: id.to_string(),
        hostname: known.hostname.clone(),
    });
    v1::Cluster {
        epoch: (*epoch).into(),
        step: state.ledger.steps,
        uptime_ms: millis(now.since(Time::ZERO)),
        agents: state.agents.iter().map(with_guard).collect(),
        frameworks: state.frameworks.values().map(|known| framework(state, known)).collect(),
        tasks,
        roles: state.roles.iter().map(|(_, known)| role(state, known)).collect(),
        ledger: Some(ledger(&state.ledger, state.settings.step)),
        warnings: warnings(state, directory, trouble),
        waiting: super::waiting::waiting(state, now),
        lending: lending_out(state.lending_mode()).into(),
        roles_lent_nothing: state.lending.roles_off().map(str::to_owned).collect(),
        standbys: Vec::new(),
        lost_agents: lost.collect(),
    }
}

/// Adds the programs that others started on the nodes.
pub(super) fn add_owners(state: &State, cluster: &mut v1::Cluster) {
    for (agent, known) in cluster.agents.iter_mut().zip(state.agents.iter()) {
        agent.owners = owners_out(known.report.owners.as_ref()).filter(|_| known.connected);
    }
}

/// Adds what only the job engine knows: why tasks wait, and which nodes are set aside. `with_tasks`: also the tasks of
/// jobs, whether they are placed or not.
pub(super) fn add_jobs(
    state: &State,
    engine: &Engine,
    now: Now,
    (viewer, with_tasks): (&Viewer, bool),
    cluster: &mut v1::Cluster,
) {
    let job = |id: &str| engine.of_framework(id.parse().ok()?).filter(|job| job.has_spec());
    for framework in &mut cluster.frameworks {
        let Some(job) = job(&framework.framework_id) else { continue };
        framework.job_tasks_waiting = Some(job.backlog(now).map_or(0, |it| count(it.tasks)));
        if with_tasks {
            jobs::records::add_to_framework(job, framework);
        }
    }
    for row in cluster.waiting.iter_mut().filter(|row| !row.reason.is_empty()) {
        let selected = job(&row.framework_id).map(|job| Selected {
            number: job.number(),
            task_id: job.task(&row.name).map(|it| it.id),
        });
        if let Some(Explanation::Own(why)) = selected.and_then(|it| engine.why(now, state, &it)) {
            row.reason = why.summary;
        }
    }
    cluster.warnings.extend(jobs::events::clock_jump(engine));
    let seen = engine.unfinished_below(u64::MAX).filter(|job| viewer.sees_all_of(job));
    let failing = seen.filter_map(|job| {
        let (task_id, problem) = job.checkpoint_problems().next()?;
        Some(format!(
            "the last checkpoint of {task_id} (job {}) has failed: {problem}",
            job.number()
        ))
    });
    first_of(&mut cluster.warnings, failing, "jobs have failing checkpoints");
    let set_aside = engine
        .set_aside()
        .all(now.time)
        .filter(|node| engine.job(node.job).is_some_and(|job| viewer.sees(job.summary())));
    first_of(
        &mut cluster.warnings,
        set_aside.map(|node| jobs::events::set_aside(node, now)),
        "nodes are set aside",
    );
}

fn is_over(task: &v1::TaskInstance) -> bool {
    use v1::TaskState::{Error, Failed, Finished, Killed, Lost};
    matches!(task.state(), Finished | Failed | Killed | Lost | Error)
}

/// The newest ended tasks. The history forgets tasks with their frameworks, and `headroom run` has one
/// for each task, so it only adds details.
fn ended_tasks(state: &State, history: &History, now: Time) -> Vec<v1::TaskInstance> {
    let known = history.ended_tasks().rev().take(MAX_ENDED);
    let histories: BTreeMap<_, _> =
        known.map(|ended| (ended.task.handle, &*ended.task_history)).collect();
    let none = TaskHistory::default();
    // Ended tasks with unacknowledged updates are among the active ones.
    let is_over = |ended: &&Arc<EndedTask>| !state.tasks.by_handle.contains_key(&ended.task.handle);
    let ended = state.tasks.ended.iter().rev().filter(is_over);
    let row = |ended: &Arc<EndedTask>| {
        let task_history = histories.get(&ended.task.handle).copied().unwrap_or(&none);
        over(state, history, ended, task_history, now)
    };
    ended.map(row).collect()
}

/// An ended task, also of a framework or a role that is gone.
pub(super) fn over(
    state: &State,
    history: &History,
    ended: &EndedTask,
    task_history: &TaskHistory,
    now: Time,
) -> v1::TaskInstance {
    // Tasks that ended after their framework have no name of it.
    let framework_name = match ended.framework_name.as_str() {
        "?" => history.framework_name(ended.task.framework),
        name => name.to_owned(),
    };
    let status = Some(&*ended.status);
    let row = instance(state, &ended.task, &ended.role, task_history, status, now);
    v1::TaskInstance { framework_name, ..row }
}

pub(super) fn active(state: &State, history: &History, task: &Task, now: Time) -> v1::TaskInstance {
    let none = TaskHistory::default();
    let task_history =
        history.task_histories().get(&task.handle).map_or(&none, |task_history| &**task_history);
    let role = &state.roles.get(task.role).name;
    instance(state, task, role, task_history, task.unacknowledged.as_deref(), now)
}

fn instance(
    state: &State,
    task: &Task,
    role: &str,
    task_history: &TaskHistory,
    status: Option<&TaskStatus>,
    now: Time,
) -> v1::TaskInstance {
    let (framework, agent) = (state.frameworks.get(&task.framework), state.agents.get(task.agent));
    let shown = task_metadata::shown(task_history.about.as_deref());
    v1::TaskInstance {
        task_id: task_history.task_id(task),
        framework_id: task.framework.to_string(),
        framework_name: framework.map(|known| known.info.name.clone()).unwrap_or_default(),
        agent_id: task.agent.to_string(),
        hostname: agent.map(|known| known.node.hostname.clone()).unwrap_or_default(),
        role: role.to_owned(),
        revocable: task.revocable,
        state: state_out(state_seen(state, task)).into(),
        is_executor: task.kind.is_executor(),
        resources: Some(resources_out(&task.request)),
        age_ms: age_ms(task, task_history, now),
        reason: status.map_or(v1::Reason::Unspecified, |status| reason_out(status.reason)).into(),
        message: status.map(|status| status.message.clone()).unwrap_or_default(),
        exit_code: status.and_then(|status| status.exit_code),
        signal: status.and_then(|status| status.signal),
        gpus: if task.request.amounts.gpus_milli() > 0 { task_history.gpus() } else { Vec::new() },
        used_gpus: task.usage.gpus.map(|used| f64::from(used.busy_milli) / 1e3),
        used_gpu_memory_mib: task.usage.gpus.map(|used| used.memory_mib.into()),
        name: task_metadata::name(task_history.about.as_deref())
            .filter(|name| **name != *task.name)
            .unwrap_or_else(|| task_history.task_id(task)),
        user: shown.user,
        command: shown.command,
        health: task_history.health().into(),
        ..task_metrics(state, task)
    }
}

/// Only what the agent has measured.
fn task_metrics(state: &State, task: &Task) -> v1::TaskInstance {
    v1::TaskInstance {
        usage: Some(usage_out(task.usage.usage)),
        forecast: Some(usage_out(forecast(task))),
        wait_ms: task.usage.wait_ms,
        wait_p99_ms: task.usage.wait_p99_ms,
        throttled_ms: task.usage.throttled_ms,
        io: task_io_out(state, task),
        ..v1::TaskInstance::default()
    }
}

/// Tasks in an executor have a forecast only if they are measured separately.
fn forecast(task: &Task) -> Usage {
    match task.kind {
        Kind::In(_) if task.usage.usage == Usage::default() => Usage::default(),
        _ => task.usage.forecast,
    }
}

/// This allocator may have heard of the task only when its agent returned.
fn age_ms(task: &Task, task_history: &TaskHistory, now: Time) -> u64 {
    let known = millis(now.since(task.since));
    let real = task_history.since_ms.map_or(0, |since| now_ms().saturating_sub(since));
    known.max(real)
}

pub(super) fn agent(
    state: &State,
    known: &Agent,
    directory: &BTreeMap<AgentId, Introduction>,
    now: Time,
) -> v1::AgentState {
    let said = directory.get(&known.id);
    let forecast = known.forecast.map(|forecast| Usage {
        cpus_milli: Some(forecast.cpus_milli()),
        memory_milli_mib: Some(forecast.memory_milli_mib()),
    });
    let offered = known.offered.plus(&known.lent_offered.into());
    let report = &known.report;
    let not_lending = state.why_not_lending(known);
    v1::AgentState {
        agent_id: known.id.to_string(),
        hostname: known.node.hostname.clone(),
        connected: known.connected,
        total: Some(resources_out(&known.total)),
        guaranteed: Some(resources_out(&known.held)),
        revocable: Some(amounts_out(known.lent)),
        offered: Some(resources_out(&offered)),
        lendable: Some(amounts_out(known.free_revocable())),
        usage: Some(usage_out(known.usage())),
        forecast: Some(usage_out(forecast.unwrap_or_default())),
        lending: report.lending && not_lending.is_none(),
        lending_reason: not_lending.unwrap_or_default(),
        reclaims: report.reclaims,
        revocable_quota_cpus: None,
        reclaim_ms_max: None,
        rung: said.map(|said| said.rung.clone()).unwrap_or_default(),
        absences: said.map(|said| said.absences.clone()).unwrap_or_default(),
        version: said.map(|said| said.version.clone()).unwrap_or_default(),
        refusing_work: report.refusing_work.clone(),
        // An agent that has never reported: the time since the allocator's start.
        last_report_ms_ago: millis(now.since(known.reported.unwrap_or(Time::ZERO))),
        reserved: parts_out(known.kept.all()),
        domain: domain_out(known.node.domain.as_ref()),
        attributes: known.node.attributes.clone().into_iter().collect(),
        standing: standing_out(known.standing).into(),
        drain: known.standing.drain().map(drain_out),
        tasks: count(known.tasks.len()),
        lending_notes: state.lending_notes(known),
        lending_switch: lending_out(state.lending.agent(known.id)).into(),
        would_lend: Some(amounts_out(known.would_lend)),
        lends_only: known.lends_only,
        reclaim_risk: report.risk_milli.map(|milli| f64::from(milli) / 1e3),
        total_lendable: Some(amounts_out(known.lendable)),
        owners: None,
        guard: None,
        cpu_day_peak: report.cpu_day_peak.filter(|_| known.connected).map(day_peak_out),
        forecast_quality: if known.connected {
            report.forecast_quality.iter().map(quality_out).collect()
        } else {
            Vec::new()
        },
    }
}

const fn lending_out(mode: LendingMode) -> v1::LendingMode {
    match mode {
        LendingMode::On => v1::LendingMode::On,
        LendingMode::Shadow => v1::LendingMode::Shadow,
        LendingMode::Off => v1::LendingMode::Off,
    }
}

const fn standing_out(standing: Standing) -> v1::AgentStanding {
    match standing {
        Standing::Active => v1::AgentStanding::Active,
        Standing::Deactivated => v1::AgentStanding::Deactivated,
        Standing::Draining(_) => v1::AgentStanding::Draining,
        Standing::Drained(_) => v1::AgentStanding::Drained,
        // Agents that are gone have no state.
        Standing::Gone => v1::AgentStanding::Unspecified,
    }
}

fn drain_out(drain: Drain) -> v1::Drain {
    v1::Drain { max_grace_ms: drain.max_grace.map(millis), mark_gone: drain.mark_gone }
}

pub fn framework(state: &State, known: &Framework) -> v1::FrameworkState {
    let active = known.tasks.values().filter_map(|handle| state.tasks.by_handle.get(handle));
    v1::FrameworkState {
        framework_id: known.id.to_string(),
        name: known.info.name.clone(),
        role: known.info.roles.join(", "),
        connected: known.connected,
        suppressed: state.seats.of(known).all(|seat| seat.suppressed),
        offers: count(state.seats.of(known).map(|seat| seat.offers.len()).sum()),
        tasks: count(active.filter(|task| !task.state.is_terminal()).count()),
        wanted: count(state.seats.wanted_by(known).map(Wants::len).sum()),
        dominant_share: share(state.held_by(known), state.agents.total()),
        accepts_revocable: known.info.accepts_revocable,
        principal: known.info.principal.clone(),
        has_job: known.info.is_job,
        ..Default::default()
    }
}

pub fn role(state: &State, known: &Role) -> v1::Role {
    v1::Role {
        name: known.name.to_string(),
        weight: thousandths(known.weight_milli),
        opportunistic: known.opportunistic,
        gpu_shares: known.gpu_shares,
        dominant_share: share(known.held, state.agents.total()),
        frameworks: count(known.frameworks.len()),
        guarantee: (!known.quota.guarantee.is_zero()).then(|| amounts_out(known.quota.guarantee)),
        limit: limit_out(known.quota.limit),
        consumed: Some(amounts_out(known.consumed())),
    }
}

fn ledger(sums: &Ledger, step: Duration) -> v1::Ledger {
    let step_s = step.as_secs_f64();
    v1::Ledger {
        steps: sums.steps,
        held_cpu_s: sums.held_cpus * step_s,
        used_cpu_s: sums.used_cpus * step_s,
        held_memory_mib_s: sums.held_memory_mib * step_s,
        used_memory_mib_s: sums.used_memory_mib * step_s,
        lent_cpu_s: sums.lent_cpus * step_s,
        lost_cpu_s: sums.lost_cpus * step_s,
        waits: sums.waits,
        wait_steps_mean: if sums.waits == 0 {
            0.0
        } else {
            sums.wait_steps as f64 / sums.waits as f64
        },
        wait_steps_max: sums.wait_steps_max,
    }
}

/// The largest share of any resource.
fn share(held: Amounts, total: Amounts) -> f64 {
    let parts = held.0.iter().zip(total.0).filter(|(_, total)| *total > 0);
    parts.map(|(held, total)| *held as f64 / total as f64).fold(0.0, f64::max)
}

fn warnings(
    state: &State,
    directory: &BTreeMap<AgentId, Introduction>,
    trouble: Option<String>,
) -> Vec<String> {
    let mut warnings: Vec<String> = trouble.into_iter().collect();
    if state.losses.overdue() > 0 {
        let (overdue, LossLimit { part_milli, window }) =
            (state.losses.overdue(), state.settings.agent_losses);
        warnings.push(format!(
            "{overdue} silent agents are not declared lost yet, at most {} % of all are in {window:?}: \
             check the network; `headroom gone` gives one up now",
            part_milli as f64 / 10.0,
        ));
    }
    let gone = state.agents.iter().filter(|agent| !agent.connected).map(|agent| {
        let (id, host) = (agent.id, &agent.node.hostname);
        format!("agent {id} on {host} is not connected; check its log there")
    });
    first_of(&mut warnings, gone, "agents are not connected");
    let lost = state.lost.values().map(|known| &known.hostname).map(|host| {
        format!("node {host} is lost; bring it back, or remove it: `headroom gone {host}`")
    });
    first_of(&mut warnings, lost, "nodes are lost");
    let refusing = state.agents.iter().filter(|agent| !agent.report.refusing_work.is_empty());
    let refusing = refusing.map(|agent| {
        format!(
            "agent {} on {} accepts no new tasks: {}",
            agent.id, agent.node.hostname, agent.report.refusing_work
        )
    });
    first_of(&mut warnings, refusing, "agents accept no new tasks");
    let full = state
        .agents
        .iter()
        .filter(|agent| agent.report.refuses_results && agent.report.refusing_work.is_empty());
    let full = full.map(|agent| {
        format!("node {} takes no tasks with results: its disk is nearly full", agent.node.hostname)
    });
    first_of(&mut warnings, full, "nodes take no tasks with results");
    let unlimited = state.agents.iter().filter(|agent| agent.report.lending_reason == NO_CGROUPS);
    let unlimited = unlimited.map(|agent| format!("node {} has no cgroups, so it limits, measures and lends nothing; run `headroom doctor` there", agent.node.hostname));
    first_of(&mut warnings, unlimited, "nodes have no cgroups");
    let closed = state.agents.iter().filter_map(|agent| {
        let absence =
            directory.get(&agent.id)?.absences.iter().find(|it| it.signal == SANDBOX_ACCESS)?;
        Some(format!(
            "when the agent of {} started, it found that {}",
            agent.node.hostname, absence.reason
        ))
    });
    first_of(&mut warnings, closed, "nodes have unusable sandboxes");
    let set_aside = state.agents.iter().filter_map(|agent| {
        let (id, host, why) = (agent.id, &agent.node.hostname, agent.set_aside()?);
        Some(format!("agent {id} on {host} accepts no new tasks: {why}"))
    });
    first_of(&mut warnings, set_aside, "agents were deactivated by operators");
    let small = state.agents.iter().filter_map(|agent| {
        let (id, host, lacks) = (agent.id, &agent.node.hostname, agent.shortfall()?);
        Some(format!("agent {id} on {host} has too little: {lacks}"))
    });
    first_of(&mut warnings, small, "agents have less than is promised of them");
    warnings
}

fn first_of(warnings: &mut Vec<String>, mut all: impl Iterator<Item = String>, what: &str) {
    warnings.extend(all.by_ref().take(MAX_WARNINGS));
    match all.count() {
        0 => {}
        rest => warnings.push(format!("{rest} more {what}")),
    }
}
