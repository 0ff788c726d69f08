//! The gRPC service for operators: `headroom.v1.Operator`.

pub mod cluster;
mod exec;
mod find;
pub mod lending_report;
pub mod logs;
mod maintenance;
mod missing_docker;
mod shared_bounds;
mod signal;
pub(super) mod task_lookup;
mod trial;
pub(crate) mod usage_report;
mod waiting;
mod why;

use crate::{
    agents::{Directory, FileError},
    store::FileStore,
    user_share::Slots,
};
use headroom_allocator_core::{
    agent_status::Drain,
    command::Command,
    lending::{LendingMode, LendingScope},
};
use headroom_allocator_service::{
    access::{
        rights::{
            Rights, RightsError,
            owners::{self, Owned},
        },
        standby_keys,
    },
    config::weight_milli,
    convert::{
        amounts::quota_in,
        maintenance::{machines_in, windows_in},
        reserved::operation_in,
        scheduler,
        task::grace_in,
        wrong,
    },
    driver::{CallError, Driver},
    jobs,
    state::{peers::Peers, task_archive},
};
use headroom_authorization::{Action, Thing};
use headroom_proto::MAX_EXEC_SESSIONS;
use headroom_proto::v1::{
    self, allocator_message::Message, operator_server::Operator, set_lending_request::Scope,
};
use headroom_server::lending_report::recorder::Recorder;
use headroom_server::log::AUDIT;
use headroom_types::{ids::AgentId, role_names::is_role_name};
use std::path::{Path, PathBuf};
use task_lookup::{Found, check_reported, find_in_job, find_task};
use tonic::{Request, Response, Status, Streaming};
use tracing::info;
use usage_report::UsageSampler;

/// Maximum size of a message from an operator, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 4 << 20;
/// A warning.
const NO_STANDBY: &str = "no other allocator can lead: if this one fails, nothing new starts until it is back; \
     start another one with the same registry";
/// Maximum time for which one call has an agent observe owners.
const MAX_OBSERVATION_MS: u64 = 600_000;

/// Implements `headroom.v1.Operator`.
#[derive(Clone, Debug)]
pub struct OperatorService {
    driver: Driver,
    directory: Directory,
    peers: Peers,
    /// The allocator's.
    state_dir: PathBuf,
    lending: Recorder,
    pub usage: UsageSampler,
    store: FileStore,
    exec_slots: Slots<AgentId>,
}

impl OperatorService {
    /// What keeps the allocator from storing records or files.
    pub fn trouble(&self) -> Option<String> {
        self.driver.trouble().or_else(|| self.store.warning())
    }

    /// `directory` provides access to files on agents.
    pub fn new(
        driver: &Driver,
        directory: &Directory,
        peers: &Peers,
        state_dir: &Path,
        lending: Recorder,
        store: FileStore,
    ) -> Self {
        let (driver, directory, peers) = (driver.clone(), directory.clone(), peers.clone());
        let usage = UsageSampler::new(driver.clone(), lending.clone());
        Self {
            driver,
            directory,
            peers,
            state_dir: state_dir.to_owned(),
            lending,
            usage,
            store,
            exec_slots: Slots::new(MAX_EXEC_SESSIONS),
        }
    }

    async fn find(&self, task: String, framework: String) -> Result<Found, Status> {
        let found = self.driver.query_all(move |state, history, jobs| {
            check_reported(state, &jobs.engine, &task, &framework)?;
            let in_job = find_in_job(state, &jobs.engine, &task, &framework);
            in_job.map_or_else(|| find_task(state, history, &task, &framework), Ok)
        });
        found.await?
    }

    /// Changes roles or reservations, if the caller may change just these.
    async fn change(&self, rights: &Rights, command: Command) -> Result<(), Status> {
        rights.check(&command).map_err(RightsError::from)?;
        self.driver.call(command).await?;
        Ok(())
    }

    /// Whether the caller may act on a task.
    async fn check_owner(
        &self,
        rights: &Rights,
        thing: Thing<'_>,
        found: &Found,
    ) -> Result<(), Status> {
        if rights.are_all() {
            return Ok(());
        }
        Ok(rights.own(thing, &self.owner(found).await?).await?)
    }

