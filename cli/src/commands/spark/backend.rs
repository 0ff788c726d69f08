//! Submits a job for each executor that the plug-in asks for (`ExecutorJobs.java`), with the user's sign-in.
//!
//! They exchange lines of JSON on standard input and output. When the driver exits, however that happens, standard
//! input ends and the jobs are cancelled, unless Spark has told their executors to exit.
//! If this process dies too, executors exit because their driver is gone, and the leases of waiting jobs expire.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead as _, Write as _};
use std::path::PathBuf;
use std::time::Duration;
use std::{env, thread};

use headroom_proto::jobs::JOB_VARIABLE;
use headroom_proto::v1::{
    CancelJobRequest, Constraint, GetJobRequest, JobRecord, JobSelector, NodeFact, SandboxImage,
    SubmitJobRequest, constraint as predicates,
};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{self, Receiver};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::executor_job::{self, Cause, Exit};
use super::installation::Spark;
use super::{driver, executor, job_plan};
use crate::client::{Client, Subject, Translate as _};
use crate::commands::job::print;
use crate::commands::run::{
    lent_default,
    plan::{Plan, invent_name},
};
use crate::failure::Failure;
use crate::render::output::{self, ColorChoice, Output};
use crate::signals::Signals;
use crate::{constraint, exit, job_client, retry, sign_in};

pub(super) const COMMAND: &str = "spark-backend";
/// Above it, the plug-in's writer waits.
const MAX_QUEUED_REQUESTS: usize = 1024;
/// The application fails when executors cannot start on so many nodes, or on all.
const MAX_EXCLUDED_NODES: usize = 10;
/// Each job has a stream, and the allocator limits those of one connection.
const MAX_JOBS_PER_CONNECTION: u64 = 500;
/// Before Spark may ask again for an executor that could not be submitted.
const RESUBMIT_PAUSE: Duration = Duration::from_secs(5);
/// How long the first executor waits before the user reads why.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long an executor may take to exit by itself, before its job is cancelled.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);
/// For all executors to exit or be cancelled. The plug-in waits a little longer.
const STOP_TIMEOUT: Duration = Duration::from_secs(25);
/// Time for a cancelled executor to delete its files.
const CANCEL_GRACE_MS: u64 = 5_000;

#[derive(Debug, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Request {
    /// The first one.
    Start(Settings),
    Launch {
        id: String,
        arguments: Vec<String>,
        environment: BTreeMap<String, String>,
    },
    Kill {
        id: String,
    },
    /// Spark has told the executor to exit.
    Release {
        id: String,
    },
}

#[derive(Debug, Deserialize)]
struct Settings {
    name: String,
    /// HOST:PORT
    driver: String,
    cores: u32,
    memory_mib: u64,
    gpus: u32,
    role: String,
    is_lent: bool,
    shares_directory: bool,
    /// The one at which executors hand their data over, if they do.
    decommission_signal: Option<String>,
    image: Option<String>,
    spark_home: Option<PathBuf>,
    library_path: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Event<'a> {
    Ready,
    Exited {
        id: &'a str,
        message: &'a str,
        has_failed: bool,
    },
    /// The last one.
    Error {
        message: String,
    },
}

fn send(event: &Event<'_>) {
    let line = serde_json::to_string(event).unwrap_or_default();
    // If the driver is gone, standard input ends too.
    let _ = writeln!(io::stdout(), "{line}");
}

