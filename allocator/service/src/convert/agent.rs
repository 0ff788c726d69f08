//! Converts messages from agents and orders to them.

use super::{
    MAX_LABELS, MAX_NAME_BYTES, Wrong, amounts, at_most, cut,
    guard::guard_in,
    io::task_io_in,
    measured, millis,
    owners::{self, owners_in},
    plain, quality, reserved, task, wrong,
};
use crate::convert::task_metadata;
use headroom_allocator_core::{
    agents::MAX_TASKS_AN_AGENT,
    command::{AgentHello, Command, HeldTask},
    effect::{AgentOrder, LaunchOrder},
    executor::Kind as TaskKind,
    shared_gpus::GpuNumber,
    volume::VolumeName,
};
use headroom_proto::v1::{self, agent_message::Message as In, allocator_message::Message as Out};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    report::{AgentReport, GpuUsage, ImageKey, ImageState, TaskUsage},
    reservation::{Kind, Parts},
    role_names::is_role_name,
    task_status::{Reason, TaskStatus},
    time_use::TaskTotals,
};
use prost::Message as _;
use std::sync::Arc;
use std::{collections::BTreeMap, time::Duration};

/// What an agent says of a task that it had before, for people only.
#[derive(Clone, Debug, Default)]
pub struct ReturnedTask {
    /// The task's description ([`crate::convert::task_metadata`]).
    pub(crate) about: Option<Arc<[u8]>>,
    /// Its GPUs, by their ids.
    pub(crate) gpus: Vec<String>,
    /// Its newest update.
    pub(crate) status: Option<TaskStatus>,
    /// When the agent got it, in milliseconds since 1970.
    pub(crate) since_ms: Option<u64>,
}

/// The tasks that an agent names when it registers.
pub(crate) type ReturnedTasks = Vec<(TaskHandle, ReturnedTask)>;

/// Maximum number of tasks in a registration or report. An agent can have tasks that the core has
/// already forgotten.
pub(crate) const MAX_AGENT_TASKS: usize = 2 * MAX_TASKS_AN_AGENT;
/// Maximum number of GPUs that a task names.
pub(crate) const MAX_GPUS: usize = 1_024;
/// Number of an agent's starts that are compared. It names the newest first.
pub(crate) const MAX_STARTS: usize = 64;
/// Maximum number of missing signals in a registration.
pub(crate) const MAX_ABSENCES: usize = 64;

/// Values that the orders to agents include.
#[derive(Clone, Copy, Debug)]
pub struct Orders {
    pub epoch: u32,
    pub step: Duration,
    pub agent_timeout: Duration,
    /// Whether the cluster lets in only whom it knows.
    pub is_closed: bool,
}

/// The parts of an agent's registration that only operators see.
#[derive(Clone, Debug, Default)]
pub struct Introduction {
    pub version: String,
    pub rung: String,
    pub absences: Vec<v1::Absence>,
    pub address: String,
    /// Fingerprint of the key that it will prove.
    pub key: String,
    pub runs_images: bool,
    pub image_architecture: String,
}

