//! Turns a request into a job of the job API, and submits it.

use crate::spec::KILL_WAIT_S;
use crate::{
    cluster::{Cluster, login},
    directories::Needs,
    environment,
    error::{Error, invalid},
    image,
    job::Job,
    layout::{
        distribution::Distribution,
        job::{self, JobLayout},
        shape::{DEFAULT_MIB_PER_CPU, Memory, Shape, Size},
    },
    limits::Limits,
    node,
    placement::{self, Placement},
    request::{CLUSTER_NAME, Request, refused},
    spec::{self, Bytes, JobSpec, Summary},
    syntax::{
        hostlist,
        job_id::{JobId, TaskNumbers},
        options::Options,
    },
};
use headroom_client::Client;
use headroom_proto::{
    jobs::{GRANTS_VARIABLE, HOME_GRANTS_VARIABLE, NO_LIMIT_MIB},
    v1::{
        self, Command, EarlierJob, FrameworkInfo, GetJobRequest, IndexRange, JobRecord,
        JobSelector, JobTask, ListJobNodesRequest, ListJobNodesResponse, ListJobsRequest,
        Resources, SubmitJobRequest, TaskInfo, Wanted,
    },
};
use headroom_server::private_variables::SIGN_IN_DIR_VARIABLE;
use nix::sys::stat::{Mode, umask};
use std::{env, time::Instant};
use uuid::Uuid;

/// A drain waits at most so long for a job that has got the signal of its `--signal`.
const MAX_LEAD_S: u64 = 300;

const MAX_NAME_CHARS: usize = 40;
/// Older jobs of a name have finished before these start.
const MAX_SINGLETON_JOBS: usize = 50;

/// The one that a job or step gets from this process.
pub(crate) fn own_umask() -> u32 {
    // It can only be read by setting it.
    let own = umask(Mode::all());
    umask(own);
    let named = env::var("SLURM_UMASK").ok().and_then(|text| u32::from_str_radix(&text, 8).ok());
    named.unwrap_or(own.bits())
}

/// Completes `spec`, which has the program and its files. The job's name is `name` unless the request has one.
pub(crate) fn describe(
    options: &Options,
    request: &Request,
    name: &str,
    spec: JobSpec,
) -> Result<JobSpec, Error> {
    let here = env::current_dir().map_err(Error::io("cannot find this directory"))?;
    let named = here.join(options.get("chdir").unwrap_or("."));
    let directory =
        named.canonicalize().map_err(Error::io(format!("cannot work in {}", named.display())))?;
    let not_text =
        |path: std::ffi::OsString| Error::Failed(format!("{} is not valid UTF-8", path.display()));
    let export = options.get("export").unwrap_or_default();
    let mut environment = environment::export_own(export);
    environment.insert("SLURM_SUBMIT_DIR".into(), here.into());
    environment
        .extend(nix::unistd::gethostname().ok().map(|host| ("SLURM_SUBMIT_HOST".into(), host)));
    environment.extend(variables(request).map(|(name, value)| (name.into(), value.into())));
    let summary = Summary {
        name: request.name.clone().unwrap_or_else(|| name.to_owned()),
        login: login(),
        comment: request.comment.clone(),
        partition_alias: request
            .partitions
            .first()
            .filter(|name| {
                ![spec::partition(false), spec::partition(true)].contains(&name.as_str())
            })
            .cloned(),
        time_limit_min: request.time_limit_min,
        max_running: request.array.as_ref().and_then(|(_, limit)| *limit).unwrap_or(0),
        no_requeue: request.no_requeue,
        task_numbers: request.array.as_ref().and_then(|(indices, _)| TaskNumbers::of(indices)),
        ..Summary::default()
    };
    Ok(JobSpec {
        umask: Some(own_umask()),
        limits: Limits::of_this_process(&options.list("propagate"))?,
        summary,
        directory: directory.into_os_string().into_string().map_err(not_text)?,
        environment: environment::to_bytes(&environment),
        is_login: spec.script.is_some()
            && (options.has("get-user-env") || !environment::exports_all(export)),
        appends: request.appends.unwrap_or(false),
        warning: request.warning,
        constraint: request.constraint.clone(),
        image: request.image.clone(),
        image_directory: match options.get("container-workdir") {
            Some(directory) if !request.image.is_empty() => directory.to_owned(),
            _ => String::new(),
        },
        kept_variables: options.list("container-env").into_iter().map(str::to_owned).collect(),
        ..spec
    })
}

