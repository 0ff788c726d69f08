//! Whether a job may start its tasks: checked for the caller when the framework subscribes, and for the job's
//! owner before each start.

use super::{array, description, earlier, renewal, times};
use crate::{
    convert::{
        Wrong, at_most,
        scheduler::{framework_in, launch_in},
        wrong,
    },
    driver::Driver,
    rights::{Rights, Settings, owners::Owned},
};
use headroom_core::{
    accept::{AcceptActions, Placed},
    authorize::Thing,
    command::{FrameworkInfo, MAX_FRAMEWORK_INFO_BYTES},
    ids::FrameworkId,
    machine::State,
    tasks::TaskState,
};
use headroom_framework::with_resources;
use headroom_proto::v1;
use prost::Message as _;
use std::{collections::BTreeSet, sync::Arc};
use tonic::Status;

/// Maximum number of tasks in a job.
pub(crate) const MAX_JOB_TASKS: usize = 100;
/// Bytes of a stored description for what the allocator adds later: sizes, nodes and ends.
const ROOM_TO_LEARN: usize = 8 << 10;

/// Refuses a job that the caller may not run, and confines its tasks if a launch would. `id`: the framework
/// may have had another job before.
pub(crate) async fn admit(
    driver: &Driver,
    rights: &Rights,
    id: Option<FrameworkId>,
    info: &mut FrameworkInfo,
) -> Result<(), Status> {
    if info.job.is_empty() {
        return Ok(());
    }
    let (framework, mut job) = description::decode(&info.job)?;
    check(&job)?;
    earlier::check(driver, rights, &job).await?;
    confine_all(rights, &info.user, &mut job).await?;
    job.submitter = rights.local_user.clone().unwrap_or_default();
    let before = driver.peek(move |machine, _| Before::of(machine.state(), id?)).await?;
    renew(before, framework, &job, info)?;
    // A restart keeps the owner. Without its rights, the tasks would stop and not start again.
    match job.tasks.is_empty() {
        true => missing_right(&rights.settings, info)
            .await
            .map_or(Ok(()), |missing| Err(Status::permission_denied(missing))),
        false => Ok(()),
    }
}

/// The present rights of the owner of a stored job. `None`: the owner may do everything.
pub(super) async fn owner(settings: &Arc<Settings>, info: &FrameworkInfo) -> Option<Rights> {
    let (_, job) = description::decode(&info.job).ok()?;
    settings.rights_of_owner(&info.principal, &job.submitter).await
}

/// Why no task of a stored job may start now, if its owner lacks a right that it needs.
pub(crate) async fn missing_right(
    settings: &Arc<Settings>,
    info: &FrameworkInfo,
) -> Option<String> {
    let owner = owner(settings, info).await?;
    let (_, mut job) = description::decode(&info.job).ok()?;
    let checked = async {
        owner.check_framework(info).await?;
        confine_all(&owner, &info.user, &mut job).await
    };
    let denied = checked.await.err()?;
    Some(format!("the job's owner has lost a right that it needs: {}", denied.message()))
}

/// A framework with a job, as the core gets it from an operator. `state` may have it already.
///
/// # Errors
/// The description is wrong.
pub fn describe(
    state: &State,
    framework: v1::FrameworkInfo,
) -> Result<(Option<FrameworkId>, FrameworkInfo), Wrong> {
    let (id, mut info) = framework_in(Some(framework))?;
    let (framework, job) = description::decode(&info.job)?;
    check(&job)?;
    renew(id.and_then(|id| Before::of(state, id)), framework, &job, &mut info)?;
    Ok((id, info))
}

/// What `CompareJob` answers.
pub(crate) async fn compare(
    driver: &Driver,
    rights: &Rights,
    request: v1::CompareJobRequest,
) -> Result<v1::CompareJobResponse, Status> {
    let (text, mut job) = (request.framework_id, request.job.unwrap_or_default());
    let id = text.parse().map_err(|problem| wrong("framework_id", problem))?;
    let known = move |state: &State| {
        Some((Owned::of(&state.frameworks.get(&id)?.info), Before::of(state, id)))
    };
    let unknown = || Status::not_found(format!("there is no job {id}"));
    let known = driver.query(move |machine, _| known(machine.state())).await?;
    let (owned, before) = known.ok_or_else(unknown)?;
    rights.own(Thing::Framework(&text), &owned).await?;
    let before = before.ok_or_else(unknown)?;
    check(&job)?;
    confine_all(rights, &owned.user, &mut job).await?;
    Ok(renewal::compare(&array::spread(&before.job), &array::spread(&job)))
}

/// The job that a framework has until now.
struct Before {
    info: FrameworkInfo,
    framework: v1::FrameworkInfo,
    job: v1::Job,
    running: BTreeSet<String>,
}

impl Before {
    fn of(state: &State, id: FrameworkId) -> Option<Self> {
        let known = state.frameworks.get(&id)?;
        let (framework, job) = description::decode(&known.info.job).ok()?;
        let tasks = known.tasks.values().filter_map(|handle| state.tasks.by_handle.get(handle));
        let running = tasks.filter(|task| task.state == TaskState::Running);
        let running = running.map(|task| task.name.to_string()).collect();
        Some(Self { info: known.info.clone(), framework, job, running })
    }
}

