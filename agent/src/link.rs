//! The stream to the allocator: sends the hello, reports and updates, and receives orders.
//! [`LinkSession`] decides whom the agent obeys and when it connects again.

pub(crate) mod allocator_check;
pub mod connection;
mod directory_identity;
pub(crate) mod directory_probe;
pub(crate) mod downloads;
pub(crate) mod exec_session;
mod freezes;
pub(crate) mod helper;
pub mod logs;
pub mod membership;
mod node_ip;
pub mod puller;
pub(crate) mod pulls;
pub mod registration;
pub mod store_relay;
pub mod uploader;
pub(crate) mod uploads;

use crate::{
    guard::ports::PortGuard,
    link::{
        allocator_check::Stranger,
        directory_probe::DirectoryProber,
        membership::{Closed, MemberFile, NoAllocators},
        registration::Registration,
    },
    meter,
    tasks::{self, gpus, order_journal::OrderJournal},
};
use connection::keep_alive;
use headroom_agent_core::{
    link::{LeaseTerms, LinkSession, OldEpoch, Outage},
    owner_ports,
    tasks::Input,
};
use headroom_agent_runtime::{
    containers::{Layout, time_file::since_boot},
    peers,
};
use headroom_agent_state::identity::IdentityFile;
use headroom_client::discovery::root_cause;
use headroom_proto::{
    MAX_LINK_MESSAGE_BYTES, MAX_OWNER_PORT_RANGES,
    v1::{
        self as wire, agent_link_client::AgentLinkClient, agent_message::Message as Up,
        allocator_message::Message as Down,
    },
};
use headroom_types::{ports::LENT_PORTS, time::millis};
use prost::Message as _;
use std::{
    convert::identity,
    net::SocketAddr,
    time::{Duration, Instant},
};
use thiserror::Error;
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{interval, sleep, sleep_until, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tracing::{debug, error, info, warn};

/// The name of Docker in the list of missing parts.
pub(crate) const DOCKER: &str = "Docker";
/// Maximum number of messages that wait to be sent.
const MAX_OUTGOING: usize = 1_024;
/// Maximum size of a status update: the link's bound, less the rest of the message.
const MAX_UPDATE_BYTES: usize = MAX_LINK_MESSAGE_BYTES - 4_096;

/// Interval at which a connected agent looks whether somebody has joined again.
const MEMBERSHIP_CHECK: Duration = Duration::from_secs(2);
/// The longest wait for messages that the allocator sent before it stopped reading.
const LAST_MESSAGES: Duration = Duration::from_secs(1);

/// The reason for the end of a connection.
#[derive(Debug, Error)]
pub enum LinkError {
    /// No allocator answers at this address.
    #[error("no allocator answers at {address}: {}", root_cause(source))]
    Connect {
        /// Where.
        address: String,
        /// What the transport said.
        source: tonic::transport::Error,
    },
    /// Somebody else listens at the allocator's address.
    #[error(transparent)]
    Stranger(#[from] Stranger),
    /// The stream broke.
    #[error("the stream to the allocator broke: {0}")]
    Broken(String),
    /// The allocator refuses this agent.
    #[error("the allocator refuses this agent: {0}")]
    Refused(String),
    /// Another allocator leads by now.
    #[error("the agent refuses this allocator: {0}")]
    Outdated(#[from] OldEpoch),
    /// The task manager or the meter has stopped, or is too slow.
    #[error("the agent itself does not keep up: {0}")]
    Behind(&'static str),
    /// The cluster was closed or opened, or somebody has joined again.
    #[error("the agent's membership has changed, so it reconnects")]
    MembershipChanged,
    /// The agent can't do what the allocator says about its membership.
    #[error("the agent can't become a member: {0}")]
    NoMember(#[from] NoAllocators),
    /// The set of usable GPUs has changed. The next hello has it.
    #[error("the node has fewer or more GPUs than before")]
    GpusChanged,
    /// The node can run Docker containers now, or cannot for another reason. The next hello says so.
    #[error("the node's Docker has changed")]
    DockerChanged,
}

/// The link's settings and channels.
pub struct Link {
    /// Where the allocators are, and whom of them to trust.
    pub members: MemberFile,
    /// Whether the cluster is closed, for the agent's own server.
    pub closed: Closed,
    /// The agent's identity, and the epoch that it obeys.
    pub session: LinkSession,
    /// Stores the identity.
    pub identity: IdentityFile,
    /// The hello; each stream fills in tasks, id and epoch.
    pub hello: wire::Hello,
    /// Directory of the sandboxes.
    pub layout: Layout,
    /// Who may run on the node.
    pub access: crate::config::NodeAccess,
    /// Stores launch orders until they are carried out.
    pub journal: OrderJournal,
    /// Stored launches that are not yet reported to the allocator.
    pub stored: Vec<u64>,
    /// Takes orders.
    pub tasks: mpsc::Sender<tasks::Message>,
    /// Takes the step.
    pub meter: mpsc::Sender<meter::Message>,
    /// Updates to send.
    pub statuses: mpsc::Receiver<wire::StatusUpdate>,
    /// Messages of executors and answers to orders.
    pub messages: mpsc::Receiver<Up>,
    /// The latest report.
    pub reports: watch::Receiver<Option<wire::Report>>,
    /// The latest change of lending.
    pub lending: watch::Receiver<Option<wire::LendingChange>>,
    /// GPUs that get no tasks.
    pub gpu_faults: watch::Receiver<gpus::Faults>,
    /// Why the node cannot run Docker containers; `None`: it can.
    pub docker_absence: watch::Receiver<Option<String>>,
    /// Answers requests for the node's Docker.
    pub docker: headroom_agent_docker::Requests,
    pub(crate) directories: DirectoryProber,
    pub(crate) uploads: uploads::Uploads,
    pub(crate) pulls: std::sync::Arc<pulls::Pulls>,
    pub(crate) ports: Option<PortGuard>,
    /// Takes the frameworks of deleted jobs.
    pub(crate) deletions: mpsc::Sender<String>,
    /// As in `NodeReport`.
    pub(crate) lends_gpus: bool,
    /// Those of the last welcome. `None`: that allocator answers no heartbeats.
    pub(crate) lease_terms: Option<LeaseTerms>,
    /// What the agent's pages say of the link.
    pub registration: watch::Sender<Registration>,
}

impl Link {
    /// Connects again whenever the link disconnects.
    pub async fn run(mut self) {
        let mut outage = Outage::default();
        loop {
            let began = Instant::now();
            let ended = match self.connect().await {
                Ok((up, down)) => self.serve(up, down).await,
                Err(error) => error,
            };
            self.registration.send_replace(match &ended {
                LinkError::Refused(reason) => Registration::Refused(reason.clone()),
                _ => Registration::Away,
            });
            let lasted = self.session.is_welcome().then(|| began.elapsed());
            let pause = self.session.disconnect(uuid::Uuid::new_v4().as_bytes()[0]);
            if outage.is_news(&ended.to_string(), lasted) {
                warn!("{ended}; retrying in {} ms, then every second", pause.as_millis());
            } else {
                debug!("{ended}; retrying in {} ms", pause.as_millis());
            }
            sleep(pause).await;
        }
    }

    async fn connect(
        &mut self,
    ) -> Result<
        (mpsc::Sender<wire::AgentMessage>, tonic::Streaming<wire::AllocatorMessage>),
        LinkError,
    > {
        self.members.refresh()?;
        let allocators = self.members.allocators();
        allocator_check::check(allocators, false).await?;
        let channel = allocators
            .connect(keep_alive)
            .await
            .map_err(|source| LinkError::Connect { address: allocators.to_string(), source })?;
        // Somebody may have come and gone meanwhile.
        allocator_check::check(allocators, true).await?;
        let (up, outgoing) = mpsc::channel(MAX_OUTGOING);
        send(&up, Up::Hello(self.hello().await?))?;
        // These were for the last stream. The hello names every task, and all updates follow the welcome.
        while self.statuses.try_recv().is_ok() {}
        self.stored.clear();
        let down = AgentLinkClient::new(channel)
            .max_decoding_message_size(MAX_LINK_MESSAGE_BYTES)
            .connect(ReceiverStream::new(outgoing))
            .await
            .map_err(|status| match status.code() {
                tonic::Code::Unauthenticated | tonic::Code::PermissionDenied => {
                    LinkError::Refused(status.message().to_owned())
                }
                _ => LinkError::Broken(status.message().to_owned()),
            })?;
        Ok((up, down.into_inner()))
    }

    async fn hello(&mut self) -> Result<wire::Hello, LinkError> {
        self.order(tasks::Message::Allocators(self.members.allocators().clone().into()))?;
        let mut hello = self.hello.clone();
        let server: Option<SocketAddr> = hello.address.parse().ok();
        if let Some(ip) = node_ip::node_ip(server, &self.members.allocators().place()).await {
            self.order(tasks::Message::NodeIp(ip))?;
            let reached = server.map(|server| SocketAddr::new(ip, server.port()).to_string());
            hello.address = reached.unwrap_or_default();
        }
        let (answer, tasks) = oneshot::channel();
        self.order(tasks::Message::Inventory(answer))?;
        for (uuid, reason) in self.gpu_faults.borrow_and_update().iter() {
            if let Some(total) = &mut hello.total {
                total.gpus -= 1.0;
            }
            hello.absences.push(wire::Absence { signal: uuid.clone(), reason: reason.clone() });
        }
        hello.absences.retain(|absence| absence.signal != DOCKER);
        if let Some(reason) = self.docker_absence.borrow_and_update().clone() {
            hello.absences.push(wire::Absence { signal: DOCKER.into(), reason });
        } else {
            hello
                .attributes
                .entry(headroom_agent_docker::ATTRIBUTE.to_owned())
                .or_insert_with(|| "yes".to_owned());
        }
        let identity = self.session.identity();
        Ok(wire::Hello {
            agent_id: identity.agent_id.clone(),
            epoch: identity.epoch,
            instance: identity.instance.clone(),
            starts: identity.starts.clone(),
            tasks: tasks.await.map_err(|_| LinkError::Behind("the task manager has stopped"))?,
            key: self.members.key()?,
            answers_docker: true,
            probes_directories: true,
            uploads_files: true,
            ..hello
        })
    }

    async fn serve(
        &mut self,
        up: mpsc::Sender<wire::AgentMessage>,
        mut down: tonic::Streaming<wire::AllocatorMessage>,
    ) -> LinkError {
        self.reports.mark_unchanged();
        self.lending.mark_unchanged();
        let mut membership_check = interval(MEMBERSHIP_CHECK);
        let mut next_heartbeat = Instant::now();
        loop {
            let is_welcome = self.session.is_welcome();
            let heartbeat_interval = self.lease_terms.map(LeaseTerms::heartbeat_interval);
            let done = tokio::select! {
                message = down.message() => match message {
                    Ok(Some(wire::AllocatorMessage { message: Some(message) })) => {
                        self.obey(&up, message)
                    }
                    Ok(Some(_)) => Ok(()),
                    Ok(None) => Err(LinkError::Broken("the allocator closed it".into())),
                    Err(status) => Err(LinkError::Broken(status.message().to_owned())),
                },
                passed = pass(&mut self.statuses, &up, status), if is_welcome => passed,
                passed = pass(&mut self.messages, &up, identity), if is_welcome => passed,
                room = up.reserve(), if !self.stored.is_empty() => match room {
                    Ok(room) => {
                        let handles = std::mem::take(&mut self.stored);
                        let stored = Up::LaunchesStored(wire::LaunchesStored { handles });
                        room.send(wire::AgentMessage { message: Some(stored) });
                        Ok(())
                    }
                    Err(_) => Err(LinkError::Broken("the allocator has stopped reading".into())),
                },
                Ok(()) = self.reports.changed(), if is_welcome => {
                    let mut report = self.reports.borrow_and_update().clone();
                    if let Some(node) = report.as_mut().and_then(|report| report.node.as_mut()) {
                        node.images = self.pulls.images();
                        node.lends_gpus = self.lends_gpus;
                        node.owner_ports = self.ports.as_ref().map(owner_ports_out).unwrap_or_default();
                    }
                    report.map_or(Ok(()), |report| send(&up, Up::Report(report)))
                }
                Ok(()) = self.lending.changed(), if is_welcome => {
                    let change = self.lending.borrow_and_update().clone();
                    change.map_or(Ok(()), |change| send(&up, Up::Lending(change)))
                }
                () = sleep_until(next_heartbeat.into()), if is_welcome && heartbeat_interval.is_some() => {
                    next_heartbeat = Instant::now() + heartbeat_interval.unwrap_or_default();
                    // If the queue is full, the next one goes.
                    let _ = send(&up, Up::Heartbeat(wire::AgentHeartbeat { sent_ms: millis(since_boot()) }));
                    Ok(())
                }
                _ = membership_check.tick() => match self.members.is_outdated() {
                    true => return LinkError::MembershipChanged,
                    false => Ok(()),
                },
                Ok(()) = self.gpu_faults.changed() => return LinkError::GpusChanged,
                Ok(()) = self.docker_absence.changed() => return LinkError::DockerChanged,
                () = up.closed() => Err(LinkError::Broken("the allocator has stopped reading".into())),
            };
            match done {
                Ok(()) => {}
                Err(ended @ LinkError::Refused(_)) => return ended,
                Err(ended) => {
                    return self.refusal(&up, &mut down).await.unwrap_or(ended);
                }
            }
        }
    }

    /// The refusal that the allocator sent before it closed the stream. The agent may notice the end
    /// of the stream first, but must not miss that its tasks have to end.
    async fn refusal(
        &mut self,
        up: &mpsc::Sender<wire::AgentMessage>,
        down: &mut tonic::Streaming<wire::AllocatorMessage>,
    ) -> Option<LinkError> {
        let refused = async {
            while let Ok(Some(last)) = down.message().await {
                if let Some(refused @ Down::Refused(_)) = last.message {
                    return Some(refused);
                }
            }
            None
        };
        let refused = timeout(LAST_MESSAGES, refused).await.ok().flatten()?;
        self.obey(up, refused).err()
    }

    fn obey(
        &mut self,
        up: &mpsc::Sender<wire::AgentMessage>,
        message: Down,
    ) -> Result<(), LinkError> {
        match message {
            Down::Welcome(welcome) => self.welcome(&welcome),
            Down::Heartbeat(wire::AgentHeartbeat { sent_ms }) => match self.lease_terms {
                Some(terms) => {
                    self.order(tasks::Message::Lease(terms.expiry(Duration::from_millis(sent_ms))))
                }
                None => Ok(()),
            },
            Down::Refused(refused) => {
                if refused.ends_tasks && self.session.obeys(refused.epoch) {
                    self.order(tasks::Message::Input(Input::EndAll))?;
                }
                Err(LinkError::Refused(refused.reason))
            }
            Down::Launch(launch) if self.session.obeys(launch.epoch) => {
                if self.journal.store(&launch) {
                    self.stored.push(launch.handle);
                }
                self.order(tasks::Message::Launch(Box::new(launch)))
            }
            Down::Kill(kill) if self.session.obeys(kill.epoch) => {
                self.order(tasks::Message::Kill(kill))
            }
            Down::DestroyVolume(order) if self.session.obeys(order.epoch) => {
                self.order(tasks::Message::DestroyVolume(order))
            }
            Down::Promote(order) if self.session.obeys(order.epoch) => {
                self.order(tasks::Message::Promote(order))
            }
            Down::LaunchGroup(group)
                if group.launches.iter().all(|launch| self.session.obeys(launch.epoch)) =>
            {
                if self.journal.store_group(&group) {
                    self.stored.extend(group.launches.iter().map(|launch| launch.handle));
                }
                self.order(tasks::Message::LaunchGroup(group))
            }
            Down::ObserveOwners(order) if self.session.obeys(order.epoch) => {
                let time = Duration::from_millis(order.for_ms);
                let message = meter::Message::ObserveOwners { time, pause_lent: order.pause_lent };
                self.meter.try_send(message).map_err(|_| LinkError::Behind("the meter"))
            }
            Down::ForgetCpuPeaks(order) if self.session.obeys(order.epoch) => {
                let message = meter::Message::ForgetCpuPeaks;
                self.meter.try_send(message).map_err(|_| LinkError::Behind("the meter"))
            }
            Down::OpenExec(order) if self.session.obeys(order.epoch) => {
                let allocators = self.members.allocators().clone();
                let node = (self.layout.clone(), self.access.clone());
                tokio::spawn(exec_session::answer(order, allocators, keep_alive, node));
                Ok(())
            }
            Down::AskDocker(order) if self.session.obeys(order.epoch) => {
                tokio::spawn(ask_docker(
                    self.access.check_docker().map(|()| self.docker.clone()),
                    order,
                    up.clone(),
                ));
                Ok(())
            }
            Down::Peers(reported) if self.session.obeys(reported.epoch) => {
                let reported = peers::seen_from_here(reported, &self.members.allocators().place());
                self.order(tasks::Message::Peers(reported))
            }
            Down::UploadFiles(order) if self.session.obeys(order.epoch) => {
                tokio::spawn(self.uploads.clone().answer(
                    order,
                    self.members.allocators().clone(),
                    up.clone(),
                ));
                Ok(())
            }
            Down::CopyImage(order) if self.session.obeys(order.epoch) => {
                let allocators = self.members.allocators().clone();
                tokio::spawn(self.pulls.clone().copy(order, allocators, up.clone()));
                Ok(())
            }
            Down::DeleteSandboxes(order) if self.session.obeys(order.epoch) => {
                // If the queue is full, they expire.
                order.framework_ids.into_iter().for_each(|id| _ = self.deletions.try_send(id));
                Ok(())
            }
            Down::Launch(_)
            | Down::DeleteSandboxes(_)
            | Down::UploadFiles(_)
            | Down::CopyImage(_)
            | Down::AskDocker(_)
            | Down::OpenExec(_)
            | Down::Peers(_)
            | Down::ObserveOwners(_)
            | Down::ForgetCpuPeaks(_)
            | Down::LaunchGroup(_)
            | Down::Kill(_)
            | Down::DestroyVolume(_)
            | Down::Promote(_) => {
                error!("refused an order of an older allocator");
                Ok(())
            }
            Down::Membership(reported) => {
                let has_changed = self.members.obey(&reported)?;
                if has_changed { Err(LinkError::MembershipChanged) } else { Ok(()) }
            }
            Down::ToExecutor(said) => self.order(tasks::Message::ToExecutor(said)),
            Down::Acknowledge(acknowledged) => {
                self.order(tasks::Message::Acknowledge(acknowledged))
            }
            Down::ProbeDirectory(probe) => {
                let up = up.clone();
                self.directories.probe(probe, move |chunk| _ = send(&up, Up::FileChunk(chunk)));
                Ok(())
            }
            Down::ResolveImage(request) => {
                tokio::spawn(self.pulls.clone().resolve(request, up.clone()));
                Ok(())
            }
            Down::ReadFile(request) => {
                let (layout, up) = (self.layout.clone(), up.clone());
                tokio::task::spawn_blocking(move || {
                    let _ = send(&up, Up::FileChunk(logs::read(&layout, &request)));
                });
                Ok(())
            }
        }
    }

    fn welcome(&mut self, welcome: &wire::Welcome) -> Result<(), LinkError> {
        if self.session.welcome(&welcome.agent_id, welcome.epoch)? {
            self.identity.store(self.session.identity());
        }
        self.registration.send_replace(Registration::Registered);
        let agent_timeout = Duration::from_millis(welcome.agent_timeout_ms);
        self.lease_terms = (!agent_timeout.is_zero()).then_some(LeaseTerms { agent_timeout });
        self.closed.set(welcome.is_closed || self.members.allocators().trust().is_some());
        let (epoch, attempts) = (welcome.epoch, self.session.attempts());
        info!(
            agent = welcome.agent_id,
            epoch,
            attempts,
            "connected to {}",
            self.members.allocators()
        );
        let step = Duration::from_millis(welcome.step_ms.max(10));
        self.meter
            .try_send(meter::Message::Step(step))
            .map_err(|_| LinkError::Behind("the meter"))?;
        self.order(tasks::Message::Linked(welcome.agent_id.clone()))
    }

    fn order(&self, message: tasks::Message) -> Result<(), LinkError> {
        self.tasks.try_send(message).map_err(|_| LinkError::Behind("the task manager"))
    }
}

/// Only those that the allocator could give to lent tasks.
fn owner_ports_out(guard: &PortGuard) -> Vec<wire::PortRange> {
    let reserved = guard.reserved();
    let lendable =
        reserved.iter().filter(|port| (LENT_PORTS.0..=LENT_PORTS.1).contains(&port.number()));
    let ranges = owner_ports::ranges(lendable.copied(), MAX_OWNER_PORT_RANGES).into_iter();
    ranges.map(|(first, last)| wire::PortRange { first: first.into(), last: last.into() }).collect()
}

/// If the answer is lost, the caller asks again.
async fn ask_docker(
    docker: Result<headroom_agent_docker::Requests, String>,
    order: wire::AskDocker,
    up: mpsc::Sender<wire::AgentMessage>,
) {
    let reply = match docker {
        Ok(docker) => docker.answer(order.request.unwrap_or_default()).await,
        Err(why) => wire::DockerReply { result: Some(wire::docker_reply::Result::Error(why)) },
    };
    let data = reply.encode_to_vec();
    let chunk = wire::FileChunk { request_id: order.request_id, data, ..Default::default() };
    let _ = send(&up, Up::FileChunk(chunk));
}

/// Sends a message as soon as there is room, so that many at once do not break the link.
async fn pass<T>(
    queue: &mut mpsc::Receiver<T>,
    up: &mpsc::Sender<wire::AgentMessage>,
    message: impl FnOnce(T) -> Up,
) -> Result<(), LinkError> {
    let Ok(room) = up.reserve().await else {
        return Err(LinkError::Broken("the allocator has stopped reading".into()));
    };
    match queue.recv().await {
        Some(one) => room.send(wire::AgentMessage { message: Some(message(one)) }),
        None => std::future::pending().await,
    }
    Ok(())
}

/// An update that the allocator can't decode would end the stream, and each one after it. It goes without
/// the part that its executor wrote.
fn status(mut update: wire::StatusUpdate) -> Up {
    if let Some(status) = &mut update.status
        && status.encoded_len() > MAX_UPDATE_BYTES
    {
        let bytes = std::mem::take(&mut status.mesos).len();
        status.message =
            format!("its executor wrote {bytes} bytes, more than the allocator can be sent");
    }
    Up::Status(update)
}

fn send(up: &mpsc::Sender<wire::AgentMessage>, message: Up) -> Result<(), LinkError> {
    up.try_send(wire::AgentMessage { message: Some(message) })
        .map_err(|_| LinkError::Behind("the stream to the allocator"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A1: the link ended at each attempt to send it.
    #[test]
    fn an_update_that_is_too_long_goes_without_its_payload() {
        let update = |bytes| {
            let status = wire::TaskStatus { mesos: vec![0; bytes], ..wire::TaskStatus::default() };
            wire::StatusUpdate { status: Some(status), ..wire::StatusUpdate::default() }
        };
        assert_eq!(status(update(1 << 20)), Up::Status(update(1 << 20)));
        let Up::Status(sent) = status(update(MAX_UPDATE_BYTES)) else { panic!("it is a status") };
        assert!(sent.encoded_len() < 4_096);
        assert!(sent.status.is_some_and(|status| status.message.contains("executor wrote")));
    }
}
