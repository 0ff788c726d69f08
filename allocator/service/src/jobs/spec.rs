//! Checks the wire's description of a job and converts it to a [`JobSpec`], and back.

use crate::convert::{
    Wrong,
    amounts::{amounts_out, resources_in},
    at_most,
    scheduler::framework_in,
    wrong,
};
use headroom_allocator_core::command::{FrameworkInfo, TaskTerms};
use headroom_jobs::{
    engine::Submission,
    job::{Dependency, Job, Summary},
    kinds::service::redeploy::{MAX_TASK_SPECS, Options},
    schedule::Schedule,
    spec::{
        After, Apart, CheckpointSpec, DeployPolicy, GangSpec, JobSpec, Kind, Milestone, Payload,
        ServiceSpec, TaskSpec,
    },
};
use headroom_proto::{
    jobs::{
        COMPOSE_PREFIX, GRANTS_VARIABLE, HOME_GRANTS_VARIABLE, MAX_OTHER_DIRECTORIES, add_grant,
        job_name,
    },
    v1,
};
use headroom_tls::Fingerprint;
use headroom_types::{
    indices::{Indices, MAX_TASKS, Range},
    names::shell_word,
    time::millis,
};
use prost::Message as _;
use std::{collections::BTreeSet, time::Duration};

/// Maximum size of a job's description.
const MAX_JOB_BYTES: usize = 1 << 20;
/// Maximum number of tasks of a job that is not one array.
pub(super) const MAX_SINGLE_TASKS: usize = 10_000;
/// Maximum number of jobs that one waits for.
const MAX_EARLIER: usize = 1_000;
const MAX_POOL_WORKERS: usize = 10_000;
const MAX_INPUTS_FROM: usize = 16;
const CHECKPOINT_INTERVAL_MS: u64 = 600_000;
const MAX_COMMAND_CHARS: usize = 200;
const MAX_LABELS_BYTES: usize = 4 << 10;
/// No client comes back for a job's framework: 100 years.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// What `owner` submits with a framework, which `info` is the core's form of.
///
/// # Errors
/// The description is wrong.
pub fn submission(
    owner: String,
    mut framework: v1::FrameworkInfo,
    info: &FrameworkInfo,
) -> Result<Submission, Wrong> {
    let id = Some(&framework.framework_id).filter(|id| !id.is_empty()).map(|id| id.parse());
    let id = id.transpose().map_err(|problem| wrong("framework.framework_id", problem))?;
    at_most(
        "the bytes of framework.job",
        framework.job.as_ref().map_or(0, |job| job.encoded_len()),
        MAX_JOB_BYTES,
    )?;
    let job = framework.job.take().unwrap_or_default();
    at_most("framework.job.reserved_numbers", job.reserved_numbers as usize, MAX_TASKS)?;
    at_most("framework.job.earlier", job.earlier.len(), MAX_EARLIER)?;
    let directories = job.later_nodes.as_ref().map_or(0, |nodes| nodes.directories.len());
    at_most("framework.job.later_nodes.directories", directories, MAX_OTHER_DIRECTORIES + 1)?;
    let only = job.tasks.first().filter(|_| job.tasks.len() == 1).and_then(|one| one.task.as_ref());
    let summary = Summary {
        name: job_name(&info.name).unwrap_or(&info.name).to_owned(),
        kind: kind(&info.name, &job),
        owner,
        framework_name: info.name.clone(),
        user: info.user.clone(),
        principal: info.principal.clone(),
        role: info.roles.join(", "),
        priority: framework.priority,
        command: only.and_then(|task| task.command.as_ref()).map(command_line).unwrap_or_default(),
        labels: only
            .map(|task| task.labels.clone())
            .filter(|labels| {
                labels.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>()
                    <= MAX_LABELS_BYTES
            })
            .unwrap_or_default(),
        outputs: framework.outputs.clone(),
        optional_outputs: framework.optional_outputs.clone(),
        request_id: framework.request_id,
        parent_job: info.parent_job,
        opens_all_jobs: job.opens_all_jobs,
        secrets: super::secrets::names_in(&job)?,
    };
    if let Some(path) = summary.optional_outputs.iter().find(|it| !summary.outputs.contains(it)) {
        return Err(wrong(
            "framework.optional_outputs",
            format_args!("{path:?} is not among framework.outputs"),
        ));
    }
    let mut spec = job_in(&job)?;
    if spec.is_gang_array() && !framework.outputs.is_empty() {
        return Err(wrong("framework.outputs", "are not for an array of gangs"));
    }
    if !spec.tasks.is_empty() {
        let job = Some(v1::Job {
            reserved_numbers: job.reserved_numbers,
            later_nodes: job.later_nodes.clone(),
            ..v1::Job::default()
        });
        spec.framework = Payload(
            v1::FrameworkInfo { framework_id: String::new(), job, ..framework }
                .encode_to_vec()
                .into(),
        );
    }
    Ok(Submission {
        framework: id,
        summary,
        spec,
        rows: Default::default(),
        waits_for: job.earlier.iter().cloned().map(dependency_in).collect(),
        inputs_from: job.inputs_from.clone(),
        is_paused: job.is_paused,
        reserved_numbers: job.reserved_numbers,
        options: options(job),
    })
}

