//! MPICH's process management interface for the ranks of a gang (`integrations/mpi`).
//!
//! A helper runs beside each rank, as a child of its supervisor, so it outlives the agent. That of rank 0 is the
//! server. MPICH connects only once, and a rank may start before rank 0 does. So the helper of any other rank is a
//! relay on the loopback address, which tries until the server listens. A program that is no MPI program never
//! connects, and waits for nothing.
//!
//! A rank in Docker has no relay, which would connect from outside of its cgroup, and so with other rights. The
//! server's port is open before rank 0 fetches its files or its image.

use std::io::{self, Read as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use headroom_agent_core::termination::EndCause;
use headroom_linux::{inherited, log_line};
use headroom_mpi::pmi::{Abort, PmiServer};
use headroom_server::{descriptors, task_access::open_to_tasks};
use nix::sys::prctl::{set_dumpable, set_name, set_no_new_privs};
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{ForkResult, Pid, dup2_stdin, dup2_stdout, fork};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::child::{join, prepare};
use super::plan::Plan;
use crate::containers::{ContainerSpec, PmiService, user::TaskUser};

const ADDRESS_VARIABLE: &str = "PMI_PORT";
/// The supervisor binds the port as root, for whoever has launched the task.
const FIRST_UNPRIVILEGED_PORT: u16 = 1_024;
/// How long a relay tries to reach the server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(120);
const CONNECT_PAUSE: Duration = Duration::from_millis(50);
/// A program crashes when it loses the server. Its gang is killed first, so that rank 0's exit is the one reported.
const CLOSE_DELAY: Duration = Duration::from_secs(10);
/// Further connections to a relay wait.
const MAX_RELAYED: usize = 16;

/// A helper whose port is open, before it has a process.
pub(super) struct Helper {
    listener: TcpListener,
    role: Role,
}

enum Role {
    /// With the ids by rank.
    Server(Vec<u32>),
    /// With the server's address.
    Relay(String),
}

/// The supervisor's end of its connection to a helper.
pub struct Aborts(UnixStream);

impl Helper {
    /// Opens the port of a rank's helper, and points the rank's environment to a relay. `None`: it needs none.
    pub(super) fn listen(spec: &mut ContainerSpec) -> Result<Option<Helper>, String> {
        let Some(job) = &spec.job else { return Ok(None) };
        let server = spec.env.get(ADDRESS_VARIABLE).cloned();
        if let Some(PmiService { port, ids }) = &job.pmi {
            let listener = bind(&server.unwrap_or_default(), *port).map_err(|error| {
                format!("cannot serve PMI on port {port}, which only MPI programs need: {error}")
            })?;
            return Ok(Some(Helper { listener, role: Role::Server(ids.clone()) }));
        }
        let is_rank = spec.docker.is_none() && spec.env.contains_key("PMI_ID");
        // Without a relay, it connects by itself.
        let relay = server.filter(|_| is_rank).and_then(|server| {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).ok()?;
            open_to_tasks(&listener);
            spec.env.insert(ADDRESS_VARIABLE.to_owned(), listener.local_addr().ok()?.to_string());
            Some(Helper { listener, role: Role::Relay(server) })
        });
        Ok(relay)
    }

    /// Forks its process. The caller must have a single thread.
    pub(super) fn start(self, plan: &Plan<'_>) -> io::Result<(Pid, Aborts)> {
        let (ours, its) = UnixStream::pair()?;
        // SAFETY: this process has a single thread, so the child can run any code.
        if let ForkResult::Parent { child } = unsafe { fork() }? {
            return Ok((child, Aborts(ours)));
        }
        if let Err(error) = self.run(plan, &its) {
            log_line!("headroom: cannot serve PMI: {error}");
        }
        // SAFETY: _exit ends this process without running what belongs to the supervisor.
        unsafe { libc::_exit(1) }
    }

    fn run(self, plan: &Plan<'_>, supervisor: &UnixStream) -> io::Result<()> {
        let _ = set_name(c"headroom-pmi");
        // The task must not reach the supervisor's descriptors, nor the node's mounts, through /proc.
        set_dumpable(false)?;
        match self.role {
            Role::Server(_) => {
                join(plan).map_err(String::from).map_err(io::Error::other)?;
                let _ = descriptors::raise();
                TaskUser::unprivileged(plan.user.clone()).map_or(Ok(()), |it| it.become_it())?;
                set_no_new_privs()?;
            }
            // It reaches only what the task could.
            Role::Relay(_) => prepare(plan, super::child::Role::Helper { cache: None })
                .map_err(String::from)
                .map_err(io::Error::other)?,
        }
        set_dumpable(false)?;
        // Programs need it during their grace period.
        SigSet::from(Signal::SIGTERM).thread_block()?;
        dup2_stdin(self.listener)?;
        dup2_stdout(supervisor)?;
        // SAFETY: nothing that owns one of them is used or dropped again.
        unsafe { inherited::close_all() };
        let listener = TcpListener::from(io::stdin().as_fd().try_clone_to_owned()?);
        listener.set_nonblocking(true)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            match self.role {
                Role::Server(ids) => {
                    serve(listener, ids, io::stdout().as_fd().try_clone_to_owned()?).await
                }
                Role::Relay(server) => relay_all(&listener, &server).await,
            }
        })
    }
}

