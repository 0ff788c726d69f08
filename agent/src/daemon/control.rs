//! The commands of the node's owner: a Unix socket for root and the agent's own user. Each connection carries one request
//! and its answer. The agent keeps nothing for a caller, so either may die at any time.

use super::node_report::{NodeReport, ReportError};
use crate::{
    guard::ports::PortGuard,
    link::registration::Registration,
    meter,
    tasks::{self, owners_kill},
};
use headroom_agent_cgroups::Tree;
use headroom_agent_core::{owner_ports::Port, tasks::Input};
use headroom_client::Allocators;
use headroom_linux::unix_socket;
use headroom_proto::{MAX_LINK_MESSAGE_BYTES, v1 as wire};
use nix::unistd::geteuid;
use prost::Message as _;
use std::{
    io,
    path::Path,
    time::{Duration, Instant},
};
use thiserror::Error;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::UnixStream,
    sync::{mpsc, watch},
    time::{sleep, timeout},
};
use tracing::info;

/// In the directory that only the agent's user can enter.
const SOCKET: &str = "control.sock";
const TIMEOUT: Duration = Duration::from_secs(20);
const MAX_REQUEST_BYTES: u64 = 4_096;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Call {
    #[prost(message, tag = "1")]
    State(()),
    #[prost(message, tag = "2")]
    Kill(KillTask),
    #[prost(message, tag = "3")]
    Observe(wire::ObserveOwners),
    #[prost(message, tag = "4")]
    Report(wire::GetLendingReportRequest),
    /// The CPU peaks so far, and the ports that owners no longer have.
    #[prost(message, tag = "5")]
    Forget(()),
}