    async fn owner(&self, found: &Found) -> Result<Owned, Status> {
        if let Some(owner) = &found.owner {
            return Ok(owner.clone());
        }
        let task = (found.handle, found.framework);
        let owner = self.driver.query_with_history(move |machine, history, _| {
            owners::of_task(machine.state(), history, task)
        });
        let remembered = || found.outcome.as_deref().map(Owned::of_ended);
        Ok(owner.await?.or_else(remembered).unwrap_or_default())
    }

    /// The state of an agent. If the agent has been removed, only its ID is set.
    async fn agent(&self, id: AgentId) -> Result<Response<v1::AgentState>, Status> {
        let directory = self.directory.snapshot();
        let agent = self.driver.query(move |machine, now| {
            let agent = machine.state().agents.get(id)?;
            Some(cluster::agent(machine.state(), agent, &directory, now))
        });
        let gone = || v1::AgentState { agent_id: id.to_string(), ..v1::AgentState::default() };
        Ok(Response::new(agent.await?.unwrap_or_else(gone)))
    }

    async fn maintenance(&self) -> Result<Response<v1::Maintenance>, Status> {
        let maintenance = self.driver.query(|machine, _| maintenance::maintenance(machine.state()));
        Ok(Response::new(maintenance.await?))
    }

    async fn role(&self, name: String) -> Result<v1::Role, Status> {
        let role = self.driver.query(move |machine, _| {
            let roles = &machine.state().roles;
            roles.find(&name).map(|slot| cluster::role(machine.state(), roles.get(slot)))
        });
        role.await?.ok_or_else(|| Status::not_found("the role is gone"))
    }
}

impl From<FileError> for Status {
    fn from(error: FileError) -> Self {
        let text = error.to_string();
        match error {
            FileError::NotConnected(_) => Self::unavailable(text),
            FileError::Busy => Self::resource_exhausted(text),
            FileError::Silent(..) => Self::deadline_exceeded(text),
            FileError::Unreadable { .. } => Self::not_found(text),
        }
    }
}

#[tonic::async_trait]
impl Operator for OperatorService {
    type ExecStream = exec::Output;

    async fn exec(
        &self,
        request: Request<Streaming<v1::ExecInput>>,
    ) -> Result<Response<Self::ExecStream>, Status> {
        let rights = Rights::of(&request)?;
        self.open_session(&rights, request.into_inner()).await.map(Response::new)
    }