pub fn options(job: v1::Job) -> Options {
    let v1::Job { again, keeps_other_services, hostname, homes, .. } = job;
    Options { again, keeps_other_services, hostname, homes }
}

/// The wire has no field for it, so this is the one place that infers it.
fn kind(framework: &str, job: &v1::Job) -> Kind {
    let has = |is_so: fn(&v1::JobTask) -> bool| job.tasks.iter().any(is_so);
    match () {
        () if framework.starts_with(COMPOSE_PREFIX) => Kind::Compose,
        () if job.gang.as_ref().is_some_and(|gang| gang.ranks_per_index > 0) => Kind::Array,
        () if job.gang.is_some() => Kind::Gang,
        () if has(|one| !one.schedule.is_empty()) => Kind::Cron,
        () if has(|one| one.first_index.is_some()) => Kind::Array,
        () if has(|one| one.always) => Kind::Service,
        () => Kind::Task,
    }
}

/// As it would be typed into a shell.
fn command_line(command: &v1::Command) -> String {
    let words = || {
        let words = command.argv.iter().take(MAX_COMMAND_CHARS);
        words.map(|word| shell_word(word)).collect::<Vec<_>>().join(" ")
    };
    if command.shell.is_empty() { words() } else { command.shell.clone() }
        .chars()
        .take(MAX_COMMAND_CHARS)
        .collect()
}

pub(crate) fn dependency_in(earlier: v1::EarlierJob) -> Dependency {
    Dependency {
        number: earlier.number,
        framework: earlier.framework_id.parse().ok(),
        name: earlier.name,
        any_result: earlier.any_result,
        except_success: earlier.except_success,
        or_started: earlier.or_started,
        index: earlier.index,
        same_index: earlier.same_index,
        or_cancel: earlier.or_cancel,
        ..Dependency::default()
    }
}

pub(super) fn dependency_out(dependency: &Dependency) -> v1::EarlierJob {
    v1::EarlierJob {
        number: dependency.number,
        framework_id: dependency.framework.map(|id| id.to_string()).unwrap_or_default(),
        name: dependency.name.clone(),
        any_result: dependency.any_result,
        except_success: dependency.except_success,
        or_started: dependency.or_started,
        index: dependency.index,
        same_index: dependency.same_index,
        or_cancel: dependency.or_cancel,
        is_unsatisfiable: dependency.is_unsatisfiable,
    }
}

/// With whether the job runs on lent resources.
pub fn later_nodes(spec: &JobSpec) -> Option<(v1::LaterNodes, bool)> {
    let framework = v1::FrameworkInfo::decode(&*spec.framework.0).ok()?;
    Some((framework.job?.later_nodes?, framework.accepts_revocable))
}

/// `answers`: the node's, for each of `directories`.
pub(super) fn with_node(
    spec: &TaskSpec,
    hostname: String,
    (directories, answers): (&[v1::ClientDirectory], &[v1::DirectoryAccess]),
) -> Result<TaskSpec, Wrong> {
    let mut one = task_out(spec);
    one.hostnames.push(hostname);
    let command = one.task.get_or_insert_default().command.get_or_insert_default();
    for (directory, answer) in directories.iter().zip(answers).filter(|it| !it.1.grant.is_empty()) {
        let variable = if directory.is_home { HOME_GRANTS_VARIABLE } else { GRANTS_VARIABLE };
        add_grant(command.environment.entry(variable.to_owned()).or_default(), answer);
    }
    Ok(TaskSpec { former: spec.former.clone(), ..task_in(&str::to_owned, &one)? })
}

