//! Makes the description of each launch from its job's template.

use super::{records::kind_out, results_of, secrets::Unavailable, spec::template};
use crate::convert::{
    amounts::resources_out,
    scheduler::launch_in,
    task_metadata::{self, JobIdentity},
};
use headroom_allocator_core::{
    accept::{AcceptActions, Placed, RequestedTask},
    command::{Caller, Command},
    effect::{LaunchOrder, OfferMade},
    machine::DEFAULT_REFUSAL,
};
use headroom_client::with_resources;
use headroom_jobs::{
    context::{Peer, Peers, Rank, Start},
    engine::Engine,
    job::{Job, OutputPath},
    kinds::{
        gang,
        service::{saved_files, volumes},
    },
    rows,
    spec::Kind,
};
use headroom_proto::{
    jobs::{
        ATTEMPT_VARIABLE, INDEX_VARIABLE, INPUT_SCHEME, JOB_VARIABLE, NODE_VARIABLE,
        RESTARTS_VARIABLE,
    },
    v1,
};
use headroom_server::private_variables::TICKET_VARIABLE;
use headroom_tls::Fingerprint;
use headroom_types::{
    ports::Ports,
    task_variables::{FENCE_VARIABLE, RESTART_REASON_VARIABLE},
};
use prost::Message as _;
use std::{collections::BTreeMap, path::Path, sync::Arc};

// The engine knows no wire format, so it has its own copy of what agents accept.
const _: () = {
    use headroom_jobs::kinds::batch;
    use headroom_proto::jobs::{BATCH_TIME, MAX_BATCH_TASKS};
    assert!(
        batch::MAX_BATCH_TASKS == MAX_BATCH_TASKS
            && batch::BATCH_TIME.as_millis() == BATCH_TIME.as_millis()
    );
};

/// `secret` is the job's, and `ticket` that of its workers.
pub(super) fn accept(
    (engine, job): (&Engine, &Job),
    (offer, starts): (&OfferMade, Vec<Start>),
    secret: &str,
    ticket: Option<&str>,
) -> Option<Command> {
    let launch = |start: Start| -> Placed {
        let mut task = describe(job, &start, &offer.node.hostname, secret);
        if let Some(ticket) = ticket
            && let Some(command) = &mut task.command
        {
            command.environment.insert(TICKET_VARIABLE.to_owned(), ticket.to_owned());
        }
        launch_in(0, with_stored_files(task, (engine, job), &start))
            .map(|(task, rest)| (RequestedTask { request: start.resources.clone(), ..task }, rest))
            .unwrap_or_else(|error| {
                // The core refuses it, and so the task gets an attempt that says why.
                let name = start.name;
                let request = start.resources;
                let fault = Some(error.to_string());
                (RequestedTask { name, request, fault, ..RequestedTask::default() }, None)
            })
    };
    let actions = AcceptActions {
        launches: starts.into_iter().map(launch).collect(),
        ..AcceptActions::default()
    };
    let caller = Caller { framework: job.framework?, session: engine.session() };
    Some(Command::Accept { caller, offers: vec![offer.offer], actions, refusal: DEFAULT_REFUSAL })
}

fn describe(job: &Job, start: &Start, hostname: &str, secret: &str) -> v1::TaskInfo {
    let position = start.positions[0];
    let mut task = template(job.spec().task(position));
    task.task_id.clone_from(&start.name);
    task.confined |= job.confines();
    if let Some(docker) = task.docker_mut() {
        let learned =
            job.tasks.get(position).learned.iter().filter(|learned| !learned.image_id.is_empty());
        learned.for_each(|learned| docker.image_id.clone_from(&learned.image_id));
        if let Some(instance) = &mut docker.instance {
            let required = volumes::required(job, position);
            instance.used_volumes =
                required.map(|(names, has_anonymous)| v1::UsedVolumes { names, has_anonymous });
            instance.saved_files_key =
                saved_files::key(job, position, hostname).unwrap_or_default();
        }
    }
    if let Some(command) = &mut task.command {
        let mut own: Vec<_> =
            start.positions.iter().map(|at| own_part(job, *at, &command.argv, hostname)).collect();
        if let Some(only) = own.pop_if(|_| !start.is_batch) {
            command.environment.extend(only.environment);
            if !only.argv.is_empty() {
                command.argv = only.argv;
            }
        }
        task.batch = own;
        let kept = command.uris.iter_mut().flat_map(|uri| &mut uri.keep);
        kept.for_each(|path| *path = rows::pattern(path, &job.spec().columns));
    }
    let context = task.job.get_or_insert_default();
    context.required_outputs = required_outputs(job, position);
    context.needs_lease = job.spec().needs_lease(position);
    if !job.spec().columns.is_empty() {
        for (one, position) in task.batch.iter_mut().zip(&start.positions) {
            one.required_outputs = required_outputs(job, *position);
        }
    }
    // An array may hold less for it. The task and its node see the request.
    let mut resources = start.resources.clone();
    resources.amounts = resources.amounts.max(job.request(position));
    if task.limit_memory_mib.is_none() {
        let requested_mib = resources.amounts.memory_mib();
        task.limit_memory_mib = start.max_memory_mib.map(|mib| mib.max(requested_mib));
    }
    let mut visible = resources.clone();
    if let Some(ranks) = &start.gang {
        join_gang(&mut task, job, (ranks, position), secret);
        let port = ranks[job.spec().rank(position)].last_port;
        let for_pmi = Ports::from_ranges(&[(port, port)])
            .filter(|_| job.spec().gang.as_ref().is_some_and(|it| it.with_pmi));
        visible.ports = visible.ports.minus(&for_pmi.unwrap_or_default());
    }
    v1::TaskInfo {
        resources: Some(resources_out(&resources)),
        ..with_resources(task, resources_out(&visible))
    }
}

