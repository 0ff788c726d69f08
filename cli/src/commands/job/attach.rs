//! Submits a job and stays with it: prints its events and output, and cancels it when its user gives up. The allocator
//! decides where and how often its tasks start.

mod attempts;
mod follow;
mod repeated_output;
mod shared_output;
mod signal_forwarding;
mod stdout_file;

use std::future::pending;
use std::io;
use std::time::Duration;

use headroom_proto::v1::{
    CancelJobRequest, GetJobRequest, GetJobResponse, JobRecord, JobState, Reason, SubmitJobRequest,
};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, sleep_until, timeout};
use tonic::{Code, Status};

use self::attempts::Attempts;
pub(crate) use self::attempts::Running;
use super::print::{self, EventWriter};
use super::{submit, summary};
use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::job_client::{self, Target};
use crate::render::outcome::RunOutcome;
use crate::signals::Signals;
use crate::{exit, watchdog};

/// After this time, the command explains why its tasks are waiting.
const EXPLAIN_AFTER: Duration = Duration::from_secs(3);
/// After this time, it says so if they can never start. Most jobs run by then, and save the call.
const CHECK_AFTER: Duration = Duration::from_millis(200);
/// How often the pull of an image is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout of the last call, so that the command does not hang at its end.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Options<'a> {
    pub(crate) name: &'a str,
    /// The command leaves as soon as the task runs.
    pub(crate) detach: bool,
    /// Set for a gang.
    pub(crate) max_restarts: Option<u32>,
    /// The output has error messages too, or an attempt goes on from the one before it. So each one's is written whole.
    pub(crate) is_log: bool,
    /// How long the tasks may wait for resources.
    pub(crate) timeout: Option<Duration>,
    /// How long this command waits for an allocator that is away.
    pub(crate) away: Duration,
}

/// Why a call or a stream has not led to the job's outcome.
enum Break {
    /// The allocator may come back.
    Away(String),
    Fatal(Failure),
}

#[derive(Debug)]
pub(crate) struct Attachment<'a> {
    client: &'a Client,
    events: &'a EventWriter,
    options: Options<'a>,
    signals: Signals,
    /// Its number is 0 until it is submitted.
    job: JobRecord,
    attempts: Attempts,
    /// Number of signals to stop.
    stops: u32,
    explain_at: Option<Instant>,
    place_by: Option<Instant>,
    away_since: Option<Instant>,
    /// This process's output is closed or full.
    unwritable: Option<io::Error>,
}

impl<'a> Attachment<'a> {
    pub(crate) fn new(
        client: &'a Client,
        events: &'a EventWriter,
        options: Options<'a>,
        signals: Signals,
    ) -> Self {
        let attempts = Attempts::new(client, events, &options);
        signal_forwarding::pass_on(client, &attempts.running.subscribe(), events);
        let (job, stops, explain_at, place_by, away_since, unwritable) = Default::default();
        Self {
            client,
            events,
            options,
            signals,
            job,
            attempts,
            stops,
            explain_at,
            place_by,
            away_since,
            unwritable,
        }
    }

    pub(crate) const fn job(&self) -> &JobRecord {
        &self.job
    }

    pub(crate) fn running(&self) -> watch::Receiver<Running> {
        self.attempts.running.subscribe()
    }

    pub(crate) const fn has_run(&self) -> bool {
        self.attempts.has_run
    }

    /// Whether the task itself has failed.
    pub(crate) fn has_failed(&self, ending: &RunOutcome) -> bool {
        self.job.started_ms.is_some() && self.stops == 0 && ending.code != exit::OK
    }

    /// Submits the job and follows it to its end, across restarts of the allocator. [`Self::leave`] must follow.
    pub(crate) async fn run(&mut self, request: SubmitJobRequest) -> Result<RunOutcome, Failure> {
        self.begin_to_wait();
        loop {
            let why = match self.session(&request).await {
                Ok(ending) => return Ok(ending),
                Err(Break::Fatal(failure)) => return Err(failure),
                Err(Break::Away(why)) => why,
            };
            if let Some(ending) = self.away(&why).await? {
                return Ok(ending);
            }
        }
    }

    /// Cancels what is left of the job, with this command's exit code as its result. If the allocator does not answer,
    /// the watchdog goes on trying.
    pub(crate) async fn leave(&self, exit_code: Option<u8>) {
        let is_over = self.job.number == 0 || self.job.state().is_final();
        if is_over || matches!(timeout(LEAVE_TIMEOUT, self.cancel(exit_code)).await, Ok(Ok(()))) {
            watchdog::dismiss();
        }
    }

