//! Asks a service again and again how long its answer takes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use ureq::{
    Agent,
    tls::{RootCerts, TlsConfig},
};

use crate::failure::Failure;
use headroom_trial::window::Answers;

/// Between two requests.
const PAUSE: Duration = Duration::from_millis(50);
/// A later answer is a failure, and counts with this time.
const TIMEOUT: Duration = Duration::from_secs(5);
/// After a change, caches and queues need a moment.
const SETTLING: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Heard {
    /// Since the window began. `None`: answers do not count now.
    since: Option<Instant>,
    answers_ms: Vec<f64>,
    failed: usize,
}

/// A thread that asks until this is dropped.
#[derive(Debug)]
pub(super) struct Probe(Arc<Mutex<Heard>>);

impl Probe {
    /// # Errors
    /// The service does not answer the first request.
    pub(super) fn start(url: &str) -> Result<Self, Failure> {
        let agent: Agent = Agent::config_builder()
            .timeout_global(Some(TIMEOUT))
            .http_status_as_error(true)
            .tls_config(TlsConfig::builder().root_certs(RootCerts::PlatformVerifier).build())
            .build()
            .into();
        ask(&agent, url).map_err(|error| {
            Failure::Usage(format!(
                "--probe {url} does not answer: {error}; give an address that does"
            ))
        })?;
        let heard = Arc::new(Mutex::new(Heard::default()));
        let (shared, url) = (Arc::downgrade(&heard), url.to_owned());
        thread::spawn(move || {
            while let Some(heard) = shared.upgrade() {
                let began = Instant::now();
                let answer = ask(&agent, &url);
                let mut heard = lock(&heard);
                if heard.since.is_some_and(|since| began >= since + SETTLING) {
                    match answer {
                        Ok(()) => heard.answers_ms.push(began.elapsed().as_secs_f64() * 1e3),
                        Err(_) => {
                            heard.failed += 1;
                            heard.answers_ms.push(TIMEOUT.as_secs_f64() * 1e3);
                        }
                    }
                }
                drop(heard);
                thread::sleep(PAUSE);
            }
        });
        Ok(Self(heard))
    }

    /// A window begins.
    pub(super) fn begin(&self) {
        *lock(&self.0) = Heard { since: Some(Instant::now()), ..Heard::default() };
    }

    /// The window's answers.
    pub(super) fn take(&self) -> Answers {
        let Heard { mut answers_ms, failed, .. } = std::mem::take(&mut *lock(&self.0));
        answers_ms.sort_by(f64::total_cmp);
        let at = |share: f64| {
            let last = answers_ms.len().checked_sub(1)?;
            answers_ms.get((last as f64 * share).round() as usize).copied()
        };
        Answers { count: answers_ms.len(), failed, p50_ms: at(0.5), p95_ms: at(0.95) }
    }
}

fn lock(heard: &Mutex<Heard>) -> MutexGuard<'_, Heard> {
    heard.lock().unwrap_or_else(PoisonError::into_inner)
}

fn ask(agent: &Agent, url: &str) -> Result<(), ureq::Error> {
    agent.get(url).call()?.body_mut().read_to_vec().map(|_| ())
}