pub fn hello_in(mut hello: v1::Hello) -> Result<(AgentHello, Introduction, ReturnedTasks), Wrong> {
    let agent = match hello.agent_id.as_str() {
        "" => None,
        text => Some(text.parse().map_err(|problem| wrong("hello.agent_id", problem))?),
    };
    if hello.hostname.is_empty() || hello.hostname.contains(char::is_whitespace) {
        return Err(wrong("hello.hostname", "is empty or has white space"));
    }
    let total = amounts::resources_in("hello.total", hello.total.as_ref())?;
    let domain = reserved::domain_in("hello.domain", hello.domain)?;
    let reserved = fixed_in(hello.reserved)?;
    at_most("hello.attributes", hello.attributes.len(), MAX_LABELS)?;
    for (key, value) in &hello.attributes {
        plain("hello.attributes", key.clone(), MAX_NAME_BYTES)?;
        plain("hello.attributes", value.clone(), MAX_NAME_BYTES)?;
    }
    at_most("hello.tasks", hello.tasks.len(), MAX_AGENT_TASKS)?;
    let job_of = |held: &v1::HeldTask| {
        Some((
            held.framework_id.parse().ok()?,
            task_metadata::job(&held.about)?.framework(&held.role),
        ))
    };
    let jobs = hello.tasks.iter().filter_map(job_of).collect();
    let returned = hello.tasks.iter_mut().filter_map(|held| {
        let about = task_metadata::returned(std::mem::take(&mut held.about));
        let gpus: Vec<_> =
            std::mem::take(&mut held.gpus).into_iter().take(MAX_GPUS).map(cut).collect();
        // For people only: a status that cannot be read is left out.
        let status = held.newest_status.take().and_then(|it| task::status_in(agent?, it).ok());
        let since_ms = Some(held.since_unix_ms).filter(|since| *since > 0);
        let is_known =
            about.is_some() || !gpus.is_empty() || status.is_some() || since_ms.is_some();
        let returned = ReturnedTask { about, gpus, status, since_ms };
        is_known.then(|| (TaskHandle::from_number(held.handle), returned))
    });
    let returned = returned.collect();
    let given_ids = given_ids_in(&hello.tasks)?;
    let tasks = hello.tasks.into_iter().enumerate().map(|(at, held)| held_in(at, held));
    let tasks = tasks.collect::<Result<_, _>>()?;
    at_most("hello.absences", hello.absences.len(), MAX_ABSENCES)?;
    let absences = hello
        .absences
        .into_iter()
        .map(|absence| v1::Absence { signal: cut(absence.signal), reason: cut(absence.reason) });
    let introduction = Introduction {
        version: plain("hello.version", hello.version, MAX_NAME_BYTES)?,
        rung: plain("hello.rung", hello.rung, MAX_NAME_BYTES)?,
        absences: absences.collect(),
        address: plain("hello.address", hello.address, MAX_NAME_BYTES)?,
        key: plain("hello.key", hello.key, MAX_NAME_BYTES)?,
        runs_images: hello.runs_images,
        image_architecture: cut(hello.image_architecture),
    };
    let hostname = plain("hello.hostname", hello.hostname, MAX_NAME_BYTES)?;
    let instance = plain("hello.instance", hello.instance, MAX_NAME_BYTES)?;
    let starts = hello.starts.into_iter().take(MAX_STARTS).map(cut).collect();
    let attributes = hello.attributes;
    // Set by the caller, which knows the address of the connection.
    let ip = String::new();
    let epoch = u32::try_from(hello.epoch).unwrap_or(u32::MAX);
    let hello = AgentHello {
        agent,
        instance,
        // Set by the caller, too.
        key: None,
        starts,
        epoch,
        hostname,
        total,
        lends_only: hello.lends_only,
        ip,
        attributes,
        domain,
        reserved,
        tasks,
        given_ids,
        jobs,
    };
    Ok((hello, introduction, returned))
}

/// The ids that frameworks of an agent's tasks chose themselves.
fn given_ids_in(tasks: &[v1::HeldTask]) -> Result<BTreeMap<FrameworkId, String>, Wrong> {
    let field = "hello.tasks.framework_given_id";
    let given = tasks.iter().filter(|held| !held.framework_given_id.is_empty());
    let given = given.map(|held| {
        let id = framework("hello.tasks.framework_id", &held.framework_id)?;
        Ok((id, plain(field, held.framework_given_id.clone(), MAX_NAME_BYTES)?))
    });
    given.collect()
}

/// Validates the reservations of an agent's configuration. Each part must be for one role and have no
/// volume. They may exceed what the agent has: its machine can come back smaller, with tasks on it.
fn fixed_in(given: Vec<v1::Reserved>) -> Result<Parts, Wrong> {
    let field = "hello.reserved";
    let parts = reserved::parts_in(field, given)?;
    for (tag, _) in parts.iter() {
        let is_fixed = tag.stack.iter().all(|one| one.kind == Kind::Static && one.role != "*");
        if tag.volume.is_some() || tag.stack.len() != 1 || !is_fixed {
            return Err(wrong(field, "each part is for one role, by the agent's configuration"));
        }
        if !tag.stack.iter().all(|one| is_role_name(&one.role)) {
            return Err(wrong(field, "has an invalid name for a role"));
        }
    }
    if !parts.iter().all(|(_, part)| part.amounts.has_whole_gpus()) {
        return Err(wrong(field, "has a part of a GPU; GPUs are reserved whole"));
    }
    Ok(parts)
}

