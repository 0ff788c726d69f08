//! Adds the nodes that join or return to the jobs that were waiting for nodes with their directories.
//!
//! The client's markers are gone by then. But a node that has seen one has named the directory's identity, the
//! allocator has signed that, and the job carries the signature.
//!
//! | what happens | what follows |
//! |---|---|
//! | the allocator restarts, or another one takes over | it asks the nodes that a job does not name again |
//! | a node does not answer | it is asked again; the others do not wait for it |
//! | a node does not have the directory | it is asked again when it has reconnected |
//! | the job's directories change while a node is asked | the answer is dropped, and the node is asked again |
//! | the cluster's key is replaced | earlier jobs keep the nodes that they have |

use crate::agents::Directory;
use headroom_allocator_service::{
    driver::{CallError, Driver},
    jobs::spec,
};
use headroom_jobs::spec::JobSpec;
use headroom_proto::{jobs::MAX_DIRECTORY_NODES, v1};
use headroom_tls::{Fingerprint, Key};
use headroom_types::ids::AgentId;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{task::JoinSet, time::interval};

const INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of nodes that are asked at once.
const MAX_OPEN_NODES: usize = 32;

/// `DirectoryAccess.proof`, for the identity that a node has named.
pub(super) fn sign(
    key: &Key,
    user: &str,
    directory: &v1::ClientDirectory,
    identity: &str,
) -> String {
    // The key comes last, so that nobody can extend the hash.
    let text = format!("directory {:?} {}", (user, &directory.path, identity), key.pem());
    format!("{} {identity}", Fingerprint::of(text.as_bytes()))
}

fn verify(key: &Key, user: &str, directory: &v1::ClientDirectory) -> Option<String> {
    let (_, identity) = directory.proof.split_once(' ')?;
    // Equal hashes take no longer to compare for a better guess.
    let hash = |text: &str| Fingerprint::of(text.as_bytes());
    (hash(&sign(key, user, directory, identity)) == hash(&directory.proof))
        .then(|| identity.to_owned())
}

/// A live job that is limited to some nodes.
struct Candidate {
    number: u64,
    sequence: u64,
    user: String,
    is_confined: bool,
    spec: Arc<JobSpec>,
}

#[derive(Clone)]
pub struct LaterNodes {
    pub driver: Driver,
    pub agents: Directory,
    pub cluster_key: Key,
}

impl LaterNodes {
    /// Runs until the allocator stops.
    pub async fn serve(self) {
        // By stream of an agent: the sequence of the last job that it was asked about. `None`: it is being asked.
        let mut progress = BTreeMap::<(AgentId, u64), Option<u64>>::new();
        let mut open = JoinSet::new();
        let mut ticks = interval(INTERVAL);
        loop {
            ticks.tick().await;
            while let Some(Ok((stream, done))) = open.try_join_next() {
                progress.insert(stream, Some(done));
            }
            let streams = self.agents.streams().into_iter();
            progress =
                streams.map(|it| (it, progress.get(&it).copied().unwrap_or(Some(0)))).collect();
            let Some(least) = progress.values().flatten().min() else { continue };
            let Ok((jobs, last)) = self.candidates(*least).await else { return };
            // Those that are furthest come first, so that nodes that never answer keep no other one waiting for long.
            let mut due: Vec<_> =
                progress.iter().filter_map(|(stream, done)| Some(((*done)?, *stream))).collect();
            due.sort_unstable_by(|one, other| other.cmp(one));
            for (done, stream) in due {
                if jobs.last().is_none_or(|job| job.sequence <= done) {
                    progress.insert(stream, Some(last));
                    continue;
                }
                if open.len() >= MAX_OPEN_NODES
                    && let Some(Ok((stream, done))) = open.join_next().await
                {
                    progress.insert(stream, Some(done));
                }
                progress.insert(stream, None);
                let (this, jobs) = (self.clone(), Arc::clone(&jobs));
                open.spawn(async move { (stream, this.offer_node(stream.0, &jobs, done).await) });
            }
        }
    }

    /// Those after this sequence in their order, and the last sequence of any job.
    async fn candidates(&self, after: u64) -> Result<(Arc<[Candidate]>, u64), CallError> {
        let found = self.driver.peek_jobs(move |_, jobs| {
            let last = jobs.engine.last_sequence();
            let newer = jobs.engine.unfinished_below(u64::MAX).take_while(|_| last > after);
            let limited = newer.filter(|job| {
                job.header().sequence > after
                    && matches!(&job.spec().tasks[..], [one] if !one.hostnames.is_empty())
            });
            let candidates = limited.map(|job| Candidate {
                number: job.number(),
                sequence: job.header().sequence,
                user: job.summary().user.clone(),
                is_confined: !job.summary().principal.is_empty(),
                spec: Arc::clone(job.spec()),
            });
            (candidates.collect::<Vec<_>>(), last)
        });
        let (mut candidates, last) = found.await?;
        candidates.sort_unstable_by_key(|job| job.sequence);
        Ok((candidates.into(), last))
    }

