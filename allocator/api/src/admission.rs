//! Whether a job may start its tasks: checked for the caller when it is submitted, and for its owner before starts.

use crate::agents::Directory;
use headroom_allocator_core::{
    accept::{AcceptActions, Placed},
    command::FrameworkInfo,
    machine::State,
};
use headroom_allocator_service::{
    access::rights::{
        Rights, Settings,
        owners::{self, Owned},
    },
    convert::{
        Wrong, at_most,
        scheduler::{framework_in, launch_in},
        wrong,
    },
    driver::Driver,
    jobs::{Jobs, Request, records, secrets, spec},
};
use headroom_authorization::{Denied, Lineage, Thing};
use headroom_client::with_resources;
use headroom_jobs::{
    engine::{Submission, Viewer},
    kinds::service::redeploy::{self, Comparison},
};
use headroom_proto::v1::{self, allocator_message::Message};
use headroom_types::ids::FrameworkId;
use prost::Message as _;
use std::sync::Arc;
use tokio::{sync::mpsc, task::JoinSet};
use tonic::Status;
use tracing::debug;

const MAX_OUTPUTS: usize = 64;
const MAX_OUTPUT_BYTES: usize = 512;
/// Maximum number of owners' rights that are checked at once.
const MAX_OPEN_CHECKS: usize = 64;

/// A framework that the caller may subscribe as.
pub(crate) struct Admitted {
    pub(crate) framework: Option<FrameworkId>,
    pub(crate) info: FrameworkInfo,
    pub(crate) session: u64,
    /// `None`: it is no job.
    pub(crate) submission: Option<Submission>,
}

/// Refuses a framework or job that the caller may not run, and confines the job's tasks if a launch would.
pub(crate) async fn admit(
    driver: &Driver,
    rights: &Rights,
    framework: Option<v1::FrameworkInfo>,
) -> Result<Admitted, Status> {
    let mut described = framework.ok_or_else(|| wrong("framework", "is missing"))?;
    let viewer =
        rights.viewer(if described.login.is_empty() { &described.user } else { &described.login });
    check_outputs(&described.outputs)?;
    at_most("framework.optional_outputs", described.optional_outputs.len(), MAX_OUTPUTS)?;
    // It names the queue, so callers must not choose it.
    described.login.clone_from(&viewer.name);
    let names_no_role = described.roles.is_empty() && ["", "*"].contains(&described.role.as_str());
    if names_no_role && let Some(role) = rights.only_role() {
        role.clone_into(&mut described.role);
    }
    let (framework, mut info) = framework_in(Some(described.clone()))?;
    let session = rights.subscribe(driver, framework, &mut info).await?;
    if let Some(job) = &mut described.job {
        spec::job_in(job)?;
        if let Some(at) = job.tasks.iter().position(|one| !one.batches.is_empty()) {
            return Err(wrong(
                format_args!("framework.job.tasks[{at}].batches"),
                "are made by the allocator",
            )
            .into());
        }
        job.inputs()
            .try_for_each(|uri| rights.check_file(uri))
            .map_err(|denied| Status::permission_denied(denied.to_string()))?;
        check_within_parent(driver, rights, job, described.only_revocable).await?;
        secrets::remove_plain_copies(job);
        check_sources(driver, (rights, &viewer), job).await?;
        resolve_dependencies(driver, (rights, &viewer), job).await?;
        confine_all(rights, &info.user, job).await?;
        job.submitter = rights.local_user.clone().unwrap_or_default();
    }
    let submission =
        info.is_job.then(|| spec::submission(viewer.name, described, &info)).transpose()?;
    Ok(Admitted { framework, info, session, submission })
}

/// A job cannot give its children more than it has.
async fn check_within_parent(
    driver: &Driver,
    rights: &Rights,
    job: &v1::Job,
    is_lent: bool,
) -> Result<(), Status> {
    let Some(scope) = rights.principal.scope() else { return Ok(()) };
    let refuse =
        |thing| Status::permission_denied(Denied::OutOfScope { job: scope.job, thing }.to_string());
    if scope.is_lent && !is_lent {
        let denied = Denied::GuaranteedChild { job: scope.job };
        return Err(Status::permission_denied(denied.to_string()));
    }
    if job.opens_all_jobs {
        return Err(refuse("all of them".to_owned()));
    }
    let own = driver.peek_jobs(move |_, jobs| {
        jobs.engine.job(scope.job).map(|parent| parent.summary().secrets.clone())
    });
    let own = own.await?.unwrap_or_default();
    match job.secrets.iter().find(|name| !own.contains(name)) {
        Some(name) => Err(Status::permission_denied(format!(
            "job {} can pass on only its own secrets; submit it with --secret {}",
            scope.job,
            name.escape_debug()
        ))),
        None => Ok(()),
    }
}

