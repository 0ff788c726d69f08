//! The rights of a task that calls from another machine with its job's credential (`jobs/credentials`).
//!
//! Root on the task's node can read that credential. So it opens only the job and its children, it never makes an
//! operator, and a job that runs as root gets no rights by it.

use super::{
    Rights, RightsError, Settings,
    authentication::{Recognised, by_name, complete, local_user},
    credentials::presented,
    own_user,
};
use axum::http::HeaderMap;
use headroom_allocator_core::machine::State;
use headroom_authorization::{
    JobScope, Lineage, Named, Principal, User,
    grant::{ALL, Grant},
};
use headroom_jobs::{job::Job, spec::Kind};
use headroom_server::connections::Peer;
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};
use tokio::time::sleep;

/// How long a stream may outlast the credential that has opened it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The fingerprints that connections have proved: at most one for each live job.
#[derive(Debug, Default)]
pub(super) struct KeysInUse(Mutex<BTreeSet<String>>);

impl KeysInUse {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `None`: its tasks open all jobs of their owner. Those of a service do, unless a job has submitted that.
pub(super) fn scope_of(state: &State, job: &Job) -> Option<JobScope> {
    let summary = job.summary();
    let is_service = matches!(summary.kind, Kind::Service | Kind::Compose);
    let is_open = summary.opens_all_jobs || is_service && summary.parent_job.is_none();
    let framework = job.lineage().framework;
    let info = framework.and_then(|id| state.frameworks.get(&id)).map(|known| &known.info);
    let is_lent = info.is_none_or(|info| info.only_revocable);
    (!is_open).then(|| JobScope { job: job.number(), framework, is_lent })
}

/// What a job that runs as `user` may do, of what its owner may.
pub(super) fn narrow(owner: Grant, user: String) -> Grant {
    Grant {
        operator: false,
        docker: false,
        viewer: owner.viewer || owner.operator,
        users: Vec::from_iter((owner.operator || owner.covers_user(&user)).then_some(user)),
        roles: if owner.operator { vec![ALL.to_owned()] } else { owner.roles },
    }
}

impl Rights {
    /// Whether the caller is a job that can start only lent tasks.
    pub fn is_lent_job(&self) -> bool {
        self.principal.scope().is_some_and(|scope| scope.is_lent)
    }

    /// That of a job, if the caller's rights depend on it.
    pub async fn lineage_of(&self, number: u64) -> Result<Lineage, RightsError> {
        if self.principal.scope().is_none() {
            return Ok(Lineage::default());
        }
        let found = self
            .settings
            .driver
            .peek_jobs(move |_, jobs| jobs.engine.job(number).map(Job::lineage));
        Ok(found.await?.unwrap_or_default())
    }
}

impl Settings {
    /// `None`: the peer's key is not that of a live job with rights.
    pub(super) async fn recognise_job(
        &self,
        peer: &Peer,
        headers: &HeaderMap,
    ) -> Option<Recognised> {
        let sent = if peer.caller().is_encrypted() {
            presented(headers).map(|it| it.fingerprint())
        } else {
            None
        };
        let fingerprint = peer.caller().key().or(sent.as_deref())?;
        let wanted = fingerprint.to_owned();
        let job = self.driver.peek_jobs(move |state, jobs| {
            let job = jobs.proved_by(&wanted)?;
            Some((job.number(), job.summary().clone(), scope_of(state, job)))
        });
        let (number, job, scope) = job.await.ok()??;
        let user = User { is_task: true, scope, ..local_user(&job.user).await };
        if job.user.is_empty() || user.uid == 0 {
            return None;
        }
        let access = self.driver.access();
        let rules = self.socket.rules.rules();
        let principal = if !job.principal.is_empty() {
            let grant = narrow(by_name(&job.principal, &access, &rules)?.grant, job.user);
            Principal::Named(Arc::new(Named { name: job.principal, grant, acls: None, scope }))
        } else if job.owner == job.user || job.owner == own_user() {
            complete(Principal::User(user), &access, &rules)
        } else {
            return None;
        };
        peer.rests_on(fingerprint);
        self.job_keys.lock().insert(fingerprint.to_owned());
        Some(Recognised {
            who: format!("{} (job {})", job.owner, number),
            has_proved: false,
            is_lasting: true,
            local_user: principal.own_user().map(|user| user.name.clone()),
            principal,
        })
    }
}

/// Closes the connections of jobs that have finished, or whose owners were revoked, until the allocator stops.
pub(super) async fn close_expired(settings: Weak<Settings>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(settings) = settings.upgrade() else { return };
        let mut keys = Vec::from_iter(settings.job_keys.lock().iter().cloned());
        if keys.is_empty() {
            continue;
        }
        let access = settings.driver.access();
        let rules = settings.socket.rules.rules();
        let expired = settings.driver.peek_jobs(move |_, jobs| {
            let is_revoked =
                |name: &str| !name.is_empty() && by_name(name, &access, &rules).is_none();
            keys.retain(|key| {
                jobs.proved_by(key).is_none_or(|job| is_revoked(&job.summary().principal))
            });
            keys
        });
        let Ok(expired) = expired.await else { return };
        for key in &expired {
            settings.job_keys.lock().remove(key);
        }
        settings.socket.table.close_those_of(&expired);
    }
}
