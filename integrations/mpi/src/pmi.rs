//! The server at which the tasks of an MPI program find their ranks and each other, so that a gang
//! needs no `mpiexec`.
//!
//! It speaks MPICH's process management interface (PMI 1): lines such as `cmd=put key=K value=V`,
//! each with one answer. Programs of MPICH, Intel MPI and MVAPICH understand it.
//!
//! A program begins with its id. Each task has a random one, so that nobody else joins the gang or ends it.

mod key_value_store;

use std::future::pending;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::tcp::OwnedReadHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use key_value_store::{KeyValueStore, field};

/// A longer line ends the connection.
const LINE_BYTES: u64 = 2_048;
/// Maximum number of connections, for each task.
const CONNECTIONS: usize = 4;
/// Time for a program to say who it is.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a connection that could not be accepted.
const RETRY: Duration = Duration::from_millis(100);

/// What all connections know.
#[derive(Debug)]
struct Gang {
    store: KeyValueStore,
    /// By rank.
    ids: Vec<u32>,
    /// Takes the first `MPI_Abort`.
    aborts: mpsc::Sender<Abort>,
    /// Has a receiver for each connection that has proved its rank.
    connected: watch::Sender<()>,
}

/// A task has called `MPI_Abort`: all tasks have to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Abort {
    pub rank: usize,
    pub exit_code: i32,
}

/// The server for one start of a gang. Dropping it ends the server.
#[derive(Debug)]
pub struct PmiServer {
    address: SocketAddr,
    ids: Vec<u32>,
    server: JoinHandle<()>,
    aborts: mpsc::Receiver<Abort>,
    connected: watch::Sender<()>,
}

impl PmiServer {
    pub async fn serve(own: IpAddr, size: usize) -> io::Result<Self> {
        let listener = TcpListener::bind((own, 0)).await?;
        headroom_server::task_access::open_to_tasks(&listener);
        Self::serve_on(listener, (0..size).map(|_| random_id()).collect())
    }

    /// `ids`: by rank, the `PMI_ID` that proves it.
    pub fn serve_on(listener: TcpListener, ids: Vec<u32>) -> io::Result<Self> {
        let (address, size) = (listener.local_addr()?, ids.len());
        let name = Uuid::new_v4().simple().to_string();
        let (sender, aborts) = mpsc::channel(1);
        let (store, connected) = (KeyValueStore::new(name, size), watch::Sender::new(()));
        let gang = Gang { store, ids: ids.clone(), aborts: sender, connected: connected.clone() };
        let server = tokio::spawn(accept(listener, Arc::new(gang)));
        Ok(PmiServer { address, ids, server, aborts, connected })
    }

    /// Waits until no task is connected. A program fails if the server is gone before its `MPI_Finalize` is done.
    pub fn unused(&self) -> impl Future<Output = ()> + use<> {
        let connected = self.connected.clone();
        async move { connected.closed().await }
    }

    /// Waits until a task aborts the program.
    pub async fn aborted(&mut self) -> Abort {
        match self.aborts.recv().await {
            Some(abort) => abort,
            None => pending().await,
        }
    }

    pub const fn port(&self) -> u16 {
        self.address.port()
    }

    /// By rank, the `PMI_ID` that proves it.
    pub fn ids(&self) -> &[u32] {
        &self.ids
    }
}