/// Those that are known before the job has a layout.
fn variables(request: &Request) -> impl Iterator<Item = (&'static str, String)> {
    let indices = request.array.as_ref().map(|(indices, _)| indices);
    let step = indices.map(|it| if let [range] = it.ranges() { range.step } else { 1 });
    let counts = [
        ("SLURM_ARRAY_TASK_COUNT", indices.map(|it| it.count() as u32)),
        ("SLURM_ARRAY_TASK_MIN", indices.and_then(|it| it.get(0))),
        ("SLURM_ARRAY_TASK_MAX", indices.and_then(|it| it.get(it.count() - 1))),
        ("SLURM_ARRAY_TASK_STEP", step),
    ];
    let counts = counts.into_iter().filter_map(|(name, count)| Some((name, count?.to_string())));
    counts.chain([("SLURM_CLUSTER_NAME", CLUSTER_NAME.to_owned())])
}

/// Gives a job its sizes, the defaults of its steps, and the variables that describe them.
pub(crate) fn add_layout(spec: &mut JobSpec, shape: &Shape, layout: &JobLayout) {
    spec.summary.set_sizes(&layout.sizes);
    let nodes = spec.summary.nodes();
    spec.tasks = layout.tasks.unwrap_or(nodes);
    spec.cpus_per_task = shape.cpus_per_task.unwrap_or(1);
    spec.gpus = shape.gpus;
    spec.gpus_per_node = shape.gpus_per_node;
    spec.gpus_per_task = shape.gpus_per_task;
    spec.tasks_per_gpu = shape.tasks_per_gpu;
    spec.overcommits = shape.overcommits;
    let first = layout.sizes.first().copied().unwrap_or_default();
    let positive = |count: u32| Some(count).filter(|count| *count > 0);
    let gpus = shape.gpus.map_or(spec.summary.total().gpus, |gpus| gpus.total(nodes));
    let counts = [
        ("SLURM_NTASKS", layout.tasks),
        ("SLURM_NPROCS", layout.tasks),
        ("SLURM_NTASKS_PER_NODE", shape.tasks_per_node),
        ("SLURM_CPUS_PER_TASK", shape.cpus_per_task),
        ("SLURM_CPUS_ON_NODE", Some(first.cpus)),
        ("SLURM_GPUS", positive(gpus)),
        ("SLURM_GPUS_PER_NODE", positive(gpus.div_ceil(nodes))),
        ("SLURM_GPUS_ON_NODE", positive(first.gpus)),
        ("SLURM_GPUS_PER_TASK", shape.gpus_per_task),
    ];
    let counts = counts.into_iter().filter_map(|(name, count)| Some((name, count?.to_string())));
    let memory = match shape.memory.unwrap_or(Memory::PerCpu(DEFAULT_MIB_PER_CPU)) {
        Memory::Node(mib) => ("SLURM_MEM_PER_NODE", mib.to_string()),
        Memory::PerCpu(mib) => ("SLURM_MEM_PER_CPU", mib.to_string()),
        Memory::PerGpu(mib) => ("SLURM_MEM_PER_GPU", mib.to_string()),
    };
    let distribution = match shape.distribution {
        Distribution::Block => None,
        Distribution::Plane(1) => Some("cyclic".to_owned()),
        Distribution::Plane(size) => Some(format!("plane={size}")),
    };
    let cpus: Vec<_> = layout.sizes.iter().map(|size| size.cpus).collect();
    let variables = counts.chain(distribution.map(|it| ("SLURM_DISTRIBUTION", it))).chain([
        memory,
        ("SLURM_TASKS_PER_NODE", hostlist::counts(&layout.tasks_per_node)),
        ("SLURM_JOB_CPUS_PER_NODE", hostlist::counts(&cpus)),
    ]);
    spec.environment.extend(variables.map(|(name, value)| (Bytes::of(name), Bytes::of(value))));
}

fn describe_sizes(summary: &Summary) -> String {
    let amounts =
        |Size { cpus, memory_mib, gpus }| format!("{cpus} CPUs, {memory_mib} MiB and {gpus} GPUs");
    let each = amounts(summary.sizes().next().unwrap_or_default());
    match summary.nodes() {
        1 => each,
        count if summary.uneven_sizes.is_empty() => format!("{each} on each of {count} nodes"),
        count => format!("{} in all on {count} nodes", amounts(summary.total())),
    }
}