    /// Asks a node about each job after the sequence `done`. Returns how far it has got.
    async fn offer_node(&self, agent: AgentId, jobs: &[Candidate], mut done: u64) -> u64 {
        let hostname = self.driver.peek(move |machine, _| {
            machine.state().agents.get(agent).map(|agent| agent.node.hostname.clone())
        });
        let Ok(Some(hostname)) = hostname.await else { return done };
        for job in &jobs[jobs.partition_point(|job| job.sequence <= done)..] {
            if self.offer(agent, &hostname, job).await.is_none() {
                break;
            }
            done = job.sequence;
        }
        done
    }

    /// `None`: it has to be tried again.
    async fn offer(&self, agent: AgentId, hostname: &String, job: &Candidate) -> Option<()> {
        let known = &job.spec.tasks[0].hostnames;
        if known.len() >= MAX_DIRECTORY_NODES || known.contains(hostname) {
            return Some(());
        }
        let Some((wanted, is_lent)) = spec::later_nodes(&job.spec) else { return Some(()) };
        if wanted.except.contains(hostname)
            || !wanted.only.is_empty() && !wanted.only.contains(hostname)
        {
            return Some(());
        }
        let mut answers = Vec::new();
        for directory in &wanted.directories {
            answers.push(self.probe(agent, job, directory).await?);
        }
        if !is_fit(&wanted, is_lent, &answers) {
            return Some(());
        }
        let (number, hostname) = (job.number, hostname.clone());
        let added = self.driver.change_jobs(move |jobs, core| {
            jobs.add_node(core.now, number, (&wanted, hostname), &answers)
        });
        added.await.ok().filter(|is_done| *is_done).map(drop)
    }

    async fn probe(
        &self,
        agent: AgentId,
        job: &Candidate,
        directory: &v1::ClientDirectory,
    ) -> Option<v1::DirectoryAccess> {
        let Some(identity) = verify(&self.cluster_key, &job.user, directory) else {
            let problem = "no node has seen it".to_owned();
            return Some(v1::DirectoryAccess { problem, ..v1::DirectoryAccess::default() });
        };
        // An agent that knows no identities compares the inode, and none has the number 0.
        let (path, is_home) = (directory.path.clone(), directory.is_home);
        let probe = v1::ProbeDirectory {
            request_id: 0,
            user: job.user.clone(),
            directory: Some(v1::ClientDirectory { path, is_home, ..Default::default() }),
            confined: job.is_confined,
            identity,
        };
        self.agents.probe(agent, probe).await
    }
}

/// `answers`: the node's, for each of the directories.
fn is_fit(wanted: &v1::LaterNodes, is_lent: bool, answers: &[v1::DirectoryAccess]) -> bool {
    let is_open = |it: &v1::DirectoryAccess| {
        it.problem.is_empty() && (!is_lent || it.lent_problem.is_empty())
    };
    let Some((first, others)) = answers.split_first() else { return false };
    let is_reached = |(directory, answer): (&v1::ClientDirectory, &v1::DirectoryAccess)| {
        match directory.is_home {
            true => !wanted.needs_home || is_open(answer),
            // A task gets grants only for its working directory and its home.
            false => is_open(answer) && answer.grant.is_empty(),
        }
    };
    is_open(first)
        && (!is_lent
            || !first.isolates
            || wanted.directories[1..].iter().zip(others).all(is_reached))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_is_for_one_cluster_user_path_and_identity() {
        let [key, other_key] = ["one", "two"].map(|it| Key::of_secret(it).expect("a key"));
        let mut study = v1::ClientDirectory { path: "/study".into(), ..Default::default() };
        study.proof = sign(&key, "ann", &study, "hash 1000");
        assert_eq!(verify(&key, "ann", &study).as_deref(), Some("hash 1000"));
        assert_eq!(verify(&other_key, "ann", &study), None);
        assert_eq!(verify(&key, "bob", &study), None);
        let moved = v1::ClientDirectory { path: "/etc".into(), ..study.clone() };
        assert_eq!(verify(&key, "ann", &moved), None);
        let edited = v1::ClientDirectory { proof: study.proof.replace(" 1000", " 0"), ..study };
        assert_eq!(verify(&key, "ann", &edited), None);
    }
}