#[derive(Clone, PartialEq, prost::Message)]
struct Request {
    #[prost(oneof = "Call", tags = "1, 2, 3, 4, 5")]
    call: Option<Call>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct KillTask {
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    #[prost(bool, tag = "2")]
    pub is_lent: bool,
    #[prost(uint64, tag = "3")]
    pub grace_ms: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Answer {
    #[prost(string, optional, tag = "1")]
    error: Option<String>,
    #[prost(message, optional, tag = "2")]
    pub state: Option<NodeState>,
    #[prost(message, optional, tag = "3")]
    pub report: Option<wire::LendingReport>,
    /// Tells an answer from a connection that was closed.
    #[prost(bool, tag = "4")]
    is_done: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct NodeState {
    /// As far as the agent knows it.
    #[prost(message, required, tag = "1")]
    pub agent: wire::AgentState,
    #[prost(message, repeated, tag = "2")]
    pub tasks: Vec<wire::TaskReport>,
    #[prost(string, tag = "3")]
    pub allocator: String,
    /// Why the allocator refuses this agent.
    #[prost(string, optional, tag = "4")]
    pub refusal: Option<String>,
    /// The time between the last two reports.
    #[prost(uint64, tag = "5")]
    pub step_ms: u64,
    #[prost(uint64, optional, tag = "6")]
    pub lends_for_ms: Option<u64>,
    #[prost(uint32, repeated, tag = "7")]
    pub reserved_tcp_ports: Vec<u32>,
    #[prost(uint32, repeated, tag = "8")]
    pub reserved_udp_ports: Vec<u32>,
    /// Files on a tmpfs and shared memory of lent tasks, also of finished ones.
    #[prost(uint64, optional, tag = "9")]
    pub lent_shared_memory_bytes: Option<u64>,
    /// Whether lent tasks are frozen.
    #[prost(bool, tag = "10")]
    pub is_frozen: bool,
}

impl NodeState {
    pub(super) fn of(hello: &wire::Hello, agent_id: &str, allocators: &Allocators) -> Self {
        let wire::Hello { hostname, total, version, rung, absences, lends_only, .. } =
            hello.clone();
        let agent_id = agent_id.to_owned();
        let agent = wire::AgentState {
            agent_id,
            hostname,
            total,
            version,
            rung,
            absences,
            lends_only,
            ..<_>::default()
        };
        Self { agent, allocator: allocators.to_string(), ..Self::default() }
    }
}

#[derive(Debug, Error)]
enum CallError {
    #[error("the running agent is older than this command; restart it")]
    UnknownCall,
    #[error("the agent is busy or stopping; try again")]
    Busy,
    #[error(transparent)]
    Report(#[from] ReportError),
}

/// The parts of the agent that answer.
pub(super) struct Control {
    /// What never changes.
    pub(super) state: NodeState,
    pub(super) reports: watch::Receiver<Option<wire::Report>>,
    pub(super) registration: watch::Receiver<Registration>,
    pub(super) tasks: mpsc::WeakSender<tasks::Message>,
    pub(super) meter: mpsc::WeakSender<meter::Message>,
    pub(super) ports: Option<PortGuard>,
    pub(super) tree: Option<Tree>,
    pub(super) lending_report: NodeReport,
}

impl Control {
    /// Answers on the current runtime, one caller after the other, until the meter stops.
    pub(super) fn serve(mut self, meta: &Path) -> io::Result<()> {
        let listener = unix_socket::listen(meta, SOCKET, 0o600)?;
        tokio::spawn(async move {
            let mut last_report = None;
            loop {
                tokio::select! {
                    changed = self.reports.changed() => match changed {
                        Ok(()) => self.note_report(last_report.replace(Instant::now())),
                        Err(_) => return,
                    },
                    // An agent without a report knows nothing yet.
                    accepted = listener.accept(), if last_report.is_some() => match accepted {
                        Ok((caller, _)) => _ = timeout(TIMEOUT, self.attend(caller)).await,
                        Err(_) => sleep(RETRY_PAUSE).await,
                    },
                }
            }
        });
        Ok(())
    }

    /// Only some reports have the owners.
    fn note_report(&mut self, before: Option<Instant>) {
        if let Some(owners) =
            self.reports.borrow().as_ref().and_then(|it| it.node.as_ref()?.owners.clone())
        {
            self.state.agent.owners = Some(owners);
        }
        if let Some(before) = before {
            self.state.step_ms = headroom_types::time::millis(before.elapsed());
        }
    }

    async fn attend(&self, mut caller: UnixStream) -> io::Result<()> {
        if ![0, geteuid().as_raw()].contains(&caller.peer_cred()?.uid()) {
            return Ok(());
        }
        let mut request = Vec::new();
        (&mut caller).take(MAX_REQUEST_BYTES).read_to_end(&mut request).await?;
        let answer = match Request::decode(&*request)?.call {
            Some(call) => self.answer(call).await,
            None => Err(CallError::UnknownCall),
        };
        let answer = answer
            .unwrap_or_else(|error| Answer { error: Some(error.to_string()), ..Answer::default() });
        caller.write_all(&answer.encode_to_vec()).await
    }

    async fn answer(&self, call: Call) -> Result<Answer, CallError> {
        let mut answer = Answer { is_done: true, ..Answer::default() };
        match call {
            Call::State(()) => answer.state = Some(self.state()),
            Call::Report(request) => answer.report = Some(self.lending_report.read(request).await?),
            Call::Kill(KillTask { handle, is_lent, grace_ms }) => {
                info!(handle, "the node's owner kills a task");
                send(
                    &self.tasks,
                    tasks::Message::Input(Input::Kill(
                        handle,
                        owners_kill(is_lent, Some(grace_ms)),
                    )),
                )?;
            }
            Call::Observe(wire::ObserveOwners { for_ms, pause_lent, .. }) => {
                send(
                    &self.meter,
                    meter::Message::ObserveOwners {
                        time: Duration::from_millis(for_ms),
                        pause_lent,
                    },
                )?;
            }
            Call::Forget(()) => {
                self.ports.iter().for_each(PortGuard::forget);
                send(&self.meter, meter::Message::ForgetCpuPeaks)?;
            }
        }
        Ok(answer)
    }

    fn state(&self) -> NodeState {
        let report = self.reports.borrow().clone().unwrap_or_default();
        let node = report.node.unwrap_or_default();
        let registration = self.registration.borrow().clone();
        let mut state = self.state.clone();
        state.agent = wire::AgentState {
            connected: registration == Registration::Registered,
            usage: node.usage,
            lending: node.lending,
            lending_reason: node.lending_reason,
            refusing_work: node.refusing_work,
            reclaims: node.reclaims,
            guard: node.guard,
            ..state.agent
        };
        if let Registration::Refused(reason) = registration {
            state.refusal = Some(reason);
        }
        for port in self.ports.iter().flat_map(|ports| ports.reserved().clone()) {
            match port {
                Port::Tcp(number) => state.reserved_tcp_ports.push(number.into()),
                Port::Udp(number) => state.reserved_udp_ports.push(number.into()),
            }
        }
        state.is_frozen =
            self.tree.as_ref().is_some_and(|tree| tree.revocable().is_frozen().unwrap_or(false));
        let lent_shared_memory_bytes =
            self.tree.as_ref().and_then(|tree| tree.revocable().total_shared_memory_bytes().ok());
        NodeState {
            tasks: report.tasks,
            lends_for_ms: node.lends_for_ms,
            lent_shared_memory_bytes,
            ..state
        }
    }
}

fn send<T>(to: &mpsc::WeakSender<T>, message: T) -> Result<(), CallError> {
    let sent = to.upgrade().and_then(|to| to.try_send(message).ok());
    sent.ok_or(CallError::Busy)
}

/// Calls the agent whose own files are in `meta`. `None`: none listens there.
///
/// # Errors
/// It does not answer, or refuses.
pub async fn call(meta: &Path, call: Call) -> io::Result<Option<Answer>> {
    let Some(agent) = unix_socket::connect(meta, SOCKET)? else { return Ok(None) };
    agent.set_nonblocking(true)?;
    let mut agent = UnixStream::from_std(agent)?;
    let mut answer = Vec::new();
    let exchange = async {
        agent.write_all(&Request { call: Some(call) }.encode_to_vec()).await?;
        agent.shutdown().await?;
        agent.take(MAX_LINK_MESSAGE_BYTES as u64).read_to_end(&mut answer).await
    };
    timeout(TIMEOUT, exchange).await.map_err(|_| io::ErrorKind::TimedOut)??;
    match Answer::decode(&*answer)? {
        Answer { error: Some(error), .. } => Err(io::Error::other(error)),
        Answer { is_done: false, .. } => Err(io::ErrorKind::UnexpectedEof.into()),
        answer => Ok(Some(answer)),
    }
}