pub(crate) async fn submit(
    cluster: &Cluster,
    options: &Options,
    request: &mut Request,
    mut spec: JobSpec,
) -> Result<JobRecord, Error> {
    let earlier = dependencies(cluster, options, &spec.summary).await?;
    let needs = Needs::of(&spec, options);
    spec.needed_dirs.clone_from(&needs.other_dirs);
    let (nodes, mut placement) = place(cluster, request, &needs).await?;
    request.warnings.append(&mut placement.warnings);
    request.warnings.extend(job::warnings(&request.shape, &placement.layout));
    add_layout(&mut spec, &request.shape, &placement.layout);
    if spec.summary.nodes() > 1 {
        spec.secret = Uuid::new_v4().simple().to_string();
        spec.is_gang_array = request.array.is_some();
    }
    if request.shape.is_exclusive && placement.is_lent {
        request.warnings.push(format!(
            "--exclusive takes what the nodes lend now, and their owners go on working: {}",
            describe_sizes(&spec.summary)
        ));
    }
    if options.has("mem") && request.shape.memory.is_none() {
        let mib = spec.summary.memory_mib;
        request.warnings.push(format!(
            "--mem=0 reserves {mib} MiB and sets no limit; name a size to reserve more"
        ));
    }
    spec.summary.is_lent = placement.is_lent;
    if let (0, Some(limit_ms)) = (spec.summary.time_limit_min, nodes.max_time_ms) {
        // The allocator would have the job killed at its limit. The runner gives it SIGTERM and the state TIMEOUT.
        spec.summary.time_limit_min = u32::try_from(limit_ms / 60_000).unwrap_or(u32::MAX);
    }
    let mut framework = framework(request, &spec, placement)?;
    (framework.user, framework.role) = (nodes.user, nodes.role);
    if let Some(job) = &mut framework.job {
        (job.earlier, job.is_paused) = (earlier, options.has("hold"));
        job.reserved_numbers = spec.summary.task_numbers.map_or(0, |numbers| numbers.count);
    }
    if options.has("test-only") {
        let partition = spec.summary.partition();
        let sizes = describe_sizes(&spec.summary);
        crate::error::note(&format!("sbatch: the job would get {sizes} in partition {partition}"));
        return Err(Error::Exit(0));
    }
    if !spec.image.is_empty() {
        let image = image::describe(cluster, &spec.image, &needs, options).await?;
        let tasks =
            framework.job.iter_mut().flat_map(|job| &mut job.tasks).flat_map(|one| &mut one.task);
        tasks.for_each(|task| task.container = Some(image.clone().into()));
    }
    let job = Some(JobSelector {
        name: framework.name.clone(),
        login: login(),
        ..JobSelector::default()
    });
    let lookup = GetJobRequest { job, ..Default::default() };
    let mut is_repeated = false;
    let submission = SubmitJobRequest {
        only_guaranteed: !framework.accepts_revocable,
        specification: Some(framework),
        ..Default::default()
    };
    let submitted = cluster.repeat(async || {
        // The job may have been stored, and may even have finished.
        if std::mem::replace(&mut is_repeated, true) {
            match cluster
                .call_once(async |client| client.jobs().get_job(lookup.clone()).await)
                .await
            {
                Err(Error::UnknownJob) => {}
                found => return Ok(found?.job.unwrap_or_default()),
            }
        }
        cluster.call_once(async |client| client.jobs().submit_job(submission.clone()).await).await
    });
    submitted.await.map_err(|error| match error {
        Error::Failed(why) => {
            let why = why.replace("framework.job.earlier", "Job dependency problem");
            Error::Failed(format!("Batch job submission failed: {why}"))
        }
        other => other,
    })
}