/// Without its framework.
pub fn job_in(job: &v1::Job) -> Result<JobSpec, Wrong> {
    at_most("framework.job.tasks", job.tasks.len(), MAX_TASK_SPECS)?;
    if job.gang.is_some() && (job.tasks.len() != 1 || job.on_one_node) {
        return Err(wrong("framework.job.gang", "needs one description for all its tasks"));
    }
    at_most("framework.job.inputs_from", job.inputs_from.len(), MAX_INPUTS_FROM)?;
    if job.gang.is_some() && job.tasks.iter().any(|one| one.checkpoint.is_some()) {
        return Err(wrong(
            "framework.job.gang",
            "cannot have checkpoints: those of its ranks would not match",
        ));
    }
    let (mut tasks, mut known) = (Vec::new(), BTreeSet::new());
    for (at, one) in job.tasks.iter().enumerate() {
        let field = |name: &str| format!("framework.job.tasks[{at}].{name}");
        let task = task_in(&field, one)?;
        // Whoever waits for a later one might wait for itself.
        if let Some(after) = task.after.iter().find(|after| !known.contains(&after.task_id)) {
            return Err(wrong(
                field("after"),
                format_args!("{:?} is no earlier task of the job", after.task_id),
            ));
        }
        if !known.insert(task.name.clone()) {
            return Err(wrong(
                "framework.job.tasks",
                format_args!("{:?} appears twice", task.name),
            ));
        }
        tasks.push(task);
    }
    let gang = job.gang.as_ref().map(gang_in).transpose()?;
    let v1::Job { on_one_node, stays, lease_ms, .. } = *job;
    let spec = JobSpec {
        tasks,
        gang,
        on_one_node,
        stays,
        lease_ms,
        submitter: job.submitter.clone(),
        ..JobSpec::default()
    };
    if spec.array().is_none() {
        at_most("framework.job.tasks", spec.count(), MAX_SINGLE_TASKS)?;
    }
    check_gang(&spec)?;
    check_pool(&spec)?;
    at_most(
        "framework.job.gang.terms.at_least",
        spec.gang.as_ref().and_then(|gang| gang.min_size).unwrap_or(0),
        spec.count(),
    )?;
    match spec.tasks.iter().find(|one| {
        one.indices.is_none() && spec.position(&one.name).is_some_and(|at| spec.task(at) != *one)
    }) {
        Some(one) => {
            Err(wrong("framework.job.tasks", format_args!("{:?} appears twice", one.name)))
        }
        None => Ok(spec),
    }
}

fn gang_in(gang: &v1::JobGang) -> Result<GangSpec, Wrong> {
    let terms = gang.terms.clone().unwrap_or_default();
    let request = |one| Ok(resources_in("framework.job.gang.rank_resources", Some(one))?.amounts);
    Ok(GangSpec {
        min_size: positive(terms.at_least),
        per_node: positive(terms.per_agent),
        within: Some(terms.within).filter(|name| !name.is_empty()),
        ports: terms.ports,
        max_restarts: gang.max_restarts,
        with_hostfile: gang.with_hostfile,
        with_pmi: gang.with_pmi,
        ranks_per_index: positive(gang.ranks_per_index),
        rank_requests: gang.rank_resources.iter().map(request).collect::<Result<_, Wrong>>()?,
    })
}

