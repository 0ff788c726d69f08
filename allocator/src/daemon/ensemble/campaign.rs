//! How a standby takes part in the election, and learns early what would keep it from leading.

use super::{
    Member, RETRY, Turn,
    key_check::{is_shut_out, wait_for_key},
};
use crate::daemon::serve_error::ServeError;
use headroom_allocator_service::state::{
    lease::Lease,
    peers::Election,
    registry::{
        Ensemble, OwnKey, RegistryError,
        candidacy::{Candidacy, Entry},
    },
};
use headroom_client::discovery::NoSession;
use headroom_zookeeper::{
    Failure,
    election::{self, Candidates},
};
use std::time::Duration;
use tokio::time::sleep;
use tracing::{info, warn};
use zookeeper_client::Error;

/// Interval at which a standby looks for the registry of a new cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Member<'_> {
    /// Returns when this allocator is elected, or has another key. It tries for as long as that takes.
    pub(super) async fn elect(
        &self,
        candidacy: &mut Option<Candidacy>,
    ) -> Result<Turn, ServeError> {
        let mut last = String::new();
        // Kept until the next attempt has its own session, so that the leader always names this allocator.
        let mut _keyless;
        loop {
            let key = self.socket.key();
            let url = self.url.with_key(self.socket.tls.authority().cluster());
            let timeout = self.config.session_timeout;
            let problem = match Candidacy::enter(&url, timeout, self.address, Some(&key)).await {
                Ok(Entry::Candidate(entered)) => {
                    match self.win(candidacy.insert(entered), &key).await? {
                        Ok(true) => return Ok(Turn::Elected),
                        // The next attempt says why.
                        Ok(false) => None,
                        Err(failure) => Some(failure.to_string()),
                    }
                }
                Ok(Entry::Keyless(session)) => {
                    _keyless = session;
                    match wait_for_key(self.config, &self.socket, &self.peers).await {
                        Some(turn) => return Ok(turn),
                        None => continue,
                    }
                }
                Err(error) => Some(self.explain(error)?),
            };
            problem.iter().for_each(|why| self.tell(why, &mut last));
            if let Some(old) = candidacy.take() {
                old.leave().await;
            }
            if problem.is_some() {
                sleep(RETRY).await;
            }
        }
    }

    /// Says why it is in no election. The log has it once an outage.
    fn tell(&self, why: &str, last: &mut String) {
        let problem = format!("no place in the election at {}: {why}", self.url);
        if problem != *last {
            warn!("{problem}; trying again");
            last.clone_from(&problem);
        }
        self.peers.set(Election::Outside(problem));
    }

    /// Returns true when this allocator is elected, and false when it lacks the key that the cluster
    /// demands.
    async fn win(
        &self,
        entered: &Candidacy,
        key: &OwnKey,
    ) -> Result<Result<bool, Failure<Error>>, ServeError> {
        let _reading = self.auth.read_through(entered);
        tokio::select! {
            biased;
            won = election::win(entered, |candidates| self.follow(candidates)) => {
                Ok(won.map(|()| true))
            }
            shut_out = self.learn_cluster(entered, key) => shut_out.map(|()| Ok(false)),
        }
    }

    /// Why there is no session now. An error: there will never be one.
    fn explain(&self, error: NoSession) -> Result<String, ServeError> {
        let url = self.url.clone();
        match error {
            NoSession::Client(source) if is_final(&source) => {
                Err(ServeError::Ensemble { url, source })
            }
            source @ (NoSession::TooOld | NoSession::Closed) => {
                Err(ServeError::UnusableEnsemble { url, source })
            }
            error => Ok(error.to_string()),
        }
    }

    /// Notes the cluster as soon as it has a registry. Completes only if the registry is refused, or
    /// demands another key.
    async fn learn_cluster(&self, candidacy: &Candidacy, key: &OwnKey) -> Result<(), ServeError> {
        loop {
            match self.examine(candidacy, key).await {
                Ok(true) => break,
                Ok(false) => sleep(POLL_INTERVAL).await,
                Err(ServeError::Registry(RegistryError::OtherKey)) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        is_shut_out(candidacy, key).await;
        Ok(())
    }

    /// Checks early what the next leader must be able to read, so that no standby is useless. False:
    /// there is no registry yet.
    async fn examine(&self, candidacy: &Candidacy, key: &OwnKey) -> Result<bool, ServeError> {
        let (url, state_dir) = (self.url.clone(), Some(&*self.config.state_dir));
        let mut store = Ensemble::new(url, state_dir, candidacy.clone(), Lease::endless())?;
        match store.examine(key).await {
            // The election notices that too, or a copy is under way.
            Err(
                RegistryError::Deposed
                | RegistryError::Ensemble { .. }
                | RegistryError::Unfinished(_),
            ) => Ok(false),
            examined => Ok(examined?),
        }
    }

    fn follow(&self, candidates: Candidates) {
        let former = self.peers.leader();
        if let Some(leader) = candidates.leader.filter(|leader| former != Some(*leader)) {
            info!("the allocator at {leader} leads");
        }
        self.peers.set(Election::Among(candidates));
    }
}

/// Whether another attempt would be refused too.
const fn is_final(error: &Error) -> bool {
    // Without authentication, no rights can be given to the own user: InvalidAcl.
    use Error::{AuthFailed, BadArguments, InvalidAcl, NoAuth};
    matches!(error, AuthFailed | NoAuth | InvalidAcl | BadArguments(_))
}