/// `address`: as the ranks name the server.
fn bind(address: &str, port: u32) -> io::Result<TcpListener> {
    let port = u16::try_from(port).ok().filter(|port| *port >= FIRST_UNPRIVILEGED_PORT);
    let port = port.ok_or(io::ErrorKind::PermissionDenied)?;
    let ip: IpAddr = match address.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_loopback() => address.ip(),
        _ if address.matches(':').count() > 1 => Ipv6Addr::UNSPECIFIED.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    };
    TcpListener::bind((ip, port)).inspect(open_to_tasks)
}

/// Returns when the supervisor has released it, and the last rank has left.
async fn serve(
    listener: tokio::net::TcpListener,
    ids: Vec<u32>,
    supervisor: OwnedFd,
) -> io::Result<()> {
    let mut server = PmiServer::serve_on(listener, ids)?;
    let (mut supervisor, unused) = (asynchronous(supervisor.into())?, server.unused());
    let finished = async {
        let _ = supervisor.read_u8().await;
        unused.await;
    };
    let Abort { rank, exit_code } = tokio::select! {
        biased;
        abort = server.aborted() => abort,
        () = finished => return Ok(()),
    };
    let words = [(rank as u32).to_le_bytes(), exit_code.to_le_bytes()];
    supervisor.write_all(words.as_flattened()).await?;
    std::future::pending().await
}

fn asynchronous(stream: UnixStream) -> io::Result<tokio::net::UnixStream> {
    stream.set_nonblocking(true)?;
    tokio::net::UnixStream::from_std(stream)
}

async fn relay_all(listener: &tokio::net::TcpListener, server: &str) -> io::Result<()> {
    let mut relayed = tokio::task::JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if relayed.len() < MAX_RELAYED => match accepted {
                Ok((program, _)) => _ = relayed.spawn(relay(program, server.to_owned())),
                Err(_) => sleep(CONNECT_PAUSE).await,
            },
            Some(_) = relayed.join_next() => {}
        }
    }
}

async fn relay(mut program: TcpStream, address: String) {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    let mut server = loop {
        // As a literal, an IPv6 address may come without brackets.
        let parts = address
            .rsplit_once(':')
            .and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
        let Some((host, port)) = parts else { return };
        match TcpStream::connect((host.trim_matches(['[', ']']), port)).await {
            Ok(server) => break server,
            Err(_) if Instant::now() < deadline => sleep(CONNECT_PAUSE).await,
            Err(error) => return log_line!("headroom: cannot reach rank 0 at {address}: {error}"),
        }
    };
    let _ = (program.set_nodelay(true), server.set_nodelay(true));
    let ((mut requests, mut to_program), (mut answers, mut to_server)) =
        (program.split(), server.split());
    tokio::select! {
        _ = copy(&mut requests, &mut to_server) => {}
        () = async {
            let _ = copy(&mut answers, &mut to_program).await;
            sleep(CLOSE_DELAY).await;
        } => {}
    }
}

impl Aborts {
    /// How long the server outlives a rank 0 that has succeeded, for ranks that are still in `MPI_Finalize`.
    pub const FINALIZE_TIMEOUT: Duration = Duration::from_secs(30);

    pub fn try_clone(&self) -> Option<Self> {
        self.0.try_clone().ok().map(Self)
    }

    /// Lets the server exit as soon as no rank is connected.
    pub fn release(&self) {
        let _ = self.0.shutdown(Shutdown::Write);
    }

    /// Readable after an abort, and when the helper has exited.
    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }

    /// `None`: the helper has exited without an abort.
    pub(super) fn read(mut self) -> Option<EndCause> {
        let mut words = [[0; 4]; 2];
        self.0.read_exact(words.as_flattened_mut()).ok().map(|()| cause_of(words))
    }

    /// As [`Self::read`], in an async runtime.
    pub async fn receive(self) -> Option<EndCause> {
        let mut words = [[0; 4]; 2];
        let mut helper = asynchronous(self.0).ok()?;
        helper.read_exact(words.as_flattened_mut()).await.ok().map(|_| cause_of(words))
    }
}

const fn cause_of([rank, code]: [[u8; 4]; 2]) -> EndCause {
    EndCause::Aborted { rank: u32::from_le_bytes(rank), code: i32::from_le_bytes(code) }
}