fn renew(
    before: Option<Before>,
    mut framework: v1::FrameworkInfo,
    job: &v1::Job,
    info: &mut FrameworkInfo,
) -> Result<(), Wrong> {
    let (mut descriptions, mut former, mut running) = (job.clone(), None, BTreeSet::new());
    if let Some(before) = before {
        (former, running) = (Some(array::spread(&before.job)), before.running);
        if job.tasks.is_empty() {
            // Whoever starts tasks again changes neither their owner nor their role.
            (*info, framework, descriptions) = (before.info, before.framework, before.job);
        }
    }
    let mut all = renewal::renew(former, array::spread(job), &running)?;
    let mut stored = array::fold(&descriptions, &mut all);
    // A large job has no room for two descriptions, and no way back.
    if stored.encoded_len() + ROOM_TO_LEARN > MAX_FRAMEWORK_INFO_BYTES {
        stored.tasks.iter_mut().for_each(|one| one.former = None);
    }
    framework.job = Some(stored);
    info.job = description::encode(&framework);
    Ok(())
}

fn check(job: &v1::Job) -> Result<(), Wrong> {
    at_most("framework.job.tasks", job.tasks.len(), MAX_JOB_TASKS)?;
    at_most("framework.job.tasks", array::size(job), array::MAX_SPREAD_TASKS)?;
    if job.gang.is_some() && (job.tasks.len() != 1 || job.on_one_node) {
        return Err(wrong("framework.job.gang", "needs one description for all its tasks"));
    }
    let mut known = BTreeSet::new();
    for (at, one) in job.tasks.iter().enumerate() {
        let name = one.task.as_ref().map_or("", |task| &task.task_id);
        // Whoever waits for a later one might wait for itself.
        if let Some(after) = one.after.iter().find(|after| !known.contains(after.task_id.as_str()))
        {
            let problem = format_args!("{:?} is no earlier task of the job", after.task_id);
            return Err(wrong(format_args!("framework.job.tasks[{at}].after"), problem));
        }
        if !one.schedule.is_empty() {
            let field = format_args!("framework.job.tasks[{at}].schedule");
            times::of(one).map_err(|error| wrong(field, format_args!("is wrong: {error}")))?;
        }
        check_one(at, one)?;
        if !known.insert(name) {
            return Err(wrong("framework.job.tasks", format_args!("{name:?} is there twice")));
        }
    }
    Ok(())
}

fn check_one(at: usize, one: &v1::JobTask) -> Result<(), Wrong> {
    let field = |name: &str| format!("framework.job.tasks[{at}].{name}");
    let is_limited = one.task.as_ref().is_some_and(|task| task.limit_memory_mib.is_some());
    if one.memory_follows_use && !is_limited {
        return Err(wrong(field("memory_follows_use"), "needs `limit_memory_mib`, which stays"));
    }
    if one.first_index.is_some() && one.apart() != v1::Apart::Unspecified {
        return Err(wrong(field("apart"), "is not for arrays"));
    }
    Ok(())
}

/// `user`: that of the job's framework.
async fn confine_all(rights: &Rights, user: &str, job: &mut v1::Job) -> Result<(), Status> {
    let mut launches = Vec::new();
    for (at, one) in job.tasks.iter().enumerate() {
        let field = |name: &str| format!("framework.job.tasks[{at}].{name}");
        let task = one.task.as_ref().ok_or_else(|| wrong(field("task"), "is missing"))?;
        launches.push(first_launch(&field, one, task)?);
    }
    let actions = AcceptActions { launches, ..AcceptActions::default() };
    let checked = rights.restrict_launches(user, &[], actions).await?;
    let tasks = job.tasks.iter_mut().filter_map(|one| one.task.as_mut());
    for (task, (launch, _)) in tasks.zip(checked.launches) {
        if let Some(fault) = launch.fault {
            return Err(Status::permission_denied(fault));
        }
        task.confined |= v1::TaskInfo::decode(&*launch.payload).is_ok_and(|task| task.confined);
    }
    Ok(())
}

/// The task's first start. Any ports stand for those that it gets later.
fn first_launch(
    field: &dyn Fn(&str) -> String,
    one: &v1::JobTask,
    task: &v1::TaskInfo,
) -> Result<Placed, Wrong> {
    let wanted = one.wanted.clone().unwrap_or_default();
    let resources = wanted.resources.unwrap_or_default();
    if !resources.ports.is_empty() {
        return Err(wrong(field("wanted.resources.ports"), "can't be chosen: say `ports`"));
    }
    if wanted.name != task.task_id {
        return Err(wrong(field("wanted.name"), "is not the task's ID"));
    }
    let last = u16::try_from(wanted.ports)
        .map_err(|_| wrong(field("wanted.ports"), format_args!("{} are too many", wanted.ports)))?;
    let ports = (last > 0).then_some(v1::PortRange { first: 1, last: last.into() });
    let resources = v1::Resources { ports: ports.into_iter().collect(), ..resources };
    launch_in(0, with_resources(task.clone(), resources))
}