fn check_gang(spec: &JobSpec) -> Result<(), Wrong> {
    let (Some(gang), [task]) = (&spec.gang, &spec.tasks[..]) else { return Ok(()) };
    let has_sizes = !gang.rank_requests.is_empty();
    let is_plain = gang.min_size.is_none() && gang.max_restarts == 0 && task.max_failures.is_none();
    let (name, problem) = match () {
        () if spec.is_gang_array() && task.indices.is_none() => {
            ("ranks_per_index", "needs indices")
        }
        () if spec.is_gang_array() && !is_plain => {
            ("ranks_per_index", "goes with none of `at_least`, `max_restarts` and `max_failures`")
        }
        () if has_sizes && gang.per_node != Some(1) => ("rank_resources", "need `per_agent` 1"),
        () if has_sizes && gang.rank_requests.len() != spec.gang_of(0).len() => {
            ("rank_resources", "must have one entry for each rank")
        }
        // Only that request is checked against the caller's rights and limits.
        () if gang.rank_requests.iter().any(|it| !it.fits_in(task.request)) => {
            ("rank_resources", "must not exceed `wanted.resources`")
        }
        () => return Ok(()),
    };
    Err(wrong(format_args!("framework.job.gang.{name}"), problem))
}

fn check_pool(spec: &JobSpec) -> Result<(), Wrong> {
    if spec.tasks.iter().all(|one| !one.is_pool) {
        return Ok(());
    }
    let count = spec.count();
    let is_plain = |one: &TaskSpec| !one.always && !one.is_scheduled() && one.checkpoint.is_none();
    if !spec.array().is_some_and(is_plain) || spec.index(count - 1) != Some(count as u32 - 1) {
        let problem = "is for a job that is one plain array with the indices 0, 1, 2 and so on";
        return Err(wrong("framework.job.tasks[0].is_pool", problem));
    }
    at_most("the workers of a pool", count, MAX_POOL_WORKERS)
}

fn positive(number: u32) -> Option<usize> {
    (number > 0).then_some(number as usize)
}

pub(crate) fn task_in(
    field: &dyn Fn(&str) -> String,
    one: &v1::JobTask,
) -> Result<TaskSpec, Wrong> {
    let mut task = one.task.clone().ok_or_else(|| wrong(field("task"), "is missing"))?;
    let wanted = one.wanted.clone().unwrap_or_default();
    check(field, one, &task, &wanted)?;
    let range =
        |it: &v1::IndexRange| Range { first: it.first, last: it.last, step: it.step.max(1) };
    let indices = one.first_index.map(|first| {
        Indices::new(match &one.index_ranges[..] {
            [] => vec![Range { first, last: one.last_index.unwrap_or(first), step: 1 }],
            ranges => ranges.iter().map(range).collect(),
        })
    });
    let after = |after: &v1::After| {
        let milestone = match after.milestone() {
            v1::Milestone::Unspecified | v1::Milestone::Started => Milestone::Started,
            v1::Milestone::Healthy => Milestone::Healthy,
            v1::Milestone::Succeeded => Milestone::Succeeded,
        };
        After { task_id: after.task_id.clone(), milestone, is_optional: after.is_optional }
    };
    // Only the allocator says which job a launch belongs to.
    task.job = None;
    let template = Payload(task.encode_to_vec().into());
    let service = service_in(one, &mut task);
    Ok(TaskSpec {
        name: task.task_id.clone(),
        template,
        fingerprint: Fingerprint::of(&task.encode_to_vec()).to_string(),
        inputs: task.inputs().map(str::to_owned).collect(),
        image_hash: task.image().and_then(|image| headroom_proto::images::key_of(&image.reference)),
        indices: indices.transpose().map_err(|error| wrong(field("index_ranges"), error))?,
        request: resources_in(field("wanted.resources"), wanted.resources.as_ref())?.amounts,
        ports: wanted.ports,
        role: wanted.role,
        limit_cpus: task.limit_cpus,
        limit_memory_mib: task.limit_memory_mib,
        cpus_follow_use: one.cpus_follow_use,
        memory_follows_use: one.memory_follows_use,
        has_default_memory: one.has_default_memory,
        holds_request: one.holds_request,
        is_pool: one.is_pool,
        always: one.always,
        retries: one.retries,
        no_requeue: one.no_requeue,
        requeue_signal: Some(one.requeue_signal).filter(|signal| *signal > 0),
        time_limit_signal: Some(one.time_limit_signal).filter(|signal| *signal > 0),
        start_failure_signal: Some(one.start_failure_signal).filter(|signal| *signal > 0),
        checkpoint: one.checkpoint.clone().map(|v1::Checkpointing { directory, interval_ms }| {
            CheckpointSpec {
                directory,
                interval_ms: if interval_ms == 0 {
                    CHECKPOINT_INTERVAL_MS
                } else {
                    interval_ms.min(millis(FAILOVER_TIMEOUT))
                },
            }
        }),
        max_running: positive(one.max_running),
        max_failures: one.max_failures.map(|most| most as usize),
        with_job_variables: one.with_job_variables,
        schedule: one.schedule.clone(),
        time_zone: one.time_zone.clone(),
        hostnames: one.hostnames.clone(),
        data: one.data.clone(),
        after: one.after.iter().map(after).collect(),
        service,
        former: None,
    })
}