    /// Lasts as long as one connection to the allocator.
    async fn session(&mut self, submission: &SubmitJobRequest) -> Result<RunOutcome, Break> {
        if self.job.number == 0 {
            let job = self.client.jobs().submit_job(submission.clone()).await;
            let job = job.map_err(|status| self.broken(submit::ACTION, &status))?;
            self.job = job.into_inner();
            watchdog::watch(self.job.number, self.job.submitted_ms);
        }
        let job = Some(job_client::exactly(self.job.number, self.job.submitted_ms));
        let request = GetJobRequest { job, attach: true, with_specification: false };
        let updates = self.client.jobs().watch_job(request).await;
        let mut updates =
            updates.map_err(|status| self.broken("cannot follow the job", &status))?.into_inner();
        let (id, again) = (&self.job.framework_id, self.away_since.take().map_or("", |_| "again "));
        let text = format!("subscribed {again}as framework {id}");
        self.events.detail("subscribed", &text, json!({ "framework_id": id }));
        if self.attempts.is_cancelled {
            self.cancel(None).await?;
        }
        let tasks =
            submission.specification.iter().flat_map(|it| &it.job).flat_map(|job| &job.tasks);
        let has_image = tasks.flat_map(|one| &one.task).any(|task| task.image().is_some());
        let mut progress = interval_at(Instant::now() + EXPLAIN_AFTER, PROGRESS_INTERVAL);
        progress.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut check_at = Some(Instant::now() + CHECK_AFTER);
        loop {
            let is_waiting = !self.attempts.is_launched();
            let ending = tokio::select! {
                // What the allocator has sent comes before a timeout.
                biased;
                signal = self.signals.next() => self.stop(signal).await?,
                error = self.attempts.followers.unwritable() => {
                    self.unwritable.get_or_insert(error);
                    self.attempts.is_cancelled = true;
                    self.cancel(None).await.map(|()| None)?
                }
                update = updates.message() => match update {
                    Ok(Some(update)) => self.update(update),
                    // A stream that breaks may have any code.
                    _ => return Err(Break::Away("its stream broke".to_owned())),
                },
                () = at(check_at), if is_waiting && self.explain_at.is_some() => {
                    check_at = None;
                    if let Some(why) = print::why_it_never_starts(self.client, self.job.number).await {
                        self.explain_at = None;
                        self.events.why(&why);
                    }
                    None
                }
                () = at(self.explain_at), if is_waiting => {
                    self.explain_at = None;
                    print::why_it_waits(self.client, self.job.number).await.inspect(|why| self.events.why(why));
                    None
                }
                _ = progress.tick(), if has_image && !is_waiting && self.attempts.is_staging() => {
                    let why = print::why_it_waits(self.client, self.job.number).await;
                    why.inspect(|why| self.events.say("pulling", &why.summary, json!({ "summary": why.summary })));
                    None
                }
                () = at(self.place_by), if is_waiting => return Err(Break::Fatal(self.not_placed())),
            };
            if let Some(ending) = ending {
                return self.finish(ending).await.map_err(Break::Fatal);
            }
        }
    }

    /// Returns the outcome once there is one.
    fn update(&mut self, update: GetJobResponse) -> Option<RunOutcome> {
        let was_launched = self.attempts.is_launched();
        self.job = update.job?;
        self.attempts.update(&self.job, &update.tasks);
        if self.options.detach && self.attempts.has_run && !self.attempts.is_cancelled {
            return Some(RunOutcome::quiet(exit::OK));
        }
        if self.job.state().is_final() {
            return Some(self.outcome());
        }
        // Nobody should leave behind a task that has never started, and that would try for ever.
        if self.options.detach && self.job.state() == JobState::Failing {
            return self.attempts.outcome(None);
        }
        if was_launched && !self.attempts.is_launched() {
            self.begin_to_wait();
        }
        if self.attempts.has_run {
            self.place_by = None;
        }
        None
    }

    fn outcome(&self) -> RunOutcome {
        let decisive = self.job.result.as_ref().and_then(|result| result.attempt.as_deref());
        let has_succeeded = self.job.state() == JobState::Succeeded;
        // Others may have cancelled it between two attempts.
        let is_true =
            |it: &RunOutcome| self.attempts.is_cancelled || (it.code == exit::OK) == has_succeeded;
        let is_about_files = self.job.result.as_ref().is_some_and(|it| !it.problem.is_empty())
            || has_succeeded && !self.job.input_warnings.is_empty();
        let of_attempt = if is_about_files { None } else { self.attempts.outcome(decisive) };
        let mut ending = of_attempt.filter(is_true).unwrap_or_else(|| {
            summary::outcome(&Target { job: self.job.clone(), task: None, ..Target::default() })
        });
        if self.job.cancelled_by.is_empty()
            && decisive.is_some_and(|it| it.reason() == Reason::FrameworkRemoved)
        {
            let text =
                "`--away 2h` keeps a task running while this command is disconnected for that long";
            ending.hint.get_or_insert(text.into());
        }
        ending
    }

