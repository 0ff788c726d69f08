//! A job on several nodes is a gang with a runner on each. The first runs the script, and the others wait for steps.
//!
//! | what may fail | what follows |
//! |---|---|
//! | a node is preempted, drained or lost | the job engine kills the others, and starts all again |
//! | one node gets SIGTERM with a grace period | it tells the others, because a checkpoint may need all ranks |
//! | the script fails of that first | the node does not confirm the end, so the first one asks for a new start |
//! | the connection of two runners | both ask for a new start; with `--no-requeue` the first one fails |
//! | a node never reaches the first one | the job fails after a timeout, before its script has started |
//! | `srun` is killed | its connections close, and each node kills its tasks |
//! | the allocator, or an agent | nothing |

use super::{
    connection::{self, Accepted, Connection, Message, RETRY},
    job_dir::{Allocation, JobDir, Target},
    step_server::is_relaying,
};
use crate::{
    error::{Error, note},
    spec::{KILL_WAIT_S, STOPS_SOON},
};
use nix::sys::signal::Signal;
use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    future::pending,
    io,
    time::Duration,
};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    time::{Instant, sleep, timeout, timeout_at},
};

const JOIN_TIMEOUT: Duration = Duration::from_secs(300);
/// Another node may have to pull it first.
const JOIN_TIMEOUT_WITH_IMAGE: Duration = Duration::from_secs(3_600);
/// The allocator takes a silent node for lost before this is over.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3_600);
/// When a job is cancelled, its nodes get their SIGTERM within about this time of each other.
const LOSS_DELAY: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) enum Role {
    First(OtherNodes),
    /// With its connection to the first.
    Other(Connection),
}

/// The index of a task in a plain gang is that of its node, and none of an array.
pub(super) fn find_position(job: &mut Allocation) {
    if job.spec.summary.nodes() > 1 {
        job.position = match job.spec.is_gang_array {
            true => env::var("RANK").ok().and_then(|rank| rank.parse().ok()).unwrap_or_default(),
            false => job.index.take().unwrap_or_default() as usize,
        };
    }
}

/// Waits until all nodes of the job have started, and adds them to `job`. Also returns the connections of steps.
/// `None`: the job has to start again.
pub(super) async fn assemble(job: &mut Allocation) -> Result<Option<(Role, Accepted)>, Error> {
    if job.spec.summary.nodes() == 1 {
        return Ok(Some((Role::First(OtherNodes::new(Vec::new())), mpsc::channel(1).1)));
    }
    job.addresses =
        env::var("HEADROOM_GANG_HOSTS").unwrap_or_default().split(',').map(str::to_owned).collect();
    let mut accepted = match connection::listen(job).await {
        // An owner may have taken a lent port meanwhile, and the next start gets another one.
        Err(error) if error.kind() == io::ErrorKind::AddrInUse && job.spec.summary.is_lent => {
            note("headroom: the port for the job's other nodes is taken");
            return Ok(None);
        }
        listening => listening.map_err(Error::io("cannot listen for the job's other nodes"))?,
    };
    let limit = if job.spec.image.is_empty() { JOIN_TIMEOUT } else { JOIN_TIMEOUT_WITH_IMAGE };
    let joined = match job.position {
        0 => timeout(limit, gather(job, &mut accepted)).await,
        _ => timeout(limit, join(job)).await,
    };
    let problem = format!(
        "the job's nodes have not all reached {} in {} s; check their firewalls",
        job.addresses[0],
        limit.as_secs()
    );
    Ok(joined.map_err(|_| Error::Failed(problem))?.map(|role| (role, accepted)))
}

async fn gather(job: &mut Allocation, accepted: &mut Accepted) -> Option<Role> {
    let mut joined = BTreeMap::new();
    while joined.len() + 1 < job.addresses.len() {
        if let (Message::Join { position, name }, connection) = accepted.recv().await? {
            joined.insert(position, (name, connection));
        }
    }
    let (names, connections): (Vec<_>, Vec<_>) = joined.into_values().unzip();
    job.nodes.extend(names);
    for connection in &connections {
        connection.send(Message::Nodes(job.nodes.clone())).await;
    }
    Some(Role::First(OtherNodes::new(connections)))
}

async fn join(job: &mut Allocation) -> Option<Role> {
    let mut first = loop {
        match Connection::open(
            job,
            0,
            Message::Join { position: job.position, name: job.node.clone() },
        )
        .await
        {
            Ok(connection) => break connection,
            Err(_) => sleep(RETRY).await,
        }
    };
    let Message::Nodes(names) = first.incoming.recv().await? else { return None };
    job.nodes = names;
    Some(Role::Other(first))
}

pub(super) enum PeerEvent {
    StopsSoon,
    Lost,
}

/// The first node's connections to the others. A job on one node has none.
pub(super) struct OtherNodes {
    senders: Vec<mpsc::Sender<Message>>,
    /// With the node's position. `None`: its connection has ended, or it has got SIGTERM.
    messages: mpsc::Receiver<(usize, Option<Message>)>,
    lost: Option<usize>,
    is_loss_expected: bool,
}

