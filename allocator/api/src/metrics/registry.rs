//! The metrics of one scrape.

use prometheus_client::{encoding::text, registry};
use std::fmt;

#[derive(Debug)]
pub(crate) struct Registry {
    metrics: registry::Registry,
    /// Name, type and help of each. A scrape omits those without values, and the reference must not.
    #[cfg(test)]
    pub(super) described: Vec<[String; 3]>,
}

impl Registry {
    pub(super) fn new() -> Self {
        Self {
            metrics: registry::Registry::with_prefix("headroom"),
            #[cfg(test)]
            described: Vec::new(),
        }
    }

    pub(super) fn register(&mut self, name: &str, help: &str, metric: impl registry::Metric) {
        #[cfg(test)]
        self.described.push([name, metric.metric_type().as_str(), help].map(str::to_owned));
        self.metrics.register(name, help, metric);
    }

    pub(super) fn encode(&self) -> Result<String, fmt::Error> {
        let mut text = String::new();
        text::encode(&mut text, &self.metrics)?;
        Ok(text)
    }
}
