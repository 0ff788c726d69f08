//! What every launch of a job tells its node, whoever has made it: the job's number, outputs and credential.
//!
//! The credential's secret is derived from the cluster's key and the job's framework, and is not stored.
//!
//! | what happens | what follows |
//! |---|---|
//! | the allocator restarts, or another one takes over | it derives the same secrets before it answers anybody |
//! | the job finishes | its credential is forgotten; a retry has another framework, and so another one |
//! | the cluster's key is replaced | tasks that run already cannot call the allocator any more |

use super::JobTable;
use headroom_allocator_core::effect::{AgentOrder, Effect};
use headroom_proto::v1::{JobContext, JobKind, JobRecord, TaskInfo};
use headroom_tls::{Fingerprint, Key};
use prost::Message as _;
use std::{collections::BTreeMap, sync::Arc};

/// Those of the live jobs that have started.
#[derive(Debug, Default)]
pub(super) struct Credentials {
    cluster_key: Option<Key>,
    /// The fingerprint of the key that a job's secret stands for.
    by_job: BTreeMap<u64, String>,
    by_fingerprint: BTreeMap<String, u64>,
}

impl Credentials {
    /// Returns the job's secret. Services face the network and never finish, so they get none.
    fn issue(&mut self, job: &JobRecord) -> Option<String> {
        if job.state().is_final() || matches!(job.kind(), JobKind::Service | JobKind::Compose) {
            return None;
        }
        // The key comes last, so that nobody can extend the hash.
        let text = format!(
            "job {} {} {}",
            job.framework_id,
            job.submitted_ms,
            self.cluster_key.as_ref()?.pem()
        );
        let secret = Fingerprint::of(text.as_bytes()).to_string();
        if !self.by_job.contains_key(&job.number) {
            self.insert(job.number, Key::of_secret(&secret).ok()?.fingerprint().to_string());
        }
        Some(secret)
    }

    fn insert(&mut self, number: u64, fingerprint: String) {
        self.by_fingerprint.insert(fingerprint.clone(), number);
        self.by_job.insert(number, fingerprint);
    }

    pub(super) fn revoke(&mut self, number: u64) {
        if let Some(fingerprint) = self.by_job.remove(&number) {
            self.by_fingerprint.remove(&fingerprint);
        }
    }
}

impl JobTable {
    /// Gives jobs credentials, also those that run already.
    pub(crate) fn with_cluster_key(mut self, key: Key) -> Self {
        self.credentials.cluster_key = Some(key);
        for entry in self.jobs.values().filter(|entry| entry.record().started_ms.is_some()) {
            self.credentials.issue(entry.record());
        }
        self
    }

    /// The live job that the key with this fingerprint proves.
    pub(crate) fn proved_by(&self, fingerprint: &str) -> Option<&JobRecord> {
        Some(self.jobs.get(self.credentials.by_fingerprint.get(fingerprint)?)?.record())
    }

    pub(super) fn add_context(&mut self, effect: &mut Effect) {
        if let Effect::Agent(_, AgentOrder::Launch(order)) = effect
            && let Some(number) = self.of_framework(order.framework)
            && let Some(entry) = self.jobs.get(&number)
        {
            let secret = self.credentials.issue(entry.record()).unwrap_or_default();
            let job = Some(JobContext { number, outputs: entry.record().outputs.clone(), secret });
            // Protobuf merges messages that follow each other.
            Arc::make_mut(order)
                .payload
                .extend(TaskInfo { job, ..TaskInfo::default() }.encode_to_vec());
        }
    }
}