impl Drop for PmiServer {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// As C's `int` has it, and never negative.
fn random_id() -> u32 {
    Uuid::new_v4().as_fields().0 >> 1
}

/// As [`PmiServer::aborted`], if there is a server.
pub async fn aborted(server: &mut Option<PmiServer>) -> Abort {
    match server {
        Some(server) => server.aborted().await,
        None => pending().await,
    }
}

async fn accept(listener: TcpListener, gang: Arc<Gang>) {
    let mut connections = JoinSet::new();
    loop {
        let has_capacity = connections.len() < gang.ids.len() * CONNECTIONS;
        tokio::select! {
            accepted = listener.accept(), if has_capacity => match accepted {
                Ok((stream, _)) => {
                    let gang = Arc::clone(&gang);
                    // A program that loses its connection ends, and its gang with it.
                    connections.spawn(async move { drop(answer_all(stream, &gang).await) });
                }
                // The client is gone, or this process has too many files open for now.
                Err(_) => sleep(RETRY).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn answer_all(stream: TcpStream, gang: &Gang) -> io::Result<()> {
    let (read, mut write) = stream.into_split();
    let (mut read, mut known) = (BufReader::new(read), None);
    let mut connected = None;
    loop {
        let line = next_line(&mut read);
        let line = match known {
            Some(_) => line.await?,
            // Strangers take no place from the tasks.
            None => timeout(TIMEOUT, line).await??,
        };
        let Some(line) = line.strip_suffix('\n') else { return Ok(()) };
        if let Some(id) = field(line, "pmiid") {
            known = gang.ids.iter().position(|own| id.parse() == Ok(*own));
        }
        let Some(rank) = known else { return Ok(()) };
        connected.get_or_insert_with(|| gang.connected.subscribe());
        if field(line, "cmd") == Some("abort") {
            let exit_code = field(line, "exitcode").and_then(|code| code.parse().ok()).unwrap_or(1);
            gang.aborts.try_send(Abort { rank, exit_code }).ok();
            // The program expects to be killed, and crashes if it is answered.
            return pending().await;
        }
        let Some(answer) = gang.store.answer(line, rank).await else { return Ok(()) };
        write.write_all(format!("{answer}\n").as_bytes()).await?;
    }
}

async fn next_line(read: &mut BufReader<OwnedReadHalf>) -> io::Result<String> {
    let mut line = String::new();
    read.take(LINE_BYTES).read_line(&mut line).await?;
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    /// A task's first words.
    fn hello(server: &PmiServer, rank: usize) -> String {
        format!("cmd=initack pmiid={}", server.ids()[rank])
    }

    /// Sends lines and returns the last line of each answer.
    async fn talk(server: &PmiServer, lines: &[&str]) -> Vec<String> {
        let stream = TcpStream::connect(server.address).await.expect("connected");
        let mut stream = BufReader::new(stream);
        let mut answers = Vec::new();
        for line in lines {
            stream.write_all(format!("{line}\n").as_bytes()).await.expect("sent");
            let mut answer = String::new();
            let more = if line.contains("initack") { 3 } else { 0 };
            for _ in 0..=more {
                answer.clear();
                stream.read_line(&mut answer).await.expect("an answer");
            }
            answers.push(answer.trim_end().to_owned());
        }
        answers
    }

    #[tokio::test]
    async fn two_tasks_exchange_their_addresses() {
        let server = PmiServer::serve(Ipv4Addr::LOCALHOST.into(), 2).await.expect("a server");
        let task = async |rank: usize| {
            let lines = [
                &*hello(&server, rank),
                &*format!("cmd=put kvsname=gang key=at[{rank}] value=port {rank}"),
                "cmd=barrier_in",
                &*format!("cmd=get kvsname=gang key=at[{}]", 1 - rank),
                "cmd=get kvsname=gang key=at",
            ];
            talk(&server, &lines).await
        };
        let (first, second) = tokio::join!(task(0), task(1));
        assert_eq!(first[3], "cmd=get_result rc=0 msg=success value=port 1");
        assert_eq!(second[3], "cmd=get_result rc=0 msg=success value=port 0");
        assert!(first[4].contains("rc=-1"), "{first:?}");
    }

    #[tokio::test]
    async fn an_abort_is_told_with_its_rank_and_code() {
        let mut server = PmiServer::serve(Ipv4Addr::LOCALHOST.into(), 2).await.expect("a server");
        let mut stream = TcpStream::connect(server.address).await.expect("connected");
        let lines = format!("{}\ncmd=abort exitcode=5\n", hello(&server, 1));
        stream.write_all(lines.as_bytes()).await.expect("sent");
        assert_eq!(server.aborted().await, Abort { rank: 1, exit_code: 5 });
    }

    #[tokio::test]
    async fn no_two_gangs_share_memory() {
        let mut names = Vec::new();
        for _ in 0..2 {
            let server = PmiServer::serve(Ipv4Addr::LOCALHOST.into(), 1).await.expect("a server");
            names.extend(talk(&server, &[&hello(&server, 0), "cmd=get_my_kvsname"]).await);
        }
        assert!(names[1].contains("kvsname=") && names[1] != names[3], "{names:?}");
    }

    #[tokio::test]
    async fn who_is_no_task_gets_no_answer() {
        let server = PmiServer::serve(Ipv4Addr::LOCALHOST.into(), 1).await.expect("a server");
        let long = "x".repeat(5_000);
        for line in ["cmd=initack pmiid=0", "cmd=get_my_kvsname", "GET / HTTP/1.1", &long] {
            assert_eq!(talk(&server, &[line]).await, [""], "{line}");
        }
        assert_eq!(talk(&server, &[&hello(&server, 0), "cmd=spawn"]).await[1], "");
    }
}