fn held_in(at: usize, held: v1::HeldTask) -> Result<HeldTask, Wrong> {
    let field = |part: &str| format!("hello.tasks[{at}].{part}");
    if !is_role_name(&held.role) {
        return Err(wrong(field("role"), format_args!("{:?} is not a valid role name", held.role)));
    }
    Ok(HeldTask {
        handle: TaskHandle::from_number(held.handle),
        framework: framework(&field("framework_id"), &held.framework_id)?,
        name: task::task_name(field("task_id"), held.task_id)?,
        role: held.role,
        request: amounts::resources_in(field("resources"), held.resources.as_ref())?,
        reserved: reserved::parts_in(field("reserved"), held.reserved)?,
        revocable: held.revocable,
        shared_gpu: held.shared_gpu.map(|gpu| number(&field("shared_gpu"), gpu)).transpose()?,
        kind: match held.kind {
            Some(v1::held_task::Kind::IsExecutor(true)) => {
                TaskKind::Executor { is_default: false, digest: None }
            }
            Some(v1::held_task::Kind::IsDefaultExecutor(true)) => {
                TaskKind::Executor { is_default: true, digest: None }
            }
            Some(v1::held_task::Kind::ExecutorHandle(handle)) => {
                TaskKind::In(TaskHandle::from_number(handle))
            }
            _ => TaskKind::Alone,
        },
        state: task::state_in(&field("state"), held.state)?,
        age: Duration::from_millis(held.age_ms),
    })
}

fn number(field: &str, gpu: u32) -> Result<GpuNumber, Wrong> {
    GpuNumber::try_from(gpu).map_err(|_| wrong(field, format_args!("{gpu} is too large")))
}

fn framework(field: &str, text: &str) -> Result<FrameworkId, Wrong> {
    text.parse().map_err(|problem| wrong(field, problem))
}

/// A message from a registered agent.
pub enum FromAgent {
    Command(Box<Command>),
    File(v1::FileChunk),
}

pub fn message_in(agent: AgentId, message: In) -> Result<FromAgent, Wrong> {
    let command = match message {
        In::Hello(_) => return Err(wrong("hello", "comes first, and only once")),
        In::Report(report) => Command::AgentReport(agent, Box::new(report_in(report)?)),
        In::Status(update) => {
            let task = TaskHandle::from_number(update.handle);
            let latest = match update.latest_state {
                0 => None,
                state => Some(task::state_in("status.latest_state", state)?),
            };
            match (update.status, latest) {
                (Some(status), latest) => {
                    let status = TaskStatus { latest, ..task::status_in(agent, status)? };
                    Command::Status { agent, task, status: Box::new(status) }
                }
                (None, Some(state)) => Command::NewestState { agent, task, state },
                (None, None) => return Err(wrong("status.status", "is missing")),
            }
        }
        In::Heartbeat(heartbeat) => Command::AgentHeartbeat(agent, heartbeat.sent_ms),
        In::LaunchesStored(stored) => {
            let handles = stored.handles.into_iter().map(TaskHandle::from_number);
            Command::LaunchesStored(agent, handles.collect())
        }
        In::VolumeDestroyed(v1::VolumeDestroyed { role, volume_id }) => {
            Command::VolumeRemoved(agent, VolumeName { role, id: volume_id })
        }
        In::Lending(change) => {
            Command::AgentLending { agent, lending: change.lending, reason: cut(change.reason) }
        }
        In::FromExecutor(said) => Command::FromExecutor {
            agent,
            executor: TaskHandle::from_number(said.handle),
            data: said.data,
        },
        In::FileChunk(chunk) => return Ok(FromAgent::File(chunk)),
    };
    Ok(FromAgent::Command(Box::new(command)))
}

fn image_in(v1::NodeImage { principal, key, pull }: v1::NodeImage) -> (ImageKey, ImageState) {
    let pulling = |v1::PullProgress { done_bytes, total_bytes }| ImageState::Pulling {
        done_bytes,
        total_bytes,
    };
    (ImageKey { hash: key, principal: cut(principal) }, pull.map_or(ImageState::Cached, pulling))
}