fn check(
    field: &dyn Fn(&str) -> String,
    one: &v1::JobTask,
    task: &v1::TaskInfo,
    wanted: &v1::Wanted,
) -> Result<(), Wrong> {
    if !one.schedule.is_empty() {
        Schedule::new(&one.schedule, &one.time_zone)
            .map_err(|error| wrong(field("schedule"), format_args!("is wrong: {error}")))?;
    }
    let (name, problem) = match () {
        () if one.memory_follows_use && task.limit_memory_mib.is_none() => {
            ("memory_follows_use", "needs `limit_memory_mib`, which stays")
        }
        () if one.checkpoint.as_ref().is_some_and(|it| !is_in_sandbox(&it.directory)) => {
            ("checkpoint.directory", "must be relative to the sandbox, without `.` and `..`")
        }
        () if task.warning.is_some_and(|it| !(1..=64).contains(&it.signal)) => {
            ("task.warning.signal", "is no signal")
        }
        () if one.first_index.is_some() && one.deploy.is_some() => ("deploy", "is not for arrays"),
        () if !task.batch.is_empty() => ("batches", "are made by the allocator"),
        () if one.first_index.is_some() && one.apart() != v1::Apart::Unspecified => {
            ("apart", "is not for arrays")
        }
        () if wanted.resources.as_ref().is_some_and(|it| !it.ports.is_empty()) => {
            ("wanted.resources.ports", "can't be chosen: say `ports`")
        }
        () if wanted.name != task.task_id => ("wanted.name", "is not the task's ID"),
        () if wanted.ports > u16::MAX.into() => ("wanted.ports", "are too many"),
        () => return Ok(()),
    };
    Err(wrong(field(name), problem))
}

fn is_in_sandbox(path: &str) -> bool {
    path.len() < 4_096
        && !path.contains('\0')
        && path.split('/').all(|step| !["", ".", ".."].contains(&step))
}

/// Takes what does not count for the fingerprint out of `task`.
fn service_in(one: &v1::JobTask, task: &mut v1::TaskInfo) -> ServiceSpec {
    let deploy = deploy_in(one.deploy.unwrap_or_default());
    let mut service = ServiceSpec {
        deploy,
        name: one.service.clone(),
        apart: match one.apart() {
            // Only then are its instances placed one after the other.
            v1::Apart::Unspecified if deploy.max_per_node.is_some() => Apart::Preferred,
            v1::Apart::Unspecified => Apart::No,
            v1::Apart::Preferred => Apart::Preferred,
            v1::Apart::Required => Apart::Required,
        },
        has_check: task.check.is_some(),
        healthy_within_ms: one.well_within_ms,
        has_anonymous_volumes: one.has_own_volumes,
        ..ServiceSpec::default()
    };
    if let Some(docker) = task.docker_mut() {
        docker.force_pull = false;
        docker.never_pull = false;
        service.image_id = std::mem::take(&mut docker.image_id);
        service.keeps_volumes = docker.instance.is_some();
        service.may_overlap =
            docker.instance.as_ref().is_some_and(|it| it.overlap() != v1::Overlap::Unspecified);
        // With a driver or options, a volume's data is not in Docker's directory.
        let local = docker
            .volumes
            .iter()
            .filter(|it| ["", "local"].contains(&&*it.driver) && it.driver_options.is_empty());
        service.volumes =
            local.map(|it| it.volume_name.clone()).filter(|name| !name.is_empty()).collect();
    }
    service
}