/// A retry keeps the job's owner. Without the owner's rights, its tasks would stop and not start again.
pub(super) async fn check_retry(
    driver: &Driver,
    rights: &Rights,
    number: u64,
) -> Result<(), Status> {
    let found = driver.peek_jobs(move |_, jobs| {
        let job = jobs.engine.restartable(number).ok()?;
        Some((Owned::of_job(job), spec::specification(job)))
    });
    // The retry itself says why there is none.
    let Some((owner, specification)) = found.await? else { return Ok(()) };
    rights.own(Thing::Framework(&format!("of job {number}")), &owner).await?;
    check_owner(&rights.settings, owner.principal, specification)
        .await
        .map(drop)
        .map_err(Status::permission_denied)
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

/// By the present rights of a job's owner: whether its tasks must be confined, or why none may start.
pub(crate) async fn check_owner(
    settings: &Arc<Settings>,
    principal: String,
    mut specification: v1::FrameworkInfo,
) -> Result<bool, String> {
    let mut job = specification.job.take().unwrap_or_default();
    let Some(owner) = settings.rights_of_owner(&principal, &job.submitter).await else {
        return Ok(false);
    };
    let checked = async {
        let (_, info) = framework_in(Some(specification))?;
        let info = FrameworkInfo { principal, ..info };
        owner.check_framework(&info).await?;
        confine_all(&owner, &info.user, &mut job).await
    };
    match checked.await {
        Ok(()) => Ok(owner.principal.named().is_some()),
        Err(denied) => {
            Err(format!("the job's owner has lost a right that it needs: {}", denied.message()))
        }
    }
}

/// Does what the engine asks for, until the allocator stops.
pub async fn serve(
    mut requests: mpsc::Receiver<Request>,
    driver: Driver,
    directory: Directory,
    rights: Arc<Settings>,
) {
    let mut checks = JoinSet::new();
    while let Some(request) = requests.recv().await {
        match request {
            Request::Peers(agents, peers) => {
                let peers = v1::Peers { epoch: driver.epoch().into(), ..peers };
                agents
                    .into_iter()
                    .for_each(|agent| _ = directory.tell(agent, Message::Peers(peers.clone())));
            }
            Request::Authorize { number, token, principal, specification } => {
                while checks.try_join_next().is_some()
                    || checks.len() >= MAX_OPEN_CHECKS && checks.join_next().await.is_some()
                {
                }
                let (driver, rights) = (driver.clone(), Arc::clone(&rights));
                checks.spawn(async move {
                    let verdict = check_owner(&rights, principal, *specification).await;
                    debug!(job = number, ?verdict, "checked the rights of a job's owner");
                    driver
                        .change_jobs(move |jobs, core| {
                            let secrets = jobs.engine.job(number).map_or(Ok(()), |job| {
                                jobs.check_secrets(job.summary(), core.machine.state())
                            });
                            let verdict = secrets.map_err(|error| error.to_string()).and(verdict);
                            jobs.authorized(core.now, number, token, verdict);
                            Ok(())
                        })
                        .await
                });
            }
        }
    }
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
    let owner = driver
        .peek(move |machine, _| owners::of_framework(machine.state(), id))
        .await?
        .ok_or_else(unknown)?;
    rights.own(Thing::Framework(&text), &owner).await?;
    spec::job_in(&job)?;
    confine_all(rights, &owner.user, &mut job).await?;
    let (new, options) = (spec::job_in(&job)?, spec::options(job));
    let compared = driver.query_jobs(move |_, jobs, _| {
        Some(redeploy::compare(
            jobs.engine.of_framework(id).filter(|job| job.has_spec())?,
            &new,
            &options,
        ))
    });
    let Comparison { starting, replaced, ending } = compared.await?.ok_or_else(unknown)?;
    Ok(v1::CompareJobResponse { starting, replaced, ending })
}

/// Refuses a job that takes the results of somebody else's. The engine checks the results themselves.
async fn check_sources(
    driver: &Driver,
    (rights, viewer): (&Rights, &Viewer),
    job: &v1::Job,
) -> Result<(), Status> {
    let advice =
        rights.principal.scope().map_or("", |_| " that this job may open without --manage-jobs");
    for &number in &job.inputs_from {
        let viewer = viewer.clone();
        let is_own = driver.peek_jobs(move |_, jobs| {
            jobs.engine.job(number).is_some_and(|source| viewer.sees_all_of(source))
        });
        if !is_own.await? {
            return Err(wrong(
                "framework.job.inputs_from",
                format_args!("you have no job {number}{advice}"),
            )
            .into());
        }
    }
    Ok(())
}

/// Gives each earlier job its number. Refuses a job that waits for others' jobs, or for none.
async fn resolve_dependencies(
    driver: &Driver,
    (rights, viewer): (&Rights, &Viewer),
    job: &mut v1::Job,
) -> Result<(), Status> {
    for one in &mut job.earlier {
        let (named, viewer) = (one.clone(), viewer.clone());
        let (owner, found) = driver
            .peek_jobs(move |state, jobs| find_earlier(state, jobs, &viewer, named))
            .await??;
        // A job sees the states of all its owner's jobs, so it may wait for any of them.
        let job = rights.principal.scope().map(|scope| scope.job);
        let owner = Owned { lineage: Lineage { job, ..owner.lineage }, ..owner };
        rights.own(Thing::Framework(&found.framework_id), &owner).await?;
        *one = found;
    }
    Ok(())
}

fn find_earlier(
    state: &State,
    jobs: &Jobs,
    viewer: &Viewer,
    named: v1::EarlierJob,
) -> Result<(Owned, v1::EarlierJob), Wrong> {
    const FIELD: &str = "framework.job.earlier";
    let v1::EarlierJob { number, framework_id, name, any_result, .. } = named.clone();
    let selector = v1::JobSelector { number, framework_id, name, ..v1::JobSelector::default() };
    let job = match records::resolve(&jobs.engine, viewer, &selector) {
        Ok(selected) => jobs.engine.job(selected.number).filter(|_| selected.task_id.is_none()),
        // A framework that is no job can be waited for too.
        Err(error) => {
            let owner =
                named.framework_id.parse().ok().and_then(|id| owners::known_framework(state, id));
            return Ok((
                owner.ok_or_else(|| wrong(FIELD, error))?,
                v1::EarlierJob { number: 0, ..named },
            ));
        }
    };
    let job =
        job.ok_or_else(|| wrong(FIELD, format_args!("{} is a task, not a job", named.name)))?;
    if let Some(index) = named.index.filter(|_| job.has_spec())
        && job.spec().position_of(index).is_none()
    {
        return Err(wrong(FIELD, format_args!("job {} has no task {index}", job.number())));
    }
    let restarts_for_ever = job.restarts_for_ever();
    let v1::JobRecord { number, framework_id, name, .. } = records::job_out(job, viewer);
    if restarts_for_ever && !any_result {
        return Err(wrong(
            FIELD,
            format_args!("{name} restarts indefinitely, so it never succeeds"),
        ));
    }
    Ok((Owned::of_job(job), v1::EarlierJob { framework_id, name, number, ..named }))
}

/// `user`: that of the job's framework.
async fn confine_all(rights: &Rights, user: &str, job: &mut v1::Job) -> Result<(), Status> {
    let launches = job.tasks.iter().map(first_launch).collect::<Result<_, _>>()?;
    let checked = rights
        .restrict_launches(user, &[], AcceptActions { launches, ..AcceptActions::default() })
        .await?;
    let tasks = job.tasks.iter_mut().filter_map(|one| one.task.as_mut());
    for (task, (launch, _)) in tasks.zip(checked.launches) {
        if let Some(fault) = launch.fault {
            return Err(Status::permission_denied(fault));
        }
        let checked = v1::TaskInfo::decode(&*launch.payload).unwrap_or_default();
        // The job would start its Docker container, not the image that was checked in its place.
        if checked.image() != task.image() {
            rights.check_docker().await?;
        }
        task.confined |= checked.confined;
    }
    Ok(())
}

/// The task's first start. Any ports stand for those that it gets later.
fn first_launch(one: &v1::JobTask) -> Result<Placed, Wrong> {
    let wanted = one.wanted.clone().unwrap_or_default();
    let ports = (wanted.ports > 0).then_some(v1::PortRange { first: 1, last: wanted.ports });
    let resources = v1::Resources {
        ports: ports.into_iter().collect(),
        ..wanted.resources.unwrap_or_default()
    };
    launch_in(0, with_resources(one.task.clone().unwrap_or_default(), resources))
}
