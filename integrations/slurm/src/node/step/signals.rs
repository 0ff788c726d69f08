//! The signals that `srun` gets. When its job is cancelled or at its time limit, the tasks get SIGTERM directly. If `srun`
//! passed its own on too, a task's handler would run again while it saves.

use crate::node::{job_dir::Allocation, step_list::FORWARDED};
use nix::sys::signal::Signal;
use signal_hook::iterator::{SignalsInfo, exfiltrator::WithOrigin};
use std::{io, thread, time::Instant};
use tokio::sync::mpsc;

pub(super) struct Signals {
    /// Each with the time at which all tasks of the job have got it, if they have.
    received: mpsc::Receiver<(Signal, Option<Instant>)>,
    tasks_started: Option<Instant>,
}

impl Signals {
    /// `is_part`: the runner has started this `srun` for another one, and sends it only that one's signals.
    pub(super) fn listen(job: &Allocation, is_part: bool) -> io::Result<Self> {
        let supervisor = job.supervisor;
        let runner = if is_part { None } else { job.runner };
        let signals_all = move |pid: i32, uid: u32| {
            // All processes outside of the job's PID namespace have the ID 0.
            Some(pid) == runner || Some(pid) == supervisor && (pid != 0 || uid == 0)
        };
        let mut origins = SignalsInfo::<WithOrigin>::new(FORWARDED.map(|it| it as i32))?;
        let (sender, received) = mpsc::channel(FORWARDED.len());
        thread::Builder::new().spawn(move || {
            for origin in origins.forever() {
                let Ok(signal) = Signal::try_from(origin.signal) else { continue };
                let is_for_all = signal == Signal::SIGTERM
                    && origin.process.is_some_and(|it| signals_all(it.pid, it.uid));
                let _ = sender.blocking_send((signal, is_for_all.then(Instant::now)));
            }
        })?;
        Ok(Self { received, tasks_started: None })
    }

    pub(super) fn note_start_of_tasks(&mut self) {
        self.tasks_started = Some(Instant::now());
    }

    /// The next one that the tasks have not got.
    pub(super) async fn next(&mut self) -> Option<Signal> {
        loop {
            let (signal, sent_to_all) = self.received.recv().await?;
            if sent_to_all.zip(self.tasks_started).is_none_or(|(sent, started)| sent < started) {
                return Some(signal);
            }
        }
    }
}
