//! Closes a cluster that was open, or opens it again, while everything runs on.
//!
//! Agents say their key's fingerprint when they connect. So each connected one becomes a member first.
//! Then it hears the cluster's key over its standing connection, and connects again with both. Only when all
//! have done so is the cluster closed, because a closed cluster refuses agents that know no key. What may fail:
//!
//! | what fails | what happens |
//! |---|---|
//! | the allocator, before the cluster is closed | everybody gets in, with a key or without; repeat the command |
//! | the allocator, after that | the next leader has the key, and knows all members |
//! | an agent, before it has stored the membership | it connects as before, and is told again |
//! | an agent that does not answer, or was away | it is refused; a line of `headroom invite` makes it a member |
//! | the allocator, while it opens the cluster again | an agent that has not heard of it goes on with its key |
//! | a standby lacks the cluster's key | it is named before; it leaves the election once the cluster is closed |

use super::AccessService;
use crate::agents::Directory;
use headroom_allocator_core::access::{Access, AccessChange, Closing, Holder};
use headroom_allocator_service::access::{rights::Rights, standby_keys};
use headroom_proto::v1;
use headroom_tls::Fingerprint;
use headroom_types::ids::AgentId;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, sleep};
use tonic::Status;

/// Time for all connected agents to prove their keys.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which those that have not are told again.
const REMINDER: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A known agent, as far as its membership is concerned.
struct Known {
    id: AgentId,
    hostname: String,
    is_connected: bool,
}

impl AccessService {
    pub(super) async fn set_closing(
        &self,
        rights: &Rights,
        closing: Closing,
        preview: bool,
    ) -> Result<v1::SecureResponse, Status> {
        let (access, agents) = (self.driver.access(), self.known_agents().await?);
        let (members, mut left_out) = sort_out(&access, &self.directory, &agents, rights);
        if closing != Closing::Open {
            left_out.extend(standby_keys::standbys_without(&self.socket, &self.peers).await);
        }
        let former = super::listing::closing_out(access.closing.unwrap_or_default());
        let mut answer = v1::SecureResponse {
            members: members.iter().map(|(hostname, ..)| hostname.clone()).collect(),
            left_out,
            former: former.into(),
        };
        if preview {
            return Ok(answer);
        }
        let cluster = self.socket.tls.authority().cluster().fingerprint().to_string();
        let connected: Vec<_> =
            agents.iter().filter(|agent| agent.is_connected).map(|it| it.id).collect();
        if closing == Closing::Open {
            self.change(AccessChange::Close(closing, cluster)).await?;
            self.directory.tell_membership(&connected, &v1::Membership::default());
            return Ok(answer);
        }
        if closing == Closing::Closed {
            self.admit(rights, &members).await?;
            answer.left_out.extend(self.wait_for_keys(&members, &cluster).await?);
        }
        self.change(AccessChange::Close(closing, cluster)).await?;
        Ok(answer)
    }

    async fn known_agents(&self) -> Result<Vec<Known>, Status> {
        let agents = self.driver.query(|machine, _| {
            let agents = machine.state().agents.iter();
            let known = agents.map(|agent| Known {
                id: agent.id,
                hostname: agent.node.hostname.clone(),
                is_connected: agent.connected,
            });
            known.collect::<Vec<_>>()
        });
        Ok(agents.await?)
    }

    /// Lets the keys of agents in. Whoever proves one takes the agent's place.
    async fn admit(
        &self,
        rights: &Rights,
        members: &[(String, AgentId, String)],
    ) -> Result<(), Status> {
        let credentials = members.iter().map(|(hostname, _, key)| {
            let holder = Holder::Node { hostname: hostname.clone(), agent: None };
            (key.clone(), self.credential(rights, holder))
        });
        self.change(AccessChange::Admit(credentials.collect())).await
    }

    /// Tells agents whose members they are, and waits until they have proved it. Returns those that have
    /// not, with the way to mend it.
    async fn wait_for_keys(
        &self,
        members: &[(String, AgentId, String)],
        cluster: &str,
    ) -> Result<Vec<String>, Status> {
        let (begun, mut told) = (Instant::now(), None::<Instant>);
        loop {
            let ids: Vec<_> = members.iter().map(|(_, id, _)| *id).collect();
            let missing = self.driver.query(move |machine, _| {
                let has_key = |id: &AgentId| machine.state().access.has_key(*id);
                ids.into_iter().filter(|id| !has_key(id)).collect::<BTreeSet<_>>()
            });
            let missing = missing.await?;
            if missing.is_empty() || begun.elapsed() > TIMEOUT {
                let silent = members.iter().filter(|(_, id, _)| missing.contains(id));
                let silent = silent.map(|(hostname, ..)| {
                    format!(
                        "{hostname}: its agent does not answer; let it join with `headroom invite`"
                    )
                });
                return Ok(silent.collect());
            }
            if told.is_none_or(|told| told.elapsed() > REMINDER) {
                let missing: Vec<_> = missing.into_iter().collect();
                let cluster = cluster.to_owned();
                let membership = v1::Membership { cluster, ..v1::Membership::default() };
                self.directory.tell_membership(&missing, &membership);
                told = Some(Instant::now());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// The connected agents that can become members, with their keys; and who is refused then, with the way
/// to mend it.
fn sort_out(
    access: &Access,
    directory: &Directory,
    agents: &[Known],
    rights: &Rights,
) -> (Vec<(String, AgentId, String)>, Vec<String>) {
    let introductions = directory.snapshot();
    let (mut members, mut left_out) = (Vec::new(), Vec::new());
    for Known { id, hostname, is_connected } in agents {
        let introduced = introductions.get(id).filter(|_| *is_connected);
        match introduced.map(|introduced| introduced.key.parse::<Fingerprint>()) {
            Some(Ok(key)) => members.push((hostname.clone(), *id, key.to_string())),
            Some(Err(_)) => left_out.push(format!("{hostname}: its agent has named no key")),
            None if access.has_key(*id) => {}
            None => left_out.push(format!(
                "{hostname}: it is away; when it is back, let it join with `headroom invite`"
            )),
        }
    }
    if !rights.is_lasting() {
        left_out.push(
            "you: this command comes from another machine without a key; run it on the allocator's, or sign in \
             first with an invitation of `headroom invite --person NAME --operator`"
                .to_owned(),
        );
    }
    (members, left_out)
}