    async fn compare_job(
        &self,
        request: Request<v1::CompareJobRequest>,
    ) -> Result<Response<v1::CompareJobResponse>, Status> {
        let rights = Rights::of(&request)?;
        crate::admission::compare(&self.driver, &rights, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn get_cluster(
        &self,
        request: Request<v1::GetClusterRequest>,
    ) -> Result<Response<v1::Cluster>, Status> {
        let rights = Rights::of(&request)?;
        let v1::GetClusterRequest { ended, owners, jobs } = request.into_inner();
        let directory = self.directory.snapshot();
        let trouble = self.trouble();
        let view = self.driver.view().await?;
        let seer = rights.clone();
        let convert = move || {
            let mut cluster = cluster::cluster(&view, &directory, trouble, ended);
            if owners {
                cluster::add_owners(&view.state, &mut cluster);
            }
            (view, cluster)
        };
        let (view, mut cluster) =
            tokio::task::spawn_blocking(convert).await.map_err(|_| CallError::Stopped)?;
        let viewer = rights.viewer("");
        let completed = self.driver.query_jobs(move |state, known, now| {
            cluster::add_jobs(state, &known.engine, now, (&viewer, jobs), &mut cluster);
            cluster
        });
        let mut cluster = completed.await?;
        let hidden = tokio::task::spawn_blocking(move || {
            seer.hide_others(&view.state, &mut cluster);
            cluster.warnings.extend(shared_bounds::warnings(&view.state, &seer));
            cluster
        });
        let mut cluster = hidden.await.map_err(|_| CallError::Stopped)?;
        cluster.warnings.extend(rights.warning().map(str::to_owned));
        if let Some(standbys) = self.peers.standbys() {
            if standbys.is_empty() {
                cluster.warnings.push(NO_STANDBY.to_owned());
            }
            cluster.standbys = standbys.iter().map(ToString::to_string).collect();
        }
        let left_out = self.peers.keyless().into_iter();
        cluster
            .warnings
            .extend(left_out.map(|allocator| standby_keys::named(allocator, standby_keys::LACKS)));
        cluster.warnings.extend(self.store.other_warnings(&rights));
        cluster.warnings.extend(self.store.largest_holder_warning(&rights).await);
        Ok(Response::new(cluster))
    }

    async fn set_role(
        &self,
        request: Request<v1::SetRoleRequest>,
    ) -> Result<Response<v1::Role>, Status> {
        let rights = Rights::of(&request)?;
        let v1::SetRoleRequest { name, weight, opportunistic, gpu_shares } = request.into_inner();
        let weight = weight.map(weight_milli).transpose();
        let weight = weight.map_err(|problem| wrong("weight", problem))?;
        let role = role_name(name.clone())?;
        let set = Command::SetRole { role, weight_milli: weight, opportunistic, gpu_shares };
        self.change(&rights, set).await?;
        info!(target: AUDIT, role = name, ?weight, ?opportunistic, ?gpu_shares, "an operator set a role");
        Ok(Response::new(self.role(name).await?))
    }

    async fn reset_role(
        &self,
        request: Request<v1::ResetRoleRequest>,
    ) -> Result<Response<v1::ResetRoleResponse>, Status> {
        let rights = Rights::of(&request)?;
        let name = role_name(request.into_inner().name)?;
        let wanted = name.clone();
        let known =
            self.driver.query(move |machine, _| machine.state().roles.find(&wanted).is_some());
        if !known.await? {
            return Err(Status::not_found(format!("no role {name:?} is known")));
        }
        self.change(&rights, Command::ResetRole(name.clone())).await?;
        info!(target: AUDIT, role = name, "an operator reset a role");
        Ok(Response::new(v1::ResetRoleResponse {}))
    }

    async fn set_quota(
        &self,
        request: Request<v1::SetQuotaRequest>,
    ) -> Result<Response<v1::Role>, Status> {
        let rights = Rights::of(&request)?;
        let v1::SetQuotaRequest { role, guarantee, limit, force } = request.into_inner();
        let name = role_name(role)?;
        let quota = quota_in(guarantee.as_ref(), limit)?;
        let quotas = [(name.clone(), quota)];
        if !force
            && let Some(why) =
                self.driver.query(move |machine, _| machine.overpromise(&quotas)).await?
        {
            return Err(Status::failed_precondition(why));
        }
        self.change(&rights, Command::SetQuota(name.clone(), quota)).await?;
        info!(target: AUDIT, role = name, ?quota, "an operator set a quota");
        Ok(Response::new(self.role(name).await?))
    }

    async fn set_lending(
        &self,
        request: Request<v1::SetLendingRequest>,
    ) -> Result<Response<v1::SetLendingResponse>, Status> {
        let request = request.into_inner();
        let mode = lending_in(request.mode())?;
        let scope = match request.scope {
            None => LendingScope::Cluster,
            Some(Scope::AgentId(id)) => LendingScope::Agent(agent_in(&id)?),
            Some(Scope::Role(name)) => LendingScope::Role(role_name(name)?),
        };
        self.driver.call(Command::SetLending(scope.clone(), mode)).await?;
        info!(target: AUDIT, ?scope, %mode, "an operator set a switch for lending");
        Ok(Response::new(v1::SetLendingResponse {}))
    }

    async fn reserve(
        &self,
        request: Request<v1::ReserveRequest>,
    ) -> Result<Response<v1::AgentState>, Status> {
        let rights = Rights::of(&request)?;
        let v1::ReserveRequest { agent_id, operation } = request.into_inner();
        let id = agent_in(&agent_id)?;
        let operation = operation.ok_or_else(|| wrong("operation", "is missing"))?;
        let operation = operation_in("operation", operation)?;
        let (name, parts) = (operation.name(), operation.parts().to_string());
        self.change(&rights, Command::Reserve(id, operation)).await?;
        info!(target: AUDIT, agent = agent_id, parts, "an operator asked to {name}");
        self.agent(id).await
    }

    async fn deactivate_agent(
        &self,
        request: Request<v1::DeactivateAgentRequest>,
    ) -> Result<Response<v1::AgentState>, Status> {
        let id = agent_in(&request.into_inner().agent_id)?;
        self.driver.call(Command::Deactivate(id)).await?;
        info!(target: AUDIT, agent = %id, "an operator deactivated an agent");
        self.agent(id).await
    }

    async fn drain_agent(
        &self,
        request: Request<v1::DrainAgentRequest>,
    ) -> Result<Response<v1::AgentState>, Status> {
        let v1::DrainAgentRequest { agent_id, drain } = request.into_inner();
        let id = agent_in(&agent_id)?;
        let v1::Drain { max_grace_ms, mark_gone } = drain.unwrap_or_default();
        let max_grace = grace_in("drain.max_grace_ms", max_grace_ms)?;
        self.driver.call(Command::Drain(id, Drain { max_grace, mark_gone })).await?;
        info!(target: AUDIT, agent = %id, ?max_grace, mark_gone, "an operator drains an agent");
        self.agent(id).await
    }

    async fn reactivate_agent(
        &self,
        request: Request<v1::ReactivateAgentRequest>,
    ) -> Result<Response<v1::AgentState>, Status> {
        let id = agent_in(&request.into_inner().agent_id)?;
        self.driver.call(Command::Reactivate(id)).await?;
        info!(target: AUDIT, agent = %id, "an operator reactivated an agent");
        self.agent(id).await
    }

    async fn mark_agent_gone(
        &self,
        request: Request<v1::MarkAgentGoneRequest>,
    ) -> Result<Response<v1::MarkAgentGoneResponse>, Status> {
        let v1::MarkAgentGoneRequest { agent_id, force } = request.into_inner();
        let id = agent_in(&agent_id)?;
        self.driver.change_jobs(move |jobs, core| jobs.mark_gone(core, id, force)).await?;
        info!(target: AUDIT, agent = %id, "an operator declared an agent gone");
        Ok(Response::new(v1::MarkAgentGoneResponse {}))
    }

    async fn get_maintenance(
        &self,
        _: Request<v1::GetMaintenanceRequest>,
    ) -> Result<Response<v1::Maintenance>, Status> {
        self.maintenance().await
    }

    async fn set_maintenance(
        &self,
        request: Request<v1::SetMaintenanceRequest>,
    ) -> Result<Response<v1::Maintenance>, Status> {
        let windows = windows_in(request.into_inner().windows)?;
        let count = windows.len();
        self.driver.call(Command::SetSchedule(windows)).await?;
        info!(target: AUDIT, windows = count, "an operator scheduled maintenance");
        self.maintenance().await
    }

    async fn start_maintenance(
        &self,
        request: Request<v1::StartMaintenanceRequest>,
    ) -> Result<Response<v1::Maintenance>, Status> {
        let machines = machines_in("machines", request.into_inner().machines)?;
        let named = format!("{machines:?}");
        self.driver.call(Command::StartMaintenance(machines)).await?;
        info!(target: AUDIT, machines = named, "an operator takes machines down");
        self.maintenance().await
    }

    async fn stop_maintenance(
        &self,
        request: Request<v1::StopMaintenanceRequest>,
    ) -> Result<Response<v1::Maintenance>, Status> {
        let machines = machines_in("machines", request.into_inner().machines)?;
        let named = format!("{machines:?}");
        self.driver.call(Command::StopMaintenance(machines)).await?;
        info!(target: AUDIT, machines = named, "an operator takes machines up");
        self.maintenance().await
    }

    async fn copy_registry(
        &self,
        _: Request<v1::CopyRegistryRequest>,
    ) -> Result<Response<v1::RegistryCopy>, Status> {
        let content = self.driver.copy_registry().await?;
        info!(target: AUDIT, bytes = content.len(), "an operator copied the registry");
        Ok(Response::new(v1::RegistryCopy { content }))
    }

    async fn why(
        &self,
        request: Request<v1::WhyRequest>,
    ) -> Result<Response<v1::WhyAnswer>, Status> {
        let rights = Rights::of(&request)?;
        let why = why::why(&self.driver, &rights, request.into_inner().subject).await?;
        Ok(Response::new(missing_docker::explain(why, &self.directory)))
    }

    async fn get_queue(
        &self,
        request: Request<v1::GetQueueRequest>,
    ) -> Result<Response<v1::Queue>, Status> {
        let viewer = Rights::of(&request)?.viewer("");
        let queue = self.driver.query_jobs(move |state, known, now| {
            jobs::queue::answer(state, &known.engine, now, &viewer, request.get_ref())
        });
        let mut queue = queue.await?;
        if let Some(reason) = self.driver.why_read_only() {
            let is_blocked_job = |row: &&mut v1::QueuedJob| {
                row.number.is_some() && row.state() == v1::QueueState::Blocked
            };
            for row in queue.jobs.iter_mut().filter(is_blocked_job) {
                row.reason.clone_from(&reason);
            }
        }
        Ok(Response::new(queue))
    }

    async fn get_usage_report(
        &self,
        request: Request<v1::GetUsageReportRequest>,
    ) -> Result<Response<v1::UsageReport>, Status> {
        let viewer = Rights::of(&request)?.viewer("");
        self.usage.report(viewer, request.into_inner()).await.map(Response::new)
    }

    async fn get_default_user(
        &self,
        request: Request<v1::GetDefaultUserRequest>,
    ) -> Result<Response<v1::GetDefaultUserResponse>, Status> {
        let user = Rights::of(&request)?.default_user(request.into_inner().login).await;
        Ok(Response::new(v1::GetDefaultUserResponse { user }))
    }

    async fn find_task(
        &self,
        request: Request<v1::FindTaskRequest>,
    ) -> Result<Response<v1::FindTaskResponse>, Status> {
        let rights = Rights::of(&request)?;
        let mut answer = find::find(&self.driver, request.into_inner()).await?;
        rights.hide_other(&self.driver, &mut answer).await?;
        Ok(Response::new(answer))
    }

    async fn get_ended(
        &self,
        request: Request<v1::GetEndedRequest>,
    ) -> Result<Response<v1::GetEndedResponse>, Status> {
        let (rights, state_dir) = (Rights::of(&request)?, self.state_dir.clone());
        let request = request.into_inner();
        let (sees_all, most) =
            (rights.principal.may(Action::See).is_ok(), task_archive::most(&request));
        let (viewer, query) = (rights.viewer(""), request.clone());
        let of_jobs = self.driver.query_jobs(move |_, known, _| {
            jobs::ended::ended(&known.engine, &query, most, |job| {
                sees_all || viewer.sees_all_of(job)
            })
        });
        let of_jobs = of_jobs.await?;
        let read = move || {
            let mut is_own = owners::owns(&rights.principal);
            task_archive::read(&state_dir, &request, |user, made_by| {
                sees_all || is_own(user, made_by)
            })
        };
        let mut tasks = tokio::task::spawn_blocking(read).await.map_err(|_| CallError::Stopped)?;
        // Earlier releases archived the tasks of jobs too, and only there with their sizes.
        let key =
            |task: &v1::EndedTask| (task.ended_ms, task.framework_id.clone(), task.task_id.clone());
        let archived: std::collections::BTreeSet<_> = tasks.iter().map(key).collect();
        tasks.extend(of_jobs.into_iter().filter(|task| !archived.contains(&key(task))));
        tasks.sort_by_key(|task| std::cmp::Reverse(task.ended_ms));
        tasks.truncate(most);
        Ok(Response::new(v1::GetEndedResponse { tasks }))
    }

    async fn kill_task(
        &self,
        request: Request<v1::OperatorKillRequest>,
    ) -> Result<Response<v1::OperatorKillResponse>, Status> {
        let rights = Rights::of(&request)?;
        let v1::OperatorKillRequest { task_id, framework_id, grace_ms } = request.into_inner();
        let grace = grace_in("grace_ms", grace_ms)?;
        let found = self.find(task_id.clone(), framework_id).await?;
        self.check_owner(&rights, Thing::Task(&task_id), &found).await?;
        if found.ended {
            return Err(Status::not_found(format!("task {task_id:?} has finished already")));
        }
        self.driver.call(Command::OperatorKill(found.handle, grace)).await?;
        info!(target: AUDIT, task = task_id, framework = %found.framework, "an operator killed a task");
        Ok(Response::new(v1::OperatorKillResponse {}))
    }

    async fn signal_task(
        &self,
        request: Request<v1::SignalTaskRequest>,
    ) -> Result<Response<v1::SignalTaskResponse>, Status> {
        let rights = Rights::of(&request)?;
        let request = request.into_inner();
        let found = self.find(request.task_id.clone(), request.framework_id.clone()).await?;
        self.check_owner(&rights, Thing::Task(&request.task_id), &found).await?;
        let (task, signal) = (request.task_id.clone(), request.signal);
        let sent = signal::signal(&self.directory, &found, request).await?;
        info!(target: AUDIT, task, signal, framework = %found.framework, "an operator sent a task a signal");
        Ok(Response::new(sent))
    }

    async fn teardown_framework(
        &self,
        request: Request<v1::TeardownFrameworkRequest>,
    ) -> Result<Response<v1::TeardownFrameworkResponse>, Status> {
        let rights = Rights::of(&request)?;
        let text = request.into_inner().framework_id;
        let id = text.parse().map_err(|problem| wrong("framework_id", problem))?;
        let owner =
            self.driver.query(move |machine, _| owners::of_framework(machine.state(), id)).await?;
        // An unknown one is refused below.
        if let Some(owner) = owner.filter(|_| !rights.are_all()) {
            rights.own(Thing::Framework(&text), &owner).await?;
        }
        let _space = self.driver.make_space_for_removal().await;
        self.driver.call(Command::Teardown(id)).await?;
        info!(target: AUDIT, framework = %id, "an operator tore a framework down");
        Ok(Response::new(v1::TeardownFrameworkResponse {}))
    }

    async fn get_lending_report(
        &self,
        request: Request<v1::GetLendingReportRequest>,
    ) -> Result<Response<v1::LendingReport>, Status> {
        let (principal, request) = (Rights::of(&request)?.principal, request.into_inner());
        let report = lending_report::report(&self.driver, &self.lending, principal, request);
        report.await.map(Response::new)
    }

    async fn record_trial(
        &self,
        request: Request<v1::Trial>,
    ) -> Result<Response<v1::RecordTrialResponse>, Status> {
        self.store_trial(request.into_inner()).await?;
        Ok(Response::new(v1::RecordTrialResponse {}))
    }

    async fn forget_cpu_peaks(
        &self,
        request: Request<v1::ForgetCpuPeaksRequest>,
    ) -> Result<Response<v1::ForgetCpuPeaksResponse>, Status> {
        let id = agent_in(&request.get_ref().agent_id)?;
        let order = v1::ForgetCpuPeaks { epoch: self.driver.epoch().into() };
        self.directory.tell(id, Message::ForgetCpuPeaks(order))?;
        info!(target: AUDIT, agent = %id, "an operator has an agent forget its CPU peaks");
        Ok(Response::new(v1::ForgetCpuPeaksResponse {}))
    }

    async fn observe_owners(
        &self,
        request: Request<v1::ObserveOwnersRequest>,
    ) -> Result<Response<v1::ObserveOwnersResponse>, Status> {
        let v1::ObserveOwnersRequest { agent_id, for_ms, pause_lent } = request.into_inner();
        let id = agent_in(&agent_id)?;
        if for_ms > MAX_OBSERVATION_MS {
            let bound = format_args!("{for_ms} is more than {MAX_OBSERVATION_MS}; repeat the call");
            return Err(wrong("for_ms", bound).into());
        }
        let epoch = self.driver.epoch().into();
        let order = v1::ObserveOwners { epoch, for_ms, pause_lent };
        self.directory.tell(id, Message::ObserveOwners(order))?;
        info!(target: AUDIT, agent = %id, for_ms, pause_lent, "an operator observes owners");
        Ok(Response::new(v1::ObserveOwnersResponse {}))
    }

    async fn read_log(
        &self,
        request: Request<v1::ReadLogRequest>,
    ) -> Result<Response<v1::ReadLogResponse>, Status> {
        let rights = Rights::of(&request)?;
        self.log_chunk(&rights, request.into_inner()).await.map(Response::new)
    }

    async fn read_logs(
        &self,
        request: Request<v1::ReadLogsRequest>,
    ) -> Result<Response<v1::ReadLogsResponse>, Status> {
        let rights = Rights::of(&request)?;
        self.log_chunks(&rights, request.into_inner().reads).await.map(Response::new)
    }

    async fn list_task_starts(
        &self,
        request: Request<v1::ListTaskStartsRequest>,
    ) -> Result<Response<v1::ListTaskStartsResponse>, Status> {
        let rights = Rights::of(&request)?;
        self.task_starts(&rights, request.into_inner()).await.map(Response::new)
    }
}

fn agent_in(text: &str) -> Result<AgentId, Status> {
    text.parse().map_err(|problem| wrong("agent_id", problem).into())
}

fn lending_in(mode: v1::LendingMode) -> Result<LendingMode, Status> {
    match mode {
        v1::LendingMode::On => Ok(LendingMode::On),
        v1::LendingMode::Shadow => Ok(LendingMode::Shadow),
        v1::LendingMode::Off => Ok(LendingMode::Off),
        v1::LendingMode::Unspecified => Err(wrong("mode", "is none of on, shadow and off").into()),
    }
}

fn role_name(name: String) -> Result<String, Status> {
    if is_role_name(&name) { Ok(name) } else { Err(wrong("name", scheduler::ROLE_RULE).into()) }
}