fn report_in(report: v1::Report) -> Result<AgentReport, Wrong> {
    at_most("report.tasks", report.tasks.len(), MAX_AGENT_TASKS)?;
    let task_io = task_io_in(&report.tasks)?;
    // `collect` would not know the length, and this runs for each agent in each step.
    let mut tasks = Vec::with_capacity(report.tasks.len());
    for task in &report.tasks {
        tasks.push(task_report_in(task)?);
    }
    let node = report.node.unwrap_or_default();
    Ok(AgentReport {
        tasks,
        usage: amounts::usage_in("report.node.usage", node.usage.as_ref())?,
        system_forecast: amounts::usage_in(
            "report.node.system_forecast",
            node.system_forecast.as_ref(),
        )?,
        lending: node.lending,
        reclaims: node.reclaims,
        lending_reason: cut(node.lending_reason),
        refusing_work: cut(node.refusing_work),
        refuses_results: node.refuses_results,
        joint_forecast: amounts::usage_in(
            "report.node.joint_forecast",
            node.joint_forecast.as_ref(),
        )?,
        forecast_quality: quality::qualities_in(node.forecast_quality)?,
        cpu_day_peak: node.cpu_day_peak.map(quality::day_peak_in).transpose()?,
        owners_cpus_milli: measured("report.node.owners_cpus", node.owners_cpus)?
            .map(|cpus| (cpus * 1e3).round() as u64),
        owners_cpus_now_milli: measured("report.node.owners_cpus_now", node.owners_cpus_now)?
            .map(|cpus| (cpus * 1e3).round() as u64),
        risk_milli: measured("report.node.reclaim_risk", node.reclaim_risk)?
            .map(|risk| (risk.min(1.0) * 1e3).round() as u16),
        max_lent_cpus_milli: measured("report.node.max_lent_cpus", node.max_lent_cpus)?
            .map(|cpus| (cpus * 1e3).round() as u64),
        max_lent_memory_milli_mib: node.max_lent_memory_mib.map(|mib| mib.saturating_mul(1_000)),
        lends_gpus: node.lends_gpus,
        lends_for_ms: node.lends_for_ms,
        free_disk_mib: node.free_disk_mib,
        free_inodes: node.free_inodes,
        owner_ports: owners::ports_in(&node.owner_ports)?,
        owner_waits: node.owners.as_ref().and_then(owners::waits_in),
        images: node
            .images
            .into_iter()
            .take(headroom_proto::images::MAX_REPORTED_IMAGES)
            .map(image_in)
            .collect(),
        cpu_warmup: node.cpu_warmup.map(quality::warmup_in).transpose()?,
        memory_warmup: node.memory_warmup.map(quality::warmup_in).transpose()?,
        owners: node.owners.map(owners_in).transpose()?,
        guard: node.guard.map(guard_in).transpose()?,
        task_io,
        task_totals: report.tasks.iter().filter_map(totals_in).collect(),
    })
}

fn totals_in(report: &v1::TaskReport) -> Option<(TaskHandle, TaskTotals)> {
    Some((
        TaskHandle::from_number(report.handle),
        super::time_use::totals_in(report.totals.as_ref()?)?,
    ))
}

fn task_report_in(report: &v1::TaskReport) -> Result<(TaskHandle, TaskUsage), Wrong> {
    let gpus = measured("report.tasks.gpus", report.gpus)?;
    let gpu_memory_mib = measured("report.tasks.gpu_memory_mib", report.gpu_memory_mib)?;
    let usage = TaskUsage {
        usage: amounts::usage_in("report.tasks.usage", report.usage.as_ref())?,
        forecast: amounts::usage_in("report.tasks.forecast", report.forecast.as_ref())?,
        wait_ms: measured("report.tasks.wait_ms", report.wait_ms)?,
        wait_p99_ms: measured("report.tasks.wait_p99_ms", report.wait_p99_ms)?,
        throttled_ms: measured("report.tasks.throttled_ms", report.throttled_ms)?,
        read_bytes_per_s: measured("report.tasks.read_bytes_per_s", report.read_bytes_per_s)?,
        write_bytes_per_s: measured("report.tasks.write_bytes_per_s", report.write_bytes_per_s)?,
        cpu_seconds: measured("report.tasks.cpu_seconds", report.cpu_seconds)?,
        needed_memory_milli_mib: measured(
            "report.tasks.needed_memory_mib",
            report.needed_memory_mib,
        )?
        .map(|mib| (mib * 1e3).round() as u64),
        gpus: gpus.zip(gpu_memory_mib).map(|(gpus, memory_mib)| GpuUsage {
            busy_milli: (gpus * 1e3).round() as u32,
            memory_mib: memory_mib as u32,
        }),
    };
    Ok((TaskHandle::from_number(report.handle), usage))
}

