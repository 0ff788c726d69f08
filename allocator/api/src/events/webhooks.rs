//! Posts events to the operator's URLs: in order, and at least once.

mod body;

use super::EventLog;
use headroom_allocator_service::{
    config::WebhookConfig,
    state::{history::now_ms, state_file},
};
use headroom_proto::v1::EventRecord;
use std::{
    collections::{BTreeMap, VecDeque},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};
use tokio::{sync::oneshot, task::JoinSet, time::sleep};
use tracing::{info, warn};
use ureq::{
    Agent,
    tls::{RootCerts, TlsConfig},
};

/// For each webhook. The oldest ones are dropped.
const MAX_UNDELIVERED: usize = 10_000;
/// Older events are dropped.
const MAX_UNDELIVERED_MS: u64 = 24 * 3_600_000;
const TIMEOUT: Duration = Duration::from_secs(10);
/// Slack takes one message a second. The pause doubles after each failure.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(16);
/// The receiver will never take this body. A wrong URL or secret is worth waiting for: the operator can fix it.
const BAD_BODY: [u16; 3] = [400, 413, 422];

#[derive(Debug, Default)]
pub struct WebhookStatus {
    /// The last request has failed.
    pub(crate) is_failing: AtomicBool,
    pub(crate) dropped_events: AtomicU64,
}

/// The status of each webhook, by its name.
#[derive(Clone, Debug, Default)]
pub struct Webhooks(pub(crate) BTreeMap<String, Arc<WebhookStatus>>);

impl Webhooks {
    /// They end with `tasks`.
    pub fn start(
        configs: &BTreeMap<String, WebhookConfig>,
        state_dir: &Path,
        log: &EventLog,
        tasks: &mut JoinSet<()>,
    ) -> Self {
        let start = |(name, config): (&String, &WebhookConfig)| {
            let cursor_file = state_dir.join(format!("webhook-{name}.json"));
            // A new webhook gets no old events.
            let read_id = state_file::read(&cursor_file).unwrap_or(log.events.borrow().last_id());
            let (status, queue) = Default::default();
            let (name, config) = (name.clone(), config.clone());
            let webhook = Webhook { name, config, cursor_file, read_id, queue, status };
            let entry = (webhook.name.clone(), Arc::clone(&webhook.status));
            tasks.spawn(webhook.run(log.clone()));
            entry
        };
        Self(configs.iter().map(start).collect())
    }
}

struct Webhook {
    name: String,
    config: WebhookConfig,
    /// Has the ID up to which nothing is left to deliver.
    cursor_file: PathBuf,
    read_id: u64,
    queue: VecDeque<EventRecord>,
    status: Arc<WebhookStatus>,
}

impl Webhook {
    async fn run(mut self, log: EventLog) {
        let (mut events, kinds) = (log.events.subscribe(), self.config.kinds());
        let (mut pause, mut saved_id) = (SHORTEST_PAUSE, None);
        loop {
            let is_first = saved_id.is_none();
            let done_id = self.queue.front().map_or(self.read_id, |next| next.id - 1);
            if saved_id.replace(done_id) != Some(done_id)
                && let Err(problem) = state_file::write(&self.cursor_file, &done_id).await
                && is_first
            {
                warn!(webhook = self.name, "{problem}; a restart may lose or repeat events");
            }
            if self.queue.is_empty() && !is_first && events.changed().await.is_err() {
                return;
            }
            {
                let all = events.borrow_and_update();
                self.queue.extend(
                    all.after(self.read_id)
                        .filter(|it| it.matches(&kinds) && !it.is_recovered)
                        .cloned(),
                );
                self.read_id = self.read_id.max(all.last_id());
            }
            self.drop_events(excess(&self.queue, now_ms()));
            if !self.queue.is_empty() {
                pause = match self.deliver().await {
                    true => SHORTEST_PAUSE,
                    false => LONGEST_PAUSE.min(pause * 2),
                };
                sleep(pause).await;
            }
        }
    }

    fn drop_events(&mut self, count: usize) {
        self.queue.drain(..count);
        self.status.dropped_events.fetch_add(count as u64, Relaxed);
    }

    /// Returns whether the queue has moved on.
    async fn deliver(&mut self) -> bool {
        let (count, body) = body::of(self.config.format, self.queue.make_contiguous());
        let answer = post(self.config.url.clone(), body.to_string()).await;
        let is_delivered = matches!(answer, Ok(200..300));
        let was_failing = self.status.is_failing.swap(!is_delivered, Relaxed);
        let webhook = &self.name;
        match answer {
            _ if is_delivered => {
                was_failing.then(|| info!(webhook, "the receiver takes events again"));
                self.queue.drain(..count);
            }
            Ok(status) if BAD_BODY.contains(&status) => {
                warn!(
                    webhook,
                    "dropped {count} events, because the receiver answers {status}; check the webhook's `format`"
                );
                self.drop_events(count);
            }
            failed => {
                let why = failed.map_or_else(|why| why, |status| format!("it answers {status}"));
                (!was_failing)
                    .then(|| warn!(webhook, "cannot post events, and will try again: {why}"));
                return false;
            }
        }
        true
    }
}

/// How many of the oldest events are beyond the bounds.
fn excess(queue: &VecDeque<EventRecord>, now_ms: u64) -> usize {
    let old = queue.iter().take_while(|it| now_ms.saturating_sub(it.time_ms) > MAX_UNDELIVERED_MS);
    old.count().max(queue.len().saturating_sub(MAX_UNDELIVERED))
}

/// Returns the status. It has a thread of its own, for which a shutdown does not wait.
async fn post(url: String, body: String) -> Result<u16, String> {
    let config = Agent::config_builder()
        .tls_config(TlsConfig::builder().root_certs(RootCerts::PlatformVerifier).build())
        .http_status_as_error(false)
        .max_redirects(0)
        .timeout_global(Some(TIMEOUT))
        .user_agent(concat!("headroom/", env!("CARGO_PKG_VERSION")));
    let (agent, (sender, answer)) = (config.build().new_agent(), oneshot::channel());
    let send = move || {
        let sent = agent.post(&url).content_type("application/json").send(body);
        let sent = sent.map_err(|error| error.to_string().replace(&url, "its URL"));
        let _ = sender.send(sent.map(|answer| answer.status().as_u16()));
    };
    thread::Builder::new()
        .name("headroom-webhook".into())
        .spawn(send)
        .map_err(|it| it.to_string())?;
    answer.await.map_err(|error| error.to_string())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_bounded_in_age_and_length() {
        let at = |time_ms| EventRecord { time_ms, ..EventRecord::default() };
        let queue: VecDeque<_> = (0..MAX_UNDELIVERED as u64 + 2).map(at).collect();
        assert_eq!((excess(&queue, 0), excess(&queue, MAX_UNDELIVERED_MS + 5)), (2, 5));
    }
}