fn deploy_in(policy: v1::DeployPolicy) -> DeployPolicy {
    let bounded = |ms: u64| ms.min(millis(FAILOVER_TIMEOUT));
    DeployPolicy {
        restart_delay_ms: policy.restart_delay_ms.map(bounded),
        restart_window_ms: policy.restart_window_ms.filter(|ms| *ms > 0),
        update_parallelism: policy.update_parallelism,
        update_delay_ms: policy.update_delay_ms.map(bounded),
        max_per_node: policy.max_per_node.filter(|count| *count > 0),
    }
}

fn deploy_out(policy: DeployPolicy) -> Option<v1::DeployPolicy> {
    (policy != DeployPolicy::default()).then_some(v1::DeployPolicy {
        restart_delay_ms: policy.restart_delay_ms,
        restart_window_ms: policy.restart_window_ms,
        update_parallelism: policy.update_parallelism,
        update_delay_ms: policy.update_delay_ms,
        max_per_node: policy.max_per_node,
    })
}

pub fn template(spec: &TaskSpec) -> v1::TaskInfo {
    v1::TaskInfo::decode(&*spec.template.0).unwrap_or_default()
}

/// The longest that a task runs by its own description. The runner of a Slurm job enforces `--time` itself, because time
/// for which the job is frozen does not count.
pub(super) fn time_limit(template: &v1::TaskInfo) -> Option<Duration> {
    let slurm_limit = template.labels.get("slurm").and_then(|label| {
        let summary: serde_json::Value = serde_json::from_str(label).ok()?;
        let minutes = summary["time_limit_min"].as_u64().filter(|minutes| *minutes > 0)?;
        Some(Duration::from_secs(minutes.saturating_mul(60)))
    });
    template.max_completion_ms.map(Duration::from_millis).into_iter().chain(slurm_limit).min()
}

/// A job's framework, as the core gets it.
pub(super) fn framework(summary: &Summary, spec: &JobSpec) -> Result<FrameworkInfo, Wrong> {
    let described =
        v1::FrameworkInfo::decode(&*spec.framework.0).map_err(|error| wrong("framework", error))?;
    let (_, info) = framework_in(Some(described))?;
    // A service that has crashed must not wait for its owner's batch work. At equal priority, a job that somebody waits
    // for comes before queued ones.
    let is_attended = spec.lease_ms.is_some();
    let is_batch = summary.kind != Kind::Compose && spec.tasks.iter().all(|one| !one.always);
    let priority = summary.priority.saturating_mul(2).saturating_add(is_attended.into());
    let templates = spec.tasks.iter().map(template);
    let (time_limits, leads_ms): (Vec<_>, Vec<_>) =
        templates.map(|it| (time_limit(&it), it.warning.map_or(0, |it| it.lead_ms))).unzip();
    let time_limits: Option<Vec<_>> = time_limits.into_iter().collect();
    let terms = TaskTerms {
        time_limit: time_limits.and_then(|all| all.into_iter().max()),
        signal_lead: Duration::from_millis(leads_ms.into_iter().max().unwrap_or(0)),
        runs_once: spec.tasks.iter().any(|one| one.no_requeue),
        // The core would preempt all gangs of an array at once. The engine kills the other ranks of the one that it hits.
        is_gang: spec.gang.is_some() && !spec.is_gang_array(),
    };
    let (user, principal) = (summary.user.clone(), summary.principal.clone());
    Ok(FrameworkInfo {
        user,
        principal,
        parent_job: summary.parent_job,
        person: summary.owner.clone(),
        queue_priority: is_batch.then_some(priority),
        terms,
        hands_over: spec.hands_over(),
        failover_timeout: FAILOVER_TIMEOUT,
        ..info
    })
}