pub fn order_out(orders: Orders, agent: AgentId, order: AgentOrder) -> v1::AllocatorMessage {
    let epoch = u64::from(orders.epoch);
    let message = match order {
        AgentOrder::Welcome => Out::Welcome(v1::Welcome {
            agent_id: agent.to_string(),
            epoch,
            step_ms: millis(orders.step),
            is_closed: orders.is_closed,
            agent_timeout_ms: millis(orders.agent_timeout),
        }),
        AgentOrder::Heartbeat(sent_ms) => Out::Heartbeat(v1::AgentHeartbeat { sent_ms }),
        AgentOrder::Launch(order) => Out::Launch(launch_out(epoch, &order)),
        AgentOrder::LaunchGroup(orders) => {
            let launches = orders.iter().map(|order| launch_out(epoch, order));
            Out::LaunchGroup(v1::LaunchGroup { launches: launches.collect() })
        }
        AgentOrder::Promote { task: handle, request, reserved } => Out::Promote(v1::PromoteTask {
            epoch,
            handle: handle.number(),
            resources: Some(amounts::resources_out(&request)),
            reserved: reserved::parts_out(&reserved),
        }),
        AgentOrder::DestroyVolume { role, volume: volume_id } => {
            Out::DestroyVolume(v1::DestroyVolume { epoch, role, volume_id })
        }
        AgentOrder::Kill { task: handle, grace, reason } => {
            let grace = grace.map(millis);
            let is_longest =
                reason == Reason::AgentDraining || reason == Reason::Preempted && grace != Some(0);
            Out::Kill(v1::KillTask {
                epoch,
                handle: handle.number(),
                grace_ms: grace.filter(|_| !is_longest),
                max_grace_ms: grace.filter(|_| is_longest),
                reason: task::reason_out(reason).into(),
            })
        }
        AgentOrder::Dismiss(reason) => {
            Out::Refused(v1::Refused { reason: reason.to_string(), epoch, ends_tasks: true })
        }
        AgentOrder::Acknowledge { task: handle, uuid } => {
            Out::Acknowledge(v1::AcknowledgeStatus { handle: handle.number(), uuid: uuid.to_vec() })
        }
        AgentOrder::ToExecutor { executor: handle, data } => {
            Out::ToExecutor(v1::ExecutorMessage { handle: handle.number(), data })
        }
    };
    v1::AllocatorMessage { message: Some(message) }
}

fn launch_out(epoch: u64, order: &LaunchOrder) -> v1::Launch {
    let mut task = order.payload.clone();
    if order.kind.is_executor() && !order.said.is_empty() {
        // Protobuf merges what follows into the message before it.
        let mesos = v1::Mesos { framework_info: order.said.clone(), ..v1::Mesos::default() };
        task.extend(v1::TaskInfo { mesos: Some(mesos), ..v1::TaskInfo::default() }.encode_to_vec());
    }
    v1::Launch {
        epoch,
        handle: order.handle.number(),
        framework_id: order.framework.to_string(),
        framework_given_id: order.given_id.clone(),
        framework_user: order.user.clone(),
        person: order.person.clone().map(|(name, uid)| v1::Person { name, uid }),
        role: order.role.clone(),
        revocable: order.revocable,
        reserved: reserved::parts_out(&order.reserved),
        shared_gpu: order.shared_gpu.map(u32::from),
        kind: match order.kind {
            TaskKind::Alone => None,
            TaskKind::Executor { is_default: false, .. } => {
                Some(v1::launch::Kind::IsExecutor(true))
            }
            TaskKind::Executor { is_default: true, .. } => {
                Some(v1::launch::Kind::IsDefaultExecutor(true))
            }
            TaskKind::In(handle) => Some(v1::launch::Kind::ExecutorHandle(handle.number())),
        },
        task,
    }
}
