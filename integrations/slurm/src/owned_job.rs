//! The job of `srun` or `salloc`, which lasts no longer than that command.

use crate::{
    Watchdog,
    cluster::{Cluster, selector},
    error::Error,
    job::{Filter, Job, Row, State},
};
use headroom_client::exit_code;
use headroom_proto::v1::{CancelJobRequest, JobRecord, Reason};
use nix::sys::signal::Signal;
use std::time::Duration;
use tokio::{
    signal::unix::{self, SignalKind},
    time::timeout,
};

/// A job that starts sooner is not reported as queued.
pub(crate) const QUIET_WAIT: Duration = Duration::from_secs(2);
const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);

/// Those that stop a command.
pub(crate) struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    hangup: unix::Signal,
}

impl Signals {
    pub(crate) fn listen() -> Result<Self, Error> {
        let listen = |kind| unix::signal(kind).map_err(Error::io("cannot handle signals"));
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: listen(SignalKind::hangup())?,
        })
    }

    pub(crate) async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv() => Signal::SIGINT,
            _ = self.terminate.recv() => Signal::SIGTERM,
            _ = self.hangup.recv() => Signal::SIGHUP,
        }
    }

    /// Does `work` until a signal stops this command.
    pub(crate) async fn interrupt<T>(
        &mut self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        tokio::select! {
            done = work => done,
            signal = self.next() => Err(Error::Exit(exit_code::of_signal(signal as i32))),
        }
    }

    pub(crate) async fn next_interrupt(&mut self) {
        self.interrupt.recv().await;
    }
}

pub(crate) struct OwnedJob<'a> {
    cluster: &'a Cluster,
    job: &'a JobRecord,
    watchdog: Watchdog,
    pub(crate) signals: Signals,
}

impl<'a> OwnedJob<'a> {
    /// From here on, the job is cancelled if this command is killed.
    pub(crate) fn new(
        cluster: &'a Cluster,
        job: &'a JobRecord,
        watchdog: Watchdog,
    ) -> Result<Self, Error> {
        (watchdog.watch)(job.number, job.submitted_ms);
        Ok(Self { cluster, job, watchdog, signals: Signals::listen()? })
    }

    /// Fails only if the allocator is unreachable: the job may have finished already.
    pub(crate) async fn cancel(&self) -> Result<(), Error> {
        let job = Some(selector(self.job, None));
        let cancel = CancelJobRequest { job, ..CancelJobRequest::default() };
        match self.cluster.call(async |client| client.jobs().cancel_job(cancel.clone()).await).await
        {
            Err(error @ Error::Unreachable(_)) => Err(error),
            _ => Ok(()),
        }
    }

    /// Cancels the job if the command has failed, and leaves that to the watchdog if the allocator is unreachable.
    pub(crate) async fn release(self, done: Result<u8, Error>) -> Result<u8, Error> {
        if done.is_ok() || matches!(timeout(CANCEL_TIMEOUT, self.cancel()).await, Ok(Ok(()))) {
            (self.watchdog.dismiss)();
        }
        done
    }
}

pub(crate) fn queued_note(job: &JobRecord) -> String {
    format!("job {} queued and waiting for resources", job.number)
}

/// `None`: the job has not finished.
pub(crate) async fn final_row(
    cluster: &Cluster,
    job: Option<JobRecord>,
) -> Result<Option<Row>, Error> {
    let Some(job) = job.filter(|job| job.state().is_final()).and_then(Job::of) else {
        return Ok(None);
    };
    Filter::default().rows(cluster, vec![job]).await?.pop().ok_or(Error::UnknownJob).map(Some)
}

pub(crate) fn explain_end(row: &Row) -> String {
    let message = match &row.attempt {
        Some(attempt) if attempt.reason() == Reason::Preempted => "it was preempted",
        Some(attempt) if row.state != State::Timeout => &attempt.message,
        _ => "",
    };
    let text = format!("job {} is {}; {message}", row.job.record.number, row.state.long());
    text.trim_end_matches([';', ' ']).to_owned()
}