/// The description that a job's tasks start by, without their progress.
pub fn specification(job: &Job) -> v1::FrameworkInfo {
    let (spec, header) = (job.spec(), job.header());
    let framework = v1::FrameworkInfo::decode(&*spec.framework.0).unwrap_or_default();
    let gang = spec.gang.clone().map(|gang| v1::JobGang {
        terms: Some(v1::Gang {
            at_least: gang.min_size.unwrap_or(0) as u32,
            per_agent: gang.per_node.unwrap_or(0) as u32,
            within: gang.within.unwrap_or_default(),
            ports: gang.ports,
        }),
        max_restarts: gang.max_restarts,
        restarts: header.gang_restarts,
        is_launched: header.is_gang_launched,
        with_hostfile: gang.with_hostfile,
        with_pmi: gang.with_pmi,
        ranks_per_index: gang.ranks_per_index.unwrap_or(0) as u32,
        rank_resources: gang.rank_requests.into_iter().map(amounts_out).collect(),
    });
    let described = v1::Job {
        tasks: spec.tasks.iter().map(task_out).collect(),
        on_one_node: spec.on_one_node,
        stays: job.stays(),
        hostname: header.hostname.clone(),
        earlier: job.waits_for().map(dependency_out).collect(),
        homes: header.homes.clone(),
        gang,
        undone: header.rolled_back.clone(),
        submitter: spec.submitter.clone(),
        inputs_from: job.sources().map(|source| source.number).collect(),
        is_paused: header.is_paused,
        lease_ms: spec.lease_ms,
        secrets: job.summary().secrets.clone(),
        opens_all_jobs: job.summary().opens_all_jobs,
        ..framework.job.clone().unwrap_or_default()
    };
    v1::FrameworkInfo {
        job: Some(described),
        user: job.summary().user.clone(),
        priority: job.summary().priority,
        failover_timeout_ms: millis(FAILOVER_TIMEOUT),
        ..framework
    }
}

pub(super) fn after_out(after: &After) -> v1::After {
    let milestone = match after.milestone {
        Milestone::Started => v1::Milestone::Started,
        Milestone::Healthy => v1::Milestone::Healthy,
        Milestone::Succeeded => v1::Milestone::Succeeded,
    };
    v1::After {
        task_id: after.task_id.clone(),
        milestone: milestone.into(),
        is_optional: after.is_optional,
    }
}

pub(super) fn task_out(spec: &TaskSpec) -> v1::JobTask {
    let ranges = spec.indices.as_ref().map_or(&[][..], Indices::ranges);
    let (name, role, resources) =
        (spec.name.clone(), spec.role.clone(), Some(amounts_out(spec.request)));
    v1::JobTask {
        task: Some(template(spec)),
        wanted: Some(v1::Wanted { name, resources, role, ports: spec.ports }),
        always: spec.always,
        retries: spec.retries,
        after: spec.after.iter().map(after_out).collect(),
        service: spec.service.name.clone(),
        schedule: spec.schedule.clone(),
        time_zone: spec.time_zone.clone(),
        first_index: ranges.first().map(|range| range.first),
        last_index: ranges.last().map(|range| range.last),
        index_ranges: ranges
            .iter()
            .map(|&Range { first, last, step }| v1::IndexRange { first, last, step })
            .collect(),
        hostnames: spec.hostnames.clone(),
        data: spec.data.clone(),
        apart: match spec.service.apart {
            Apart::No => v1::Apart::Unspecified,
            Apart::Preferred => v1::Apart::Preferred,
            Apart::Required => v1::Apart::Required,
        }
        .into(),
        cpus_follow_use: spec.cpus_follow_use,
        memory_follows_use: spec.memory_follows_use,
        has_default_memory: spec.has_default_memory,
        holds_request: spec.holds_request,
        is_pool: spec.is_pool,
        deploy: deploy_out(spec.service.deploy),
        well_within_ms: spec.service.healthy_within_ms,
        former: spec.former.as_ref().map(|former| {
            Box::new(v1::JobTask { outdated: former.is_replaced, ..task_out(&former.spec) })
        }),
        has_own_volumes: spec.service.has_anonymous_volumes,
        max_running: spec.max_running.unwrap_or(0) as u32,
        max_failures: spec.max_failures.map(|most| most as u32),
        no_requeue: spec.no_requeue,
        requeue_signal: spec.requeue_signal.unwrap_or(0),
        time_limit_signal: spec.time_limit_signal.unwrap_or(0),
        start_failure_signal: spec.start_failure_signal.unwrap_or(0),
        with_job_variables: spec.with_job_variables,
        checkpoint: spec.checkpoint.clone().map(|CheckpointSpec { directory, interval_ms }| {
            v1::Checkpointing { directory, interval_ms }
        }),
        ..v1::JobTask::default()
    }
}