fn required_outputs(job: &Job, position: usize) -> Vec<v1::OutputPath> {
    let outputs = job.required_outputs(position);
    outputs.map(|OutputPath { path, glob }| v1::OutputPath { path, glob }).collect()
}

/// Adds the results of other jobs, and the task's checkpoint. Each replaces an input directory of its name.
fn with_stored_files(
    mut task: v1::TaskInfo,
    (engine, job): (&Engine, &Job),
    start: &Start,
) -> v1::TaskInfo {
    let archive = |value: String, directory: &str| v1::Uri {
        value,
        replaces: directory.to_owned(),
        output_file: ".headroom-stored.tar".to_owned(),
        quiet: true,
        ..v1::Uri::default()
    };
    let keep = || {
        let named = job.summary().outputs.iter().filter(|it| !rows::is_glob(it));
        named.map(|it| rows::pattern(it, &job.spec().columns)).collect()
    };
    let results = results_of::inputs(engine, job).map(|(source, input)| v1::Uri {
        temporary: true,
        keep: keep(),
        ..archive(results_of::id(source, input).uri(), &source.summary().name)
    });
    let position = start.positions[0];
    let checkpoint = job.tasks.get(position).checkpoints.as_ref().and_then(|it| it.current());
    if let Some(command) = &mut task.command {
        command.uris.extend(results);
        if let Some(checkpoint) = checkpoint {
            let directory = &checkpoint.archive.path;
            let is_replaced = |file: &Path| {
                let sources = results_of::inputs(engine, job).map(|(it, _)| &it.summary().name);
                sources.chain([directory]).any(|replaced| file.starts_with(replaced))
            };
            // A file that a retry has uploaded replaces its copy in a saved output. A folder may have stale outputs.
            let is_repair = |uri: &mut v1::Uri| {
                uri.extract == Some(false)
                    && !is_replaced(Path::new(&uri.output_file))
                    && job.is_input_newer(&uri.value, checkpoint)
            };
            // The folder of a later retry may have replaced it in turn.
            let last_folder = command.uris.iter().rposition(|uri| uri.extract == Some(true));
            let repairs: Vec<_> =
                command.uris.extract_if(last_folder.unwrap_or(0).., is_repair).collect();
            let saved = archive(format!("{INPUT_SCHEME}{}", checkpoint.archive.id), directory);
            command.uris.push(v1::Uri { keep: keep(), ..saved });
            command.uris.extend(repairs);
        }
    }
    if let Some(checkpoint) = &job.spec().task(position).checkpoint {
        task.job.get_or_insert_default().checkpoint_directory.clone_from(&checkpoint.directory);
    }
    task
}