pub(super) fn run() -> u8 {
    let (sender, requests) = mpsc::channel(MAX_QUEUED_REQUESTS);
    thread::spawn(move || {
        for line in io::stdin().lock().lines().map_while(Result::ok) {
            match serde_json::from_str(&line) {
                Ok(request) => _ = sender.blocking_send(request),
                Err(error) => {
                    let message = format!("the plug-in is of another release: {error}");
                    return send(&Event::Error { message });
                }
            }
        }
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|source| Failure::Io { action: "cannot start", source });
    match runtime.and_then(|runtime| runtime.block_on(Box::pin(serve(requests)))) {
        Ok(()) => exit::OK,
        Err(failure) => {
            send(&Event::Error { message: failure.to_string() });
            exit::FAILURE
        }
    }
}

async fn serve(mut requests: Receiver<Request>) -> Result<(), Failure> {
    // Ctrl-C reaches the driver too, which decides what it means.
    let _ignored = Signals::listen()?;
    let Some(Request::Start(settings)) = requests.recv().await else { return Ok(()) };
    let mut backend = Backend::new(settings).await?;
    send(&Event::Ready);
    let served = backend.serve(&mut requests).await;
    let _ = timeout(STOP_TIMEOUT, backend.stop()).await;
    served
}

struct Backend {
    client: Client,
    /// For the streams of the next jobs.
    watcher: Client,
    template: Plan,
    /// The flags of `spark-executor`.
    flags: Vec<String>,
    /// The nodes that were there at the start, without those that are excluded.
    hostnames: Vec<String>,
    excluded: Vec<String>,
    /// Why executors do not get the driver's directory.
    not_shared: Option<String>,
    submitted: u64,
    /// By the executor's ID.
    jobs: BTreeMap<String, JobSelector>,
    /// The IDs of those that are exiting by themselves.
    released: BTreeSet<String>,
    exits: JoinSet<(String, Result<Exit, Failure>)>,
    has_warned_of_memory: bool,
}

impl Backend {
    async fn new(settings: Settings) -> Result<Self, Failure> {
        let output = Output::new(false, ColorChoice::Never);
        let given = env::var(driver::ADDRESS).ok().filter(|address| !address.is_empty());
        let given = given.map(|address| address.parse().map_err(Failure::Usage)).transpose()?;
        let client = retry::connect(&sign_in::resolve(given)?, None, output).await?;
        let spark = Spark::find()?;
        let flags = run_flags(&settings);
        let args = job_plan::run_args(flags, settings.image.as_deref(), executor::COMMAND)?;
        let mut template = Plan::of(&args)?;
        template.choose_user(&args.task, &client).await?;
        template.store_inputs(&client, output).await?;
        if settings.image.is_none()
            && let Some(number) = env::var(JOB_VARIABLE).ok().and_then(|it| it.parse().ok())
            && let Some(image) = image_of(&client, job_client::numbered(number)).await?
        {
            let image = SandboxImage { replaces_entrypoint: true, ..image };
            template.task.container = Some(image.into());
        }
        match (&settings.spark_home, template.task.image()) {
            (home, None) => {
                job_plan::inherit_installation(&mut template, home.as_ref().unwrap_or(&spark.home));
            }
            (Some(home), Some(_)) => {
                job_plan::add_variable(&mut template, "SPARK_HOME", home.display().to_string());
            }
            (None, Some(_)) => {}
        }
        let placement = job_plan::place(&mut template, settings.shares_directory, &client).await?;
        let mut flags =
            vec![format!("--spark={}", spark.version), format!("--driver={}", settings.driver)];
        flags.extend(placement.directory.iter().map(|path| format!("--directory={path}")));
        flags.extend(settings.library_path.map(|path| format!("--library-path={path}")));
        if settings.gpus > 0 {
            flags.push(format!("--gpus={}", settings.gpus));
        }
        let not_shared = placement.directory.err().flatten().map(|error| error.to_string());
        if not_shared.is_some() {
            output::note(job_plan::NOT_SHARED_NOTE);
        }
        Ok(Self {
            watcher: client.clone(),
            client,
            not_shared: if template.task.image().is_none() { not_shared } else { None },
            template,
            flags,
            hostnames: placement.hostnames,
            excluded: Vec::new(),
            submitted: 0,
            jobs: BTreeMap::new(),
            released: BTreeSet::new(),
            exits: JoinSet::new(),
            has_warned_of_memory: false,
        })
    }

    async fn serve(&mut self, requests: &mut Receiver<Request>) -> Result<(), Failure> {
        loop {
            tokio::select! {
                Some(Ok((id, exit))) = self.exits.join_next() => match exit {
                    Ok(exit) => self.exited(&id, &exit)?,
                    Err(failure) => {
                        self.jobs.remove(&id);
                        return Err(failure);
                    }
                },
                request = requests.recv() => match request {
                    Some(Request::Launch { id, arguments, environment }) if !requests.is_closed() => {
                        let submission = self.submission(&id, arguments, environment);
                        self.launch(id, submission, requests).await?;
                    }
                    Some(Request::Kill { id }) => {
                        if let Some(job) = self.jobs.get(&id) {
                            tokio::spawn(cancel(self.client.clone(), job.clone()));
                        }
                    }
                    Some(Request::Release { id }) => self.release(id),
                    Some(_) => {}
                    None => return Ok(()),
                },
            }
        }
    }

    fn submission(
        &self,
        id: &str,
        arguments: Vec<String>,
        environment: BTreeMap<String, String>,
    ) -> SubmitJobRequest {
        let mut plan = self.template.clone();
        plan.task_id += &format!("-{id}");
        plan.task.task_id.clone_from(&plan.task_id);
        plan.framework.name += &format!("-{id}");
        plan.framework.request_id = uuid::Uuid::new_v4().as_u64_pair().1;
        let excluded: Vec<_> = self.excluded.iter().cloned().map(not_on_node).collect();
        plan.framework.constraints = constraint::group(&excluded, false);
        let words = self.flags.iter().cloned().chain(["--".to_owned()]).chain(arguments);
        job_plan::set_command(&mut plan, executor::COMMAND, words);
        plan.task.command.get_or_insert_default().environment.extend(environment);
        let only_guaranteed = !plan.framework.only_revocable && lent_default::choice().is_some();
        SubmitJobRequest { only_guaranteed, ..plan.submission() }
    }

    async fn launch(
        &mut self,
        id: String,
        submission: SubmitJobRequest,
        requests: &Receiver<Request>,
    ) -> Result<(), Failure> {
        let job = match self.submit(submission, requests).await {
            Ok(job) => job,
            Err(failure) if self.jobs.is_empty() && !failure.is_temporary() => return Err(failure),
            // The application goes on with the executors that it has.
            Err(failure) => {
                self.exits.spawn(async move {
                    sleep(RESUBMIT_PAUSE).await;
                    (id, Ok(Exit::by_cluster(failure.to_string())))
                });
                return Ok(());
            }
        };
        let selector = job_client::exactly(job.number, job.submitted_ms);
        self.jobs.insert(id.clone(), selector.clone());
        if self.submitted == 0 {
            tokio::spawn(explain(self.client.clone(), job.number));
            // All executors run the same digest, even if the tag moves.
            if let Ok(Some(pinned)) = image_of(&self.client, selector).await {
                self.template.task.container = Some(pinned.into());
            }
        }
        self.submitted += 1;
        if self.submitted.is_multiple_of(MAX_JOBS_PER_CONNECTION) {
            let connected = Client::connect(self.client.address()).await;
            self.watcher = connected.unwrap_or_else(|_| self.client.clone());
        }
        let following = executor_job::follow(self.watcher.clone(), job);
        self.exits.spawn(async move { (id, following.await) });
        Ok(())
    }

    /// Repeats the request for a while if the allocator is away. It may have got it, and then returns the same job.
    async fn submit(
        &self,
        submission: SubmitJobRequest,
        requests: &Receiver<Request>,
    ) -> Result<JobRecord, Failure> {
        let mut window = retry::RetryWindow::default();
        loop {
            let status = match self.client.jobs().submit_job(submission.clone()).await {
                Ok(job) => return Ok(job.into_inner()),
                Err(status) => status,
            };
            let failure =
                self.client.failure("cannot submit an executor", &status, Subject::Nothing);
            let is_away = failure.is_temporary() && status.code() != tonic::Code::ResourceExhausted;
            if !is_away
                || requests.is_closed()
                || !window.should_retry(Output::new(false, ColorChoice::Never))
            {
                return Err(failure);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn release(&mut self, id: String) {
        let Some(job) = self.jobs.get(&id).cloned() else { return };
        self.released.insert(id);
        let client = self.client.clone();
        tokio::spawn(async move {
            sleep(EXIT_TIMEOUT).await;
            cancel(client, job).await;
        });
    }

    /// Cancels the executors that do not exit by themselves, and waits for what all have to report.
    async fn stop(&mut self) {
        for (id, job) in &self.jobs {
            if !self.released.contains(id) {
                tokio::spawn(cancel(self.client.clone(), job.clone()));
            }
        }
        while !self.jobs.is_empty()
            && let Some(Ok((id, exit))) = self.exits.join_next().await
        {
            self.jobs.remove(&id);
            if let Ok(exit) = exit {
                self.warn(&exit);
            }
        }
    }

    fn warn(&mut self, exit: &Exit) {
        if exit.has_lacked_memory && !self.has_warned_of_memory {
            self.has_warned_of_memory = true;
            output::note(format_args!(
                "headroom: the kernel has killed processes of an executor for lack of memory; Python's workers \
                 have only spark.executor.memoryOverhead, so raise that"
            ));
        }
    }

    fn exited(&mut self, id: &str, exit: &Exit) -> Result<(), Failure> {
        self.warn(exit);
        self.jobs.remove(id);
        self.released.remove(id);
        if let Cause::Setup { hostname } = &exit.cause
            && !self.excluded.contains(hostname)
        {
            self.excluded.push(hostname.clone());
            self.hostnames.retain(|other| other != hostname);
            if self.hostnames.is_empty() || self.excluded.len() >= MAX_EXCLUDED_NODES {
                let lines = [&exit.message].into_iter().chain(&self.not_shared);
                let message = lines.cloned().collect::<Vec<_>>().join("\n");
                return Err(Failure::Call { action: "executors cannot start", message });
            }
        }
        let has_failed = exit.cause == Cause::Application;
        send(&Event::Exited { id, message: &exit.message, has_failed });
        Ok(())
    }
}

fn run_flags(settings: &Settings) -> Vec<String> {
    let mut flags = vec![
        format!("--name={}-executor", invent_name(&settings.name)),
        format!("--cpus={}", settings.cores),
        format!("--memory={}MiB", settings.memory_mib),
        format!("--role={}", settings.role),
    ];
    if settings.gpus > 0 {
        flags.push(format!("--gpus={}", settings.gpus));
    }
    if settings.is_lent {
        flags.push("--revocable".to_owned());
    }
    // An executor that outlives its Python workers reports their tasks as failed.
    flags.push("--grace=0s".to_owned());
    // Spark replaces an executor by one with another ID.
    flags.push("--no-requeue".to_owned());
    flags.extend(settings.decommission_signal.iter().map(|signal| format!("--signal={signal}")));
    flags
}

fn not_on_node(hostname: String) -> Constraint {
    Constraint {
        selector: Some(predicates::Selector::Fact(NodeFact::Hostname.into())),
        predicate: Some(predicates::Predicate::NotEquals(hostname)),
    }
}

/// The image of a job's task, with its digest and login.
async fn image_of(client: &Client, job: JobSelector) -> Result<Option<SandboxImage>, Failure> {
    let request = GetJobRequest { job: Some(job), with_specification: true, attach: false };
    let answer = client.jobs().get_job(request).await;
    let failed = |status| client.failure("cannot read the job's image", &status, Subject::Nothing);
    let job = answer.map_err(failed)?.into_inner().specification.and_then(|it| it.job);
    Ok(job.and_then(|job| job.tasks.first()?.task.as_ref()?.image().cloned()))
}

async fn explain(client: Client, number: u64) {
    sleep(EXPLAIN_AFTER).await;
    if let Some(why) = print::why_it_waits(&client, number).await {
        output::note(format_args!("headroom: {}", why.summary));
    }
}

/// Tries until the allocator answers.
async fn cancel(client: Client, job: JobSelector) {
    let request =
        CancelJobRequest { job: Some(job), grace_ms: Some(CANCEL_GRACE_MS), exit_code: None };
    while let Err(status) = client.jobs().cancel_job(request.clone()).await
        && client.error("cannot cancel an executor", &status).is_temporary()
    {
        sleep(RETRY_PAUSE).await;
    }
}
