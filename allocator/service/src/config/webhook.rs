//! `[webhooks.NAME]`

use headroom_proto::events::{self as kinds, check_filters};
use headroom_types::names::name_error;
use serde::Deserialize;
use ureq::http::Uri;

/// Each has a queue, and a thread while it sends.
pub(super) const MAX_WEBHOOKS: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WebhookConfig {
    /// Where events are posted, by `http` or `https`. It is never logged, because it often is a secret.
    pub url: String,
    /// Kinds of events, or their first words. Default: `job.failed`, `job.failing`, `node.disconnected`.
    pub events: Option<Vec<String>>,
    /// The body of a request: `slack`, which also has the events for your own receiver, `discord` or `teams`.
    pub format: WebhookFormat,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    #[default]
    Slack,
    Discord,
    Teams,
}

impl WebhookConfig {
    pub fn kinds(&self) -> Vec<String> {
        let default =
            [kinds::JOB_FAILED, kinds::JOB_FAILING, kinds::NODE_DISCONNECTED, kinds::EVENTS_GAP];
        self.events.clone().unwrap_or_else(|| default.map(str::to_owned).into())
    }

    pub(super) fn check(&self, name: &str) -> Result<(), String> {
        if let Some(problem) = name_error(name) {
            return Err(format!("its name {problem}"));
        }
        let url = self.url.parse::<Uri>().ok().filter(|url| url.host().is_some());
        if !matches!(url.as_ref().and_then(Uri::scheme_str), Some("http" | "https")) {
            return Err("needs a `url` such as \"https://example.com/hook\"".to_owned());
        }
        match self.kinds() {
            kinds if kinds.is_empty() => {
                Err("`events` is empty; leave it out for the default".into())
            }
            kinds => check_filters(&kinds).map_err(|problem| format!("in `events`, {problem}")),
        }
    }
}
