//! The driver's link to the master: subscribes, reads events, sends calls, and connects again after
//! a loss.
//!
//! Calls wait while there is no master, so that a KILL is not lost with a connection.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use hyper::header::HeaderValue;
use prost::Message;
use tokio::{
    sync::mpsc::{Receiver, Sender},
    time::{Instant, sleep},
};

use crate::{
    http::{Failure, Http, Stream},
    launch,
    wire::{Body, Call, ErrorMessage, Event, Subscribe},
};

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// How long the first subscription is tried. Later ones are tried until the driver stops.
const FIRST_CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// A connection is lost after this many missed heartbeats.
const HEARTBEATS_MISSED_MAX: f64 = 5.0;
/// Of masters that do not name their interval; Mesos' default.
const HEARTBEAT_S: f64 = 15.0;

/// What the thread with the callbacks learns.
#[derive(Debug)]
pub(crate) enum Notice {
    Event(Event),
    Disconnected,
}

pub(crate) struct Link {
    pub(crate) http: Http,
    /// As [`crate::place`] has them.
    pub(crate) masters: Vec<String>,
    /// What the framework last said of itself.
    pub(crate) framework: Subscribe,
    /// An encoded FrameworkID, once there is one.
    pub(crate) framework_id: Option<Vec<u8>>,
    /// Ends with the driver.
    pub(crate) calls: Receiver<Call>,
    /// The call whose answer is missing.
    pub(crate) unanswered: Option<Call>,
    pub(crate) notices: Sender<Notice>,
    /// Whether the framework ends with the driver.
    pub(crate) teardown: Arc<AtomicBool>,
}

impl Link {
    /// Runs until the driver stops, or until no further attempt makes sense.
    pub(crate) async fn run(mut self) {
        let (start, mut pause) = (Instant::now(), PAUSE_MIN);
        let masters = self.masters.clone();
        // Those that do not lead redirect to the one that does.
        for master in masters.iter().cycle() {
            let failure = match self.subscribe(master).await {
                Ok((stream, timeout)) => {
                    let since = Instant::now();
                    let Err(failure) = self.serve(stream, timeout).await else { return };
                    // A master that breaks each connection at once is asked ever less often.
                    if since.elapsed() > PAUSE_MAX {
                        pause = PAUSE_MIN;
                    }
                    self.notices.send(Notice::Disconnected).await.ok();
                    failure
                }
                Err(failure) => failure,
            };
            let is_late = self.framework_id.is_none() && start.elapsed() > FIRST_CONNECT_TIMEOUT;
            if failure.is_final() || is_late {
                let message = failure.to_string();
                let error = Event::Error(ErrorMessage { message });
                self.notices.send(Notice::Event(error)).await.ok();
                return;
            }
            eprintln!("libmesos: {failure}; next attempt in {pause:?}");
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Returns the stream, and how long it may be silent.
    async fn subscribe(&mut self, master: &str) -> Result<(Stream, Duration), Failure> {
        if ["zk:", "zks:", "file:"].iter().any(|scheme| master.starts_with(scheme)) {
            // Without user and password.
            let masters = self.masters.join(",");
            let place = masters.rsplit('@').next().unwrap_or_default();
            return Err(Failure::ZooKeeper(place.to_owned()));
        }
        let call = subscription(&self.framework, self.framework_id.clone());
        let mut stream = self.http.subscribe(master, &call).await?;
        let silence_max = Duration::from_secs_f64(HEARTBEATS_MISSED_MAX * HEARTBEAT_S);
        loop {
            match stream.next(silence_max).await? {
                Some(Event::Subscribed(subscribed)) => {
                    self.framework_id = Some(subscribed.framework_id.clone());
                    let interval_s = subscribed.heartbeat_interval_seconds;
                    let interval_s = interval_s.filter(|s| (0.1..1e6).contains(s));
                    let silence_max_s = HEARTBEATS_MISSED_MAX * interval_s.unwrap_or(HEARTBEAT_S);
                    self.notices.send(Notice::Event(Event::Subscribed(subscribed))).await.ok();
                    return Ok((stream, Duration::from_secs_f64(silence_max_s)));
                }
                Some(Event::Error(error)) => return Err(Failure::Rejected(error.message)),
                _ => {}
            }
        }
    }

    /// Passes events and calls on. Ends without a failure when the driver stops.
    async fn serve(&mut self, mut stream: Stream, silence_max: Duration) -> Result<(), Failure> {
        let to = (stream.master.clone(), stream.id.take());
        let notices = self.notices.clone();
        tokio::select! {
            failure = read(&mut stream, silence_max, &notices) => return Err(failure),
            result = self.send_calls(&to) => result?,
        }
        if self.teardown.load(Ordering::SeqCst) {
            self.send(&to, &Call::TEARDOWN).await?;
        }
        Ok(())
    }

    /// Sends calls in their order until the driver stops.
    async fn send_calls(&mut self, to: &(String, Option<HeaderValue>)) -> Result<(), Failure> {
        // The master may have done the call before the connection broke.
        self.unanswered = self.unanswered.take().and_then(launch::repeated);
        loop {
            if let Some(call) = self.unanswered.clone() {
                match self.send(to, &call).await {
                    Err(failure) if !failure.is_final() => return Err(failure),
                    Err(failure) => {
                        eprintln!("libmesos: {failure}");
                        for update in launch::lost(&call, &failure.to_string()) {
                            self.notices.send(Notice::Event(Event::Update(update))).await.ok();
                        }
                    }
                    Ok(()) => {}
                }
            }
            self.unanswered = None;
            self.unanswered = self.calls.recv().await;
            if self.unanswered.is_none() {
                return Ok(());
            }
        }
    }

    async fn send(
        &mut self,
        to: &(String, Option<HeaderValue>),
        call: &Call,
    ) -> Result<(), Failure> {
        if let Some(Body::UpdateFramework(framework)) = &call.body {
            self.framework = framework.clone();
            let update = described(framework, self.framework_id.clone()).0;
            let call = Call::from(Body::UpdateFramework(update));
            return self.http.call(to, &call.of(self.framework_id.clone())).await;
        }
        self.http.call(to, &call.clone().of(self.framework_id.clone())).await
    }
}

/// Passes events on until the stream ends.
async fn read(stream: &mut Stream, silence_max: Duration, notices: &Sender<Notice>) -> Failure {
    loop {
        match stream.next(silence_max).await {
            Ok(Some(Event::Error(error))) => return Failure::Rejected(error.message),
            // The channel is closed after an abort. The link ends soon after.
            Ok(Some(event)) => drop(notices.send(Notice::Event(event)).await),
            Ok(None) => {}
            Err(failure) => return failure,
        }
    }
}

fn subscription(framework: &Subscribe, framework_id: Option<Vec<u8>>) -> Call {
    let (framework, id) = described(framework, framework_id);
    Call::from(Body::Subscribe(framework)).of(id)
}

/// The framework keeps its id: as the one in its description, if it has one.
fn described(framework: &Subscribe, framework_id: Option<Vec<u8>>) -> (Subscribe, Option<Vec<u8>>) {
    #[derive(Message)]
    struct Id {
        #[prost(bytes = "vec", optional, tag = "3")]
        id: Option<Vec<u8>>,
    }
    let info = &framework.framework_info[..];
    let id = framework_id.or_else(|| Id::decode(info).ok()?.id);
    // Fields at the end replace earlier ones.
    let framework_info = [info, &Id { id: id.clone() }.encode_to_vec()].concat();
    (Subscribe { framework_info, ..framework.clone() }, id)
}