/// Asks the nodes which of them see the job's directories.
async fn place(
    cluster: &Cluster,
    request: &Request,
    needs: &Needs,
) -> Result<(ListJobNodesResponse, Placement), Error> {
    let mut first_answer = None;
    let placed = cluster.repeat(async || {
        let markers = needs.place_markers();
        let directories: Vec<_> = markers.iter().map(|marker| marker.0.clone()).collect();
        let mut question = ListJobNodesRequest {
            login: login(),
            directory: directories.first().cloned(),
            other_directories: directories.iter().skip(1).cloned().collect(),
            skips_slow_nodes: first_answer.is_none(),
        };
        loop {
            let asked =
                async |client: &Client| client.jobs().list_job_nodes(question.clone()).await;
            let nodes = cluster.call_once(asked).await?;
            let waited = first_answer.get_or_insert_with(Instant::now).elapsed();
            let placement = placement::choose(request, &nodes, (needs, &directories), waited);
            let has_skipped = std::mem::take(&mut question.skips_slow_nodes)
                && nodes.nodes.iter().any(|node| node.connected && node.directory.is_none());
            // A slow node may be a better one, and the allocator can add it only with a proof.
            let will_do = |it: &Placement| it.warnings.is_empty() && it.later_nodes.is_some();
            if !has_skipped || placement.as_ref().is_ok_and(will_do) {
                return placement.map(|placement| (nodes, placement));
            }
        }
    });
    placed.await
}

/// `afterok:1:2,afterany:3`, or `singleton`.
async fn dependencies(
    cluster: &Cluster,
    options: &Options,
    own: &Summary,
) -> Result<Vec<EarlierJob>, Error> {
    let list = options.get("dependency").unwrap_or_default();
    if list.contains(['?', '+']) {
        return Err(refused("dependency with ? or +"));
    }
    let (mut earlier, any) = (Vec::new(), EarlierJob { any_result: true, ..EarlierJob::default() });
    let mut kind = "afterany";
    let mut named = Vec::new();
    for word in list.split([',', ':']).filter(|word| !word.is_empty()) {
        if word == "singleton" {
            let jobs =
                cluster.jobs(ListJobsRequest::default()).await?.into_iter().filter_map(Job::of);
            let same = jobs
                .rev()
                .filter(|job| job.summary.name == own.name && job.summary.login == own.login);
            earlier.extend(
                same.take(MAX_SINGLETON_JOBS)
                    .map(|job| EarlierJob { number: job.record.number, ..any.clone() }),
            );
            continue;
        }
        if word.starts_with(char::is_alphabetic) {
            kind = word;
            continue;
        }
        named.push((kind, JobId::parse(word)?));
    }
    let or_cancel =
        options.get("kill-on-invalid-dep").is_some_and(|it| it.eq_ignore_ascii_case("yes"));
    let ids = cluster.resolve(named.iter().map(|(_, id)| *id).collect()).await?;
    for ((kind, _), JobId { number, index }) in named.into_iter().zip(ids) {
        let any = EarlierJob { number, index, or_cancel, ..any.clone() };
        earlier.push(match kind {
            "afterany" => any,
            "afterok" => EarlierJob { any_result: false, ..any },
            "aftercorr" => EarlierJob { any_result: false, same_index: index.is_none(), ..any },
            "afternotok" => EarlierJob { except_success: true, ..any },
            "after" => EarlierJob { or_started: true, ..any },
            _ => return Err(refused(&format!("dependency={}", kind.escape_debug()))),
        });
    }
    earlier.dedup();
    // As in `afterok:$ID` with an empty variable.
    if !list.is_empty()
        && !list.ends_with(|it: char| it.is_ascii_digit())
        && !list.ends_with("singleton")
    {
        return Err(invalid("dependency", list));
    }
    Ok(earlier)
}

/// Many Slurm jobs may have one name, and any characters in it.
fn unique_name(name: &str) -> String {
    let plain = name
        .chars()
        .map(|it| if it.is_ascii_alphanumeric() || "._".contains(it) { it } else { '-' });
    let plain: String = plain.take(MAX_NAME_CHARS).collect();
    format!("slurm-{plain}-{:010x}", Uuid::new_v4().as_u64_pair().1 & 0xff_ffff_ffff)
}

/// `None`: it is at its usual place, which nodes know.
fn sign_in_dir() -> Option<String> {
    let dir = std::path::Path::new(&env::var_os("XDG_CONFIG_HOME")?).join("headroom");
    dir.canonicalize().ok()?.into_os_string().into_string().ok()
}

