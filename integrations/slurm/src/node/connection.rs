//! Connections between the nodes of a job. They do not pass the allocator, so a step survives its restart. Both ends
//! prove a key that is made of the job's secret, and all is encrypted.

use super::job_dir::Allocation;
use crate::spec::{Bytes, MAX_UNPACKED_SPEC_BYTES};
use headroom_tls::{Authority, Key, Server, Trust};
use serde::{Deserialize, Serialize};
use std::{
    io,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{
        AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _,
        BufReader,
    },
    net::{TcpListener, TcpStream},
    sync::{Semaphore, mpsc},
    time::{sleep, timeout},
};

pub(super) const CHUNK_BYTES: usize = 64 << 10;
const MAX_MESSAGE_BYTES: u64 = 4 * MAX_UNPACKED_SPEC_BYTES as u64;
const MAX_QUEUED: usize = 8;
const MAX_HANDSHAKES: usize = 256;
/// Lent work may be frozen for a while.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(300);
pub(super) const RETRY: Duration = Duration::from_millis(100);

/// One line of JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    /// Opens a node's connection to the first one, which answers with the names of all.
    Join {
        position: usize,
        name: String,
    },
    Nodes(Vec<String>),
    /// A drain or a move of this node is near.
    StopsSoon,
    /// This node has got SIGTERM. The others get theirs at once if the job is cancelled, but not in a drain.
    Terminated,
    /// The script has exited. A node that has been whole until now answers with the same.
    Finish,
    /// Opens the connection of a step: the node runs `srun` like this.
    Step {
        arguments: Vec<Bytes>,
        environment: Vec<(Bytes, Bytes)>,
        directory: Bytes,
    },
    Signal(i32),
    /// Empty: the end. The next one follows after `InputTaken`, so that no signal waits behind it.
    Input(Bytes),
    InputTaken,
    /// Of standard output (0) or error (1).
    Output(usize, Bytes),
    Exit(u8),
}

/// It is closed when all senders are dropped.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) outgoing: mpsc::Sender<Message>,
    pub(super) incoming: mpsc::Receiver<Message>,
}

/// New connections, each with its first message.
pub(super) type Accepted = mpsc::Receiver<(Message, Connection)>;

impl Connection {
    fn new(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Self {
        let (reader, mut writer) = tokio::io::split(stream);
        let (outgoing, mut queue) = mpsc::channel(MAX_QUEUED);
        let (received, incoming) = mpsc::channel(MAX_QUEUED);
        tokio::spawn(async move {
            while let Some(message) = queue.recv().await {
                writer
                    .write_all((serde_json::to_string::<Message>(&message)? + "\n").as_bytes())
                    .await?;
                writer.flush().await?;
            }
            writer.shutdown().await
        });
        tokio::spawn(async move {
            let (mut reader, mut line) = (BufReader::new(reader), String::new());
            while (&mut reader).take(MAX_MESSAGE_BYTES).read_line(&mut line).await.is_ok()
                && let Ok(message) = serde_json::from_str(&std::mem::take(&mut line))
            {
                // To close a socket with unread data would drop what it has not sent yet.
                let _ = received.send(message).await;
            }
        });
        Self { outgoing, incoming }
    }

    /// To the node at this position in the job.
    pub(super) async fn open(
        job: &Allocation,
        position: usize,
        first: Message,
    ) -> io::Result<Self> {
        let stream = TcpStream::connect(address_of(job, position)?).await?;
        stream.set_nodelay(true)?;
        let key = key_of(job)?;
        let trust = Trust::new(key.fingerprint(), key).map_err(io::Error::other)?;
        let connection = Self::new(timeout(HANDSHAKE_TIMEOUT, trust.connect(stream)).await??);
        connection.send(first).await;
        Ok(connection)
    }

    /// A broken connection shows at `incoming`.
    pub(super) async fn send(&self, message: Message) {
        let _ = self.outgoing.send(message).await;
    }
}

/// A node that is left from an earlier start, with other addresses, has another one.
fn key_of(job: &Allocation) -> io::Result<Key> {
    Key::of_secret(&format!("{} {}", job.spec.secret, job.addresses.join(",")))
        .map_err(io::Error::other)
}

pub(super) fn address_of(job: &Allocation, position: usize) -> io::Result<(&str, u16)> {
    let (host, port) = job
        .addresses
        .get(position)
        .and_then(|it| it.rsplit_once(':'))
        .ok_or(io::ErrorKind::NotFound)?;
    Ok((host.trim_matches(['[', ']']), port.parse().map_err(io::Error::other)?))
}

/// Where this node listens. A name may stand for loopback here, and for another address elsewhere.
pub(super) fn own_ip(job: &Allocation) -> io::Result<IpAddr> {
    Ok(address_of(job, job.position)?.0.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into()))
}

pub(super) async fn listen(job: &Allocation) -> io::Result<Accepted> {
    let (key, ip) = (key_of(job)?, own_ip(job)?);
    let expected = key.fingerprint();
    let server = Server::new(Authority::new(key).map_err(io::Error::other)?, None, |_| {})
        .map_err(io::Error::other)?;
    let listener = TcpListener::bind((ip, address_of(job, job.position)?.1)).await?;
    headroom_server::task_access::open_to_tasks(&listener);
    let (sender, accepted) = mpsc::channel(1);
    let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    tokio::spawn(async move {
        while let Ok(permit) = Arc::clone(&handshakes).acquire_owned().await {
            let Ok((stream, _)) = listener.accept().await else {
                sleep(RETRY).await;
                continue;
            };
            let (server, sender) = (server.clone(), sender.clone());
            tokio::spawn(timeout(HANDSHAKE_TIMEOUT, async move {
                let _permit = permit;
                stream.set_nodelay(true).ok()?;
                let (stream, _) = server
                    .accept(stream, ip)
                    .await
                    .ok()
                    .filter(|(_, key)| *key == Some(expected))?;
                let mut connection = Connection::new(stream);
                sender.send((connection.incoming.recv().await?, connection)).await.ok()
            }));
        }
    });
    Ok(accepted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::JobSpec;

    #[tokio::test]
    async fn only_who_has_the_secret_reaches_a_node() {
        let job = |port: u16| Allocation {
            addresses: vec![format!("127.0.0.1:{port}")],
            spec: JobSpec { secret: "shared".to_owned(), ..JobSpec::default() },
            ..Allocation::default()
        };
        let mut jobs = (20_000..30_000).map(job);
        let (job, mut accepted) = loop {
            let job = jobs.next().unwrap();
            if let Ok(accepted) = listen(&job).await {
                break (job, accepted);
            }
        };
        let trust = Trust::new(key_of(&job).unwrap().fingerprint(), Key::new().unwrap()).unwrap();
        let stream = TcpStream::connect(&job.addresses[0]).await.unwrap();
        let mut stranger = Connection::new(trust.connect(stream).await.unwrap());
        stranger.send(Message::Exit(1)).await;
        tokio::select! {
            answer = stranger.incoming.recv() => assert!(answer.is_none()),
            _ = accepted.recv() => panic!("a stranger was let in"),
        }
        let _own = Connection::open(&job, 0, Message::Exit(2)).await.unwrap();
        assert!(matches!(accepted.recv().await, Some((Message::Exit(2), _))));
    }
}