/// What a task has of its own.
fn own_part(job: &Job, position: usize, argv: &[String], hostname: &str) -> v1::BatchTask {
    let spec = job.spec();
    let mut own = v1::BatchTask { task_id: spec.task_id(position), ..v1::BatchTask::default() };
    own.environment
        .extend(spec.index(position).map(|index| (INDEX_VARIABLE.to_owned(), index.to_string())));
    if let Some(row) = job.rows().get(position) {
        own.argv = argv.iter().map(|word| rows::argument(word, &spec.columns, row)).collect();
        own.environment.extend(rows::variables(&spec.columns, row));
    }
    let restarts = job.attempts.starts_of(&own.task_id);
    // A service of a Compose project has the variables that Docker Compose would give it.
    if job.summary().kind != Kind::Compose {
        own.environment.insert(ATTEMPT_VARIABLE.to_owned(), (restarts + 1).to_string());
    }
    if spec.task(position).with_job_variables {
        let variables = [
            (JOB_VARIABLE, job.number().to_string()),
            (NODE_VARIABLE, hostname.to_owned()),
            (RESTARTS_VARIABLE, restarts.to_string()),
        ];
        own.environment.extend(variables.map(|(name, value)| (name.to_owned(), value)));
        if let Some(reason) = job.restart_reason(position) {
            own.environment.insert(RESTART_REASON_VARIABLE.to_owned(), reason);
        }
        if spec.gang_of(position).any(|rank| job.tasks.get(rank).was_abandoned) {
            own.environment.insert(FENCE_VARIABLE.to_owned(), "1".to_owned());
        }
    }
    own
}

fn join_gang(
    task: &mut v1::TaskInfo,
    job: &Job,
    (ranks, position): (&[Rank], usize),
    secret: &str,
) {
    let (Some(spec), Some(command)) = (&job.spec().gang, &mut task.command) else { return };
    let rank = job.spec().rank(position);
    let variables =
        gang::environment(&job.summary().name, ranks, rank, job.request(position).gpus() as usize);
    command.environment.extend(variables.map(|(name, value)| (name.to_owned(), value)));
    let context = task.job.get_or_insert_default();
    context.hosts = gang::hosts(ranks);
    if spec.with_hostfile {
        context.hostfile = gang::hostfile(ranks);
    }
    if spec.with_pmi {
        // As C's `int` has it, and never negative. Nobody else can join the gang, or abort it.
        let id = |rank: usize| {
            crc32fast::hash(
                Fingerprint::of(format!("pmi {rank} {secret}").as_bytes()).to_string().as_bytes(),
            ) >> 1
        };
        let Rank { address, last_port, .. } = &ranks[0];
        command.environment.insert("PMI_PORT".to_owned(), format!("{address}:{last_port}"));
        command.environment.insert("PMI_ID".to_owned(), id(rank).to_string());
        context.pmi = (rank == 0).then(|| v1::PmiService {
            port: (*last_port).into(),
            ids: (0..ranks.len()).map(id).collect(),
        });
    }
}

/// Adds what every launch of a job tells its node, whoever has made it: the job's identity, outputs and credential.
pub(super) fn add_context(order: &mut Arc<LaunchOrder>, job: &Job, secret: String) {
    let summary = job.summary();
    let identity = JobIdentity {
        number: job.number(),
        framework_name: summary.framework_name.clone(),
        owner: summary.owner.clone(),
        user: summary.user.clone(),
        principal: summary.principal.clone(),
        kind: kind_out(summary.kind),
    };
    let outputs =
        summary.outputs.iter().map(|path| rows::pattern(path, &job.spec().columns)).collect();
    let job =
        Some(v1::JobContext { number: job.number(), outputs, secret, ..v1::JobContext::default() });
    let about = identity.added_to(task_metadata::within(&order.payload).as_deref());
    let principal = Some(summary.principal.clone());
    // Protobuf merges messages that follow each other.
    Arc::make_mut(order)
        .payload
        .extend(v1::TaskInfo { job, about, principal, ..v1::TaskInfo::default() }.encode_to_vec());
}

/// A job has no permit to launch while a secret is unavailable. If it does so all the same, the node gets no task.
pub(super) fn add_secrets(
    order: &mut Arc<LaunchOrder>,
    variables: Result<BTreeMap<String, String>, Unavailable>,
) {
    match variables {
        Ok(environment) if environment.is_empty() => {}
        Ok(environment) => {
            let command = Some(v1::Command { environment, ..v1::Command::default() });
            let added = v1::TaskInfo { command, ..v1::TaskInfo::default() };
            Arc::make_mut(order).payload.extend(added.encode_to_vec());
        }
        Err(_) => Arc::make_mut(order).payload.clear(),
    }
}

pub(super) fn peers_out(job: &Job, Peers { known, unknown }: Peers) -> v1::Peers {
    let peer = |Peer { task_id, service, address, key, is_healthy }| v1::Peer {
        task_id,
        service,
        address,
        key,
        is_well: is_healthy,
    };
    let framework_id = job.framework.map(|id| id.to_string()).unwrap_or_default();
    v1::Peers {
        epoch: 0,
        framework_id,
        peers: known.into_iter().map(peer).collect(),
        unknown_task_ids: unknown,
    }
}
