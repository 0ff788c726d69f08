//! The state of a MesosSchedulerDriver: what its native methods do, without Java.

use std::{
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
        mpsc as std_mpsc,
    },
    thread,
    time::Duration,
};

use tokio::sync::{
    Notify,
    mpsc::{self, Receiver, Sender},
};

use crate::{
    encryption,
    http::Http,
    link::{Link, Notice},
    place,
    wire::{Call, Subscribe},
};

/// Calls that may wait for the master. Further ones are dropped, and the log says so.
const CALLS_MAX: usize = 10_000;
/// Events that may wait for the framework. Then the master has to wait, too.
const NOTICES_MAX: usize = 100;
/// How long `stop` waits until the master has all calls and the TEARDOWN.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// `Protos.Status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    NotStarted = 1,
    Running = 2,
    Aborted = 3,
    Stopped = 4,
}

/// What a driver is made of.
pub(crate) struct Settings {
    pub(crate) master: String,
    /// What the framework says of itself.
    pub(crate) framework: Subscribe,
    /// An encoded Credential.
    pub(crate) credential: Option<Vec<u8>>,
    /// Whether the driver acknowledges updates by itself.
    pub(crate) acknowledges: bool,
}

pub(crate) struct Driver {
    pub(crate) settings: Settings,
    state: Mutex<State>,
    ended: Condvar,
}

struct State {
    status: Status,
    /// Whether a callback reports an error to the framework. `join` waits for it, because programs
    /// often end after `join`.
    reports_error: bool,
    connection: Option<Connection>,
}

/// The driver's end of its link.
struct Connection {
    calls: Sender<Call>,
    teardown: Arc<AtomicBool>,
    abandon: Arc<Notify>,
    /// Is closed when the link has ended.
    ended: std_mpsc::Receiver<()>,
}

impl Driver {
    pub(crate) fn new(settings: Settings) -> Self {
        let state = Mutex::new(State {
            status: Status::NotStarted,
            reports_error: false,
            connection: None,
        });
        Self { settings, state, ended: Condvar::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn status(&self) -> Status {
        self.state().status
    }

    /// Starts the link. Returns what the callbacks have to read, unless the driver ran before.
    pub(crate) fn start(&self) -> std::io::Result<Option<Receiver<Notice>>> {
        let mut state = self.state();
        if state.status != Status::NotStarted {
            return Ok(None);
        }
        let (calls, called) = mpsc::channel(CALLS_MAX);
        let (notices, noticed) = mpsc::channel(NOTICES_MAX);
        let (teardown, abandon) = (Arc::default(), Arc::<Notify>::default());
        let masters = place::masters(&self.settings.master, encryption::is_default());
        let encrypts = masters.iter().any(|master| place::is_encrypted(master));
        let link = Link {
            http: Http::new(self.settings.credential.as_deref(), encrypts)?,
            masters,
            framework: self.settings.framework.clone(),
            framework_id: None,
            calls: called,
            unanswered: None,
            notices,
            teardown: Arc::clone(&teardown),
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (alive, ended) = std_mpsc::channel();
        let abandoned = Arc::clone(&abandon);
        thread::Builder::new().name("mesos-link".into()).spawn(move || {
            let _alive: std_mpsc::Sender<()> = alive;
            runtime.block_on(async {
                tokio::select! {
                    () = link.run() => {}
                    () = abandoned.notified() => {}
                }
            });
            // Not to wait for a name server.
            runtime.shutdown_background();
        })?;
        state.connection = Some(Connection { calls, teardown, abandon, ended });
        state.status = Status::Running;
        Ok(Some(noticed))
    }

    /// Queues a call: frameworks call under locks that their callbacks need. A driver that does not
    /// run ignores it.
    pub(crate) fn call(&self, call: Call) -> Status {
        let state = self.state();
        if let Some(connection) = &state.connection
            && let Err(mpsc::error::TrySendError::Full(call)) = connection.calls.try_send(call)
        {
            eprintln!("libmesos: {CALLS_MAX} calls wait for the master; dropped a {}", call.name());
        }
        state.status
    }

    /// Ends the driver. The framework and its tasks end too, unless another driver takes over.
    pub(crate) fn stop(&self, failover: bool) -> Status {
        let mut state = self.state();
        let before = state.status;
        if !matches!(before, Status::Running | Status::Aborted) {
            return before;
        }
        state.status = Status::Stopped;
        let connection = state.connection.take();
        drop(state);
        self.ended.notify_all();
        if let Some(connection) = connection {
            let Connection { calls, teardown, abandon, ended } = connection;
            teardown.store(!failover, Ordering::SeqCst);
            drop(calls);
            // An error means that the link has ended or that the time has elapsed.
            ended.recv_timeout(STOP_TIMEOUT).ok();
            abandon.notify_one();
        }
        if before == Status::Aborted { before } else { Status::Stopped }
    }

    /// Ends callbacks and calls, but not the framework.
    pub(crate) fn abort(&self) -> Status {
        self.abort_while(false)
    }

    /// Aborts before a callback reports the error. `join` returns after the next [`Self::abort`].
    pub(crate) fn abort_with_error(&self) {
        self.abort_while(true);
    }

    fn abort_while(&self, reports_error: bool) -> Status {
        let mut state = self.state();
        if state.status == Status::Running {
            state.status = Status::Aborted;
        }
        state.reports_error = reports_error;
        self.ended.notify_all();
        if let Some(connection) = state.connection.take() {
            connection.abandon.notify_one();
        }
        state.status
    }

    /// Waits until the driver does not run any more.
    pub(crate) fn join(&self) -> Status {
        let state = self.state();
        let is_busy = |state: &mut State| state.status == Status::Running || state.reports_error;
        let state = self.ended.wait_while(state, is_busy);
        state.unwrap_or_else(PoisonError::into_inner).status
    }
}