    /// Waits for the rest of the output. If some of it is missing, `ending` is no success any more.
    async fn finish(&mut self, mut ending: RunOutcome) -> Result<RunOutcome, Failure> {
        if self.job.state().is_final() {
            self.attempts.end();
            tokio::select! {
                biased;
                drained = self.attempts.followers.drain() => match drained {
                    Ok(None) => {}
                    Ok(Some(missing)) => {
                        self.events.say("output_incomplete", &missing, json!({ "reason": missing }));
                        ending = ending.without_all_output();
                    }
                    Err(error) => self.unwritable = Some(error),
                },
                _ = self.signals.next() => ending = ending.without_all_output(),
            }
        }
        let unwritable = |source| Err(Failure::Io { action: "cannot write the output", source });
        self.unwritable.take().map_or(Ok(ending), unwritable)
    }

    fn begin_to_wait(&mut self) {
        let now = Instant::now();
        self.explain_at = Some(now + EXPLAIN_AFTER);
        self.place_by = self.options.timeout.and_then(|timeout| now.checked_add(timeout));
    }

    fn not_placed(&self) -> Failure {
        Failure::not_placed(self.options.name, self.options.timeout)
    }

    /// Handles a signal: the first one leaves the tasks their grace period, the second kills them at once.
    async fn stop(&mut self, signal: i32) -> Result<Option<RunOutcome>, Break> {
        self.stops += 1;
        self.attempts.is_cancelled = true;
        if !self.attempts.is_launched() {
            return Ok(Some(self.withdrawn(signal)));
        }
        let (event, text) = match (self.options.max_restarts, self.stops) {
            (None, 1) => ("stopping", "stopping the task; Ctrl-C again kills it at once"),
            (None, _) => ("killing", "killing the task; Ctrl-C again does not wait for it"),
            (_, 1) => ("stopping", "stopping all tasks; Ctrl-C again kills them at once"),
            _ => ("stopping", "killing all tasks; Ctrl-C again does not wait for them"),
        };
        self.events.say(event, text, json!({}));
        self.cancel(None).await.map(|()| None)
    }

    fn withdrawn(&self, signal: i32) -> RunOutcome {
        match self.attempts.has_run {
            true => RunOutcome::quiet(exit::of_signal(signal)),
            false => RunOutcome::withdrawn(signal),
        }
    }

    async fn cancel(&self, exit_code: Option<u8>) -> Result<(), Break> {
        let request = CancelJobRequest {
            job: Some(job_client::exactly(self.job.number, self.job.submitted_ms)),
            grace_ms: (self.stops > 1).then_some(0),
            exit_code: exit_code.map(u32::from),
        };
        match self.client.jobs().cancel_job(request).await {
            // With this code, it has just finished.
            Err(status) if status.code() != Code::InvalidArgument => {
                Err(self.broken("cannot cancel the job", &status))
            }
            _ => Ok(()),
        }
    }

    fn broken(&self, action: &'static str, status: &Status) -> Break {
        match self.client.failure(action, status, Subject::Nothing) {
            failure if failure.is_temporary() => Break::Away(failure.to_string()),
            failure => Break::Fatal(failure),
        }
    }

    /// Pauses before the next session, unless the job's lease has expired by now.
    async fn away(&mut self, why: &str) -> Result<Option<RunOutcome>, Failure> {
        let is_launched = self.attempts.is_launched();
        let (what, goes) = match self.options.max_restarts {
            None => ("the task", "keeps running"),
            Some(_) => ("the tasks", "keep running"),
        };
        let since = self.away_since.get_or_insert_with(|| {
            let effect = if is_launched { format!("; {what} {goes}") } else { String::new() };
            let text = format!("the allocator is gone ({why}), trying again{effect}");
            self.events.say("disconnected", &text, json!({ "reason": why }));
            Instant::now()
        });
        let abandoned = Failure::abandoned(self.client, self.options.name, since.elapsed());
        if since.elapsed() > self.options.away {
            return Err(abandoned);
        }
        let signal = tokio::select! {
            () = sleep(submit::RETRY) => return Ok(None),
            () = at(self.place_by), if !is_launched => return Err(self.not_placed()),
            signal = self.signals.next() => signal,
        };
        self.stops += 1;
        self.attempts.is_cancelled = true;
        if !is_launched {
            return Ok(Some(self.withdrawn(signal)));
        } else if self.stops > 1 {
            return Err(abandoned);
        }
        self.events.say(
            "stopping",
            &format!("{what} will be stopped when the allocator is back"),
            json!({}),
        );
        Ok(None)
    }
}

async fn at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => pending().await,
    }
}
