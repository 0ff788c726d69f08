//! Whether a job may start its tasks: checked for the caller when the framework subscribes, and for the job's
//! owner before each start.

use super::{array, cron, dependencies, description, redeploy};
use crate::{
    convert::{
        Wrong, at_most,
        scheduler::{framework_in, launch_in},
        wrong,
    },
    driver::Driver,
    job_table::Submission,
    rights::{Rights, Settings, owners::Owned},
};
use headroom_allocator_core::{
    accept::{AcceptActions, Placed},
    authorize::Thing,
    command::FrameworkInfo,
    ids::FrameworkId,
};
use headroom_client::with_resources;
use headroom_jobs::array::MAX_TASKS;
use headroom_proto::v1;
use headroom_server::inputs::InputId;
use prost::Message as _;
use std::{collections::BTreeSet, sync::Arc};
use tonic::Status;

/// Maximum number of tasks in a job.
pub(crate) const MAX_JOB_TASKS: usize = 100;
const MAX_INPUTS: usize = 128;
const MAX_OUTPUTS: usize = 64;
const MAX_OUTPUT_BYTES: usize = 512;

/// A framework that the caller may subscribe as.
pub(crate) struct Admitted {
    pub(crate) framework: (Option<FrameworkId>, FrameworkInfo),
    pub(crate) submission: Submission,
    pub(crate) session: u64,
}

/// Refuses a framework or job that the caller may not run, and confines the job's tasks if a launch would.
pub(crate) async fn admit(
    driver: &Driver,
    rights: &Rights,
    framework: Option<v1::FrameworkInfo>,
) -> Result<Admitted, Status> {
    let v1::FrameworkInfo { login, user, outputs, inputs, request_id, .. } =
        &framework.clone().unwrap_or_default();
    let viewer = rights.viewer(if login.is_empty() { user } else { login });
    check_outputs(outputs)?;
    check_inputs(inputs)?;
    // It names the queue, so callers must not choose it.
    let framework = framework.map(|info| v1::FrameworkInfo { login: viewer.name.clone(), ..info });
    let (id, mut info) = framework_in(framework)?;
    let session = rights.subscribe(driver, id, &mut info).await?;
    if !info.job.is_empty() {
        let (mut framework, mut job) = description::decode(&info.job)?;
        check(&job)?;
        if let Some(id) = id.filter(|_| job.tasks.is_empty()) {
            let number = driver.peek_jobs(move |_, jobs| jobs.of_framework(id)).await?;
            check_retry(driver, rights, number.unwrap_or_default()).await?;
        }
        dependencies::check(driver, (rights, &viewer), &mut job).await?;
        confine_all(rights, &info.user, &mut job).await?;
        job.submitter = rights.local_user.clone().unwrap_or_default();
        framework.job = Some(job);
        info.job = description::encode(&framework);
    }
    let (owner, outputs, request_id) = (viewer.name, outputs.clone(), *request_id);
    let submission =
        Submission { owner, outputs, request_id, inputs: inputs.clone(), ..Submission::default() };
    Ok(Admitted { framework: (id, info), submission, session })
}

/// A retry keeps the job's owner. Without the owner's rights, its tasks would stop and not start again.
pub(crate) async fn check_retry(
    driver: &Driver,
    rights: &Rights,
    number: u64,
) -> Result<(), Status> {
    let found = driver.peek_jobs(move |state, jobs| jobs.framework_for_retry(state, number));
    // The retry itself says why there is none.
    let Ok((_, info)) = found.await? else { return Ok(()) };
    rights.own(Thing::Framework(&format!("of job {number}")), &Owned::of(&info)).await?;
    let (framework, job) = description::decode(&info.job)?;
    let info = super::framework::for_core(framework, &job, &info)?;
    missing_right(&rights.settings, &info).await.map(Status::permission_denied).map_or(Ok(()), Err)
}

fn check_inputs(inputs: &[String]) -> Result<(), Wrong> {
    at_most("framework.inputs", inputs.len(), MAX_INPUTS)?;
    match inputs.iter().position(|uri| !matches!(InputId::of_uri(uri), Some(Ok(_)))) {
        Some(at) => Err(wrong(format_args!("framework.inputs[{at}]"), "is not from PutInput")),
        None => Ok(()),
    }
}

fn check_outputs(outputs: &[String]) -> Result<(), Wrong> {
    at_most("framework.outputs", outputs.len(), MAX_OUTPUTS)?;
    match outputs.iter().find(|path| path.len() > MAX_OUTPUT_BYTES) {
        Some(_) => Err(wrong(
            "framework.outputs",
            format_args!("a path has more than {MAX_OUTPUT_BYTES} bytes"),
        )),
        None => Ok(()),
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

/// A framework with a job, as the core gets it from an operator.
///
/// # Errors
/// The description is wrong.
pub fn describe(
    framework: v1::FrameworkInfo,
) -> Result<(Option<FrameworkId>, FrameworkInfo), Wrong> {
    check(framework.job.as_ref().unwrap_or(&v1::Job::default()))?;
    framework_in(Some(framework))
}

/// What `CompareJob` answers.
pub(crate) async fn compare(
    driver: &Driver,
    rights: &Rights,
    request: v1::CompareJobRequest,
) -> Result<v1::CompareJobResponse, Status> {
    let (text, mut job) = (request.framework_id, request.job.unwrap_or_default());
    let id = text.parse().map_err(|problem| wrong("framework_id", problem))?;
    let unknown = || Status::not_found(format!("there is no job {id}"));
    let known =
        driver.query(move |machine, _| Some(machine.state().frameworks.get(&id)?.info.clone()));
    let info = known.await?.ok_or_else(unknown)?;
    rights.own(Thing::Framework(&text), &Owned::of(&info)).await?;
    let (_, before) = description::decode(&info.job).map_err(|_| unknown())?;
    check(&job)?;
    at_most("job.tasks", array::size(&before).max(array::size(&job)), array::MAX_SPREAD_TASKS)?;
    confine_all(rights, &info.user, &mut job).await?;
    Ok(redeploy::compare(&array::spread(&before), &array::spread(&job)))
}

fn check(job: &v1::Job) -> Result<(), Wrong> {
    at_most("framework.job.tasks", job.tasks.len(), MAX_JOB_TASKS)?;
    at_most("framework.job.reserved_numbers", job.reserved_numbers as usize, MAX_TASKS)?;
    if array::sole(job).is_none() {
        at_most("framework.job.tasks", array::size(job), array::MAX_SPREAD_TASKS)?;
    }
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
            cron::of(one).map_err(|error| wrong(field, format_args!("is wrong: {error}")))?;
        }
        check_one(at, one)?;
        if !known.insert(name) {
            return Err(wrong("framework.job.tasks", format_args!("{name:?} appears twice")));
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
    if !one.batches.is_empty() || one.task.as_ref().is_some_and(|task| !task.batch.is_empty()) {
        return Err(wrong(field("batches"), "are made by the allocator"));
    }
    if let Some(Err(error)) = array::indices(one) {
        return Err(wrong(field("index_ranges"), error));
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
