//! The credentials of live jobs. A secret is derived from the cluster's key and the job's framework, and is not stored.
//!
//! | what happens | what follows |
//! |---|---|
//! | the allocator restarts, or another one takes over | it derives the same secrets before it answers anybody |
//! | the job finishes | its credential is forgotten; a retry has another framework, and so another one |
//! | the cluster's key is replaced | tasks that run already cannot call the allocator any more |

use headroom_jobs::{job::Job, spec::Kind};
use headroom_tls::{Fingerprint, Key};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Credentials {
    cluster_key: Option<Key>,
    /// A job's secret, and the fingerprint of the key that it stands for.
    by_job: BTreeMap<u64, (String, String)>,
    by_fingerprint: BTreeMap<String, u64>,
}

impl Credentials {
    pub(super) fn new(cluster_key: Key) -> Self {
        Self { cluster_key: Some(cluster_key), ..Self::default() }
    }

    pub(super) const fn cluster_key(&self) -> Option<&Key> {
        self.cluster_key.as_ref()
    }

    /// Returns the job's secret. Services face the network and never finish, so theirs is empty.
    pub(super) fn issue(&mut self, job: &Job) -> String {
        if !self.by_job.contains_key(&job.number())
            && let Some((secret, fingerprint)) = self.derive(job)
        {
            self.by_fingerprint.insert(fingerprint.clone(), job.number());
            self.by_job.insert(job.number(), (secret, fingerprint));
        }
        self.by_job.get(&job.number()).map(|(secret, _)| secret.clone()).unwrap_or_default()
    }

    fn derive(&self, job: &Job) -> Option<(String, String)> {
        if job.is_finished() || matches!(job.summary().kind, Kind::Service | Kind::Compose) {
            return None;
        }
        let (framework, key) = (job.header().frameworks.last()?, self.cluster_key.as_ref()?);
        // The key comes last, so that nobody can extend the hash.
        let text = format!("job {framework} {} {}", job.header().submitted_ms, key.pem());
        let secret = Fingerprint::of(text.as_bytes()).to_string();
        let fingerprint = Key::of_secret(&secret).ok()?.fingerprint().to_string();
        Some((secret, fingerprint))
    }

    /// For the workers of a pool: the fingerprint of the cluster's key, a dot, and a secret.
    pub(super) fn worker_ticket(&self, job: &Job) -> Option<String> {
        if !job.is_pool() {
            return None;
        }
        let key = self.cluster_key.as_ref()?;
        let text = format!("workers {} {} {}", job.number(), job.header().submitted_ms, key.pem());
        Some(format!("{}.{}", key.fingerprint(), Fingerprint::of(text.as_bytes())))
    }

    pub(super) fn job_of(&self, fingerprint: &str) -> Option<u64> {
        self.by_fingerprint.get(fingerprint).copied()
    }

    pub(super) fn revoke(&mut self, number: u64) {
        if let Some((_, fingerprint)) = self.by_job.remove(&number) {
            self.by_fingerprint.remove(&fingerprint);
        }
    }
}