impl OtherNodes {
    fn new(connections: Vec<Connection>) -> Self {
        let (sender, messages) = mpsc::channel(1);
        let forward = |(position, Connection { outgoing, mut incoming })| {
            let sender = sender.clone();
            tokio::spawn(async move {
                while let Some(message) = incoming.recv().await
                    && !matches!(message, Message::Terminated)
                {
                    sender.send((position, Some(message))).await?;
                }
                sleep(LOSS_DELAY).await;
                sender.send((position, None)).await
            });
            outgoing
        };
        Self {
            senders: (1..).zip(connections).map(forward).collect(),
            messages,
            lost: None,
            is_loss_expected: false,
        }
    }

    /// Sends a signal on this node, and to the steps on the others.
    pub(super) fn signal(&self, dir: &JobDir, signal: Signal, target: Target) {
        dir.signal(signal, target);
        let senders = self.senders.iter().filter(|_| target != Target::Batch);
        senders.for_each(|sender| _ = sender.try_send(Message::Signal(signal as i32)));
    }

    pub(super) async fn next_event(&mut self) -> PeerEvent {
        match self.messages.recv().await {
            Some((_, Some(_))) => PeerEvent::StopsSoon,
            Some((position, None)) => {
                self.lost.get_or_insert(position);
                PeerEvent::Lost
            }
            None => pending().await,
        }
    }

    /// This node's task is being killed, and the job engine knows why.
    pub(super) fn expect_loss(&mut self) {
        self.senders.iter().for_each(|sender| _ = sender.try_send(Message::Terminated));
        self.is_loss_expected = true;
    }

    /// Lets the others exit. Returns the position of one that has not lasted until now.
    pub(super) async fn finish(mut self) -> Option<usize> {
        if self.is_loss_expected || self.lost.is_some() {
            return self.lost;
        }
        self.senders.iter().for_each(|sender| _ = sender.try_send(Message::Finish));
        let mut awaited: BTreeSet<_> = (1..=self.senders.len()).collect();
        let deadline = Instant::now() + FINISH_TIMEOUT;
        while let Some(&next) = awaited.first() {
            match timeout_at(deadline, self.messages.recv()).await {
                Ok(Some((position, Some(Message::Finish)))) => _ = awaited.remove(&position),
                Ok(Some((position, None))) if awaited.contains(&position) => return Some(position),
                Ok(Some(_)) => {}
                _ => return Some(next),
            }
        }
        None
    }
}

/// Why a node other than the first is done.
pub(super) enum Stop {
    Finished,
    Terminated,
    /// The job has to start again.
    Broken,
}

/// All that the runner of such a node does besides serving steps.
pub(super) async fn follow(mut first: Connection, dir: &JobDir) -> io::Result<Stop> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut stops_soon = signal(SignalKind::from_raw(STOPS_SOON as i32))?;
    let mut is_in_grace = false;
    let stop = loop {
        tokio::select! {
            biased;
            _ = terminate.recv() => break Stop::Terminated,
            _ = stops_soon.recv() => first.send(Message::StopsSoon).await,
            message = first.incoming.recv() => match message {
                Some(Message::Signal(number)) => {
                    is_in_grace |= number == Signal::SIGTERM as i32;
                    dir.signal(Signal::try_from(number)?, Target::Steps);
                }
                Some(Message::Finish) if !dir.wants_requeue() => break Stop::Finished,
                Some(Message::Finish) => break Stop::Broken,
                // Its tasks must not get SIGTERM from both the supervisor and this process.
                _ if timeout(LOSS_DELAY, terminate.recv()).await.is_ok() => break Stop::Terminated,
                Some(Message::Terminated) if !is_in_grace => {
                    is_in_grace = true;
                    dir.signal(Signal::SIGTERM, Target::Steps);
                }
                Some(Message::Terminated) => {}
                _ => break Stop::Broken,
            },
            () = sleep(POLL_INTERVAL) => if dir.wants_requeue() {
                break Stop::Broken;
            },
        }
    };
    match stop {
        Stop::Broken if !is_in_grace => dir.signal(Signal::SIGTERM, Target::Steps),
        Stop::Terminated => first.send(Message::Terminated).await,
        Stop::Broken | Stop::Finished => {}
    }
    let deadline = Instant::now() + Duration::from_secs(KILL_WAIT_S);
    while (is_in_grace || !matches!(stop, Stop::Finished))
        && (dir.has_steps() || is_relaying())
        && Instant::now() < deadline
    {
        sleep(RETRY).await;
    }
    match stop {
        Stop::Finished => {
            first.send(Message::Finish).await;
            // The first node closes the connection when it has all answers.
            let _ = timeout(FINISH_TIMEOUT, first.incoming.recv()).await;
        }
        // After this exit, the job engine would send the other nodes' tasks a second SIGTERM.
        Stop::Terminated => {
            let is_over = async {
                while first.incoming.recv().await.is_some_and(|it| !matches!(it, Message::Finish)) {
                }
            };
            let _ = timeout_at(deadline, is_over).await;
        }
        Stop::Broken => {}
    }
    Ok(stop)
}