fn framework(
    request: &Request,
    spec: &JobSpec,
    placement: Placement,
) -> Result<FrameworkInfo, Error> {
    let grants =
        [(GRANTS_VARIABLE, placement.grants), (HOME_GRANTS_VARIABLE, placement.home_grants)];
    let environment = grants
        .into_iter()
        .filter(|(_, lines)| !lines.is_empty())
        .map(|(name, lines)| (name.to_owned(), lines))
        .chain(sign_in_dir().map(|dir| (SIGN_IN_DIR_VARIABLE.to_owned(), dir)))
        .collect();
    let summary = &spec.summary;
    let last_rank = Some(summary.other_nodes).filter(|count| *count > 0);
    let is_uneven = !summary.uneven_sizes.is_empty();
    let argv = node::command(node::RUN, [spec.command.clone()]);
    let mut task = TaskInfo {
        command: Some(Command {
            argv,
            environment,
            exec_prefix: node::command(node::ENTER, []),
            ..Command::default()
        }),
        limit_memory_mib: Some(
            request.shape.memory.map_or(NO_LIMIT_MIB, |_| summary.memory_mib as f64),
        ),
        kill_grace_ms: Some(KILL_WAIT_S * 1_000),
        starts_containers: true,
        preemption_notice: request.no_requeue,
        warning: request.warning.map(|it| v1::Warning {
            signal: spec::STOPS_SOON as i32,
            lead_ms: u64::from(it.before_limit_s).clamp(1, MAX_LEAD_S) * 1_000,
        }),
        ..TaskInfo::default()
    };
    store_spec(spec, &mut task)?;
    let resources = |Size { cpus, memory_mib, gpus }| Resources {
        cpus: cpus.into(),
        memory_mib: memory_mib as f64,
        gpus: gpus.into(),
        ..Resources::default()
    };
    let ranges = request.array.iter().flat_map(|(indices, _)| indices.ranges());
    let index_ranges: Vec<_> =
        ranges.map(|it| IndexRange { first: it.first, last: it.last, step: it.step }).collect();
    let one = JobTask {
        task: Some(task),
        wanted: Some(Wanted {
            resources: Some(resources(summary.sizes().fold(Size::default(), Size::max))),
            ..Wanted::default()
        }),
        hostnames: placement.hostnames,
        first_index: index_ranges.first().map(|range| range.first).or(last_rank.map(|_| 0)),
        last_index: index_ranges.last().map(|range| range.last).or(last_rank),
        index_ranges,
        max_running: spec.summary.max_running,
        no_requeue: request.no_requeue,
        requeue_signal: spec::REQUEUE as i32,
        time_limit_signal: spec::TIMED_OUT as i32,
        start_failure_signal: spec::CANNOT_START as i32,
        with_job_variables: true,
        has_default_memory: request.shape.memory.is_none(),
        holds_request: request.shape.is_exclusive,
        ..JobTask::default()
    };
    let gang = v1::JobGang {
        terms: Some(v1::Gang { per_agent: 1, ports: 1, ..v1::Gang::default() }),
        ranks_per_index: if spec.is_gang_array { summary.nodes() } else { 0 },
        rank_resources: if is_uneven {
            summary.sizes().map(resources).collect()
        } else {
            Vec::new()
        },
        ..v1::JobGang::default()
    };
    Ok(FrameworkInfo {
        name: unique_name(&spec.summary.name),
        accepts_revocable: placement.is_lent,
        only_revocable: placement.is_lent,
        job: Some(v1::Job {
            tasks: vec![one],
            gang: last_rank.map(|_| gang),
            later_nodes: placement.later_nodes,
            secrets: environment::secret_names(),
            opens_all_jobs: env::var(headroom_proto::jobs::MANAGE_JOBS_VARIABLE)
                .is_ok_and(|value| ["1", "true", "yes", "on"].contains(&&*value.to_lowercase())),
            ..v1::Job::default()
        }),
        login: login(),
        priority: request.priority,
        request_id: Uuid::new_v4().as_u64_pair().1,
        ..FrameworkInfo::default()
    })
}

pub(crate) fn store_spec(spec: &JobSpec, task: &mut TaskInfo) -> Result<(), Error> {
    let unstorable = |error| Error::Failed(format!("cannot encode the job: {error}"));
    task.command
        .get_or_insert_default()
        .environment
        .insert(spec::VARIABLE.to_owned(), spec.encode()?);
    task.labels
        .insert(spec::LABEL.to_owned(), serde_json::to_string(&spec.summary).map_err(unstorable)?);
    Ok(())
}
