//! Who is at the other end of a connection.
//!
//! The kernel names the user and the cgroup of each socket of this machine. Root and the daemon's
//! own user are operators, unless the socket belongs to a task: a task runs and ends things as its
//! user, but has none of the rights that operators gave that user. This stops accidents, not a task
//! that runs as root: such a task can leave its cgroup.
//!
//! At an address that other machines reach, everybody is an operator until the cluster is closed. From
//! then on, callers of other machines prove a key or a secret.

mod cgroups;
mod container_id;
mod sock_diag;

use crate::users;
use cgroups::TaskCgroups;
use headroom_authorization::{Principal, User};
use nix::unistd::geteuid;
use std::{
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::{sync::OnceCell, task::spawn_blocking};

pub use cgroups::Confinement;
pub use container_id::confined_container_id;
pub use sock_diag::{
    BoundSocket, Listing, Socket, bound_sockets, canonical, identify, identify_listener,
};

/// Recognises the callers of one listening socket. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Callers {
    /// Only this machine reaches the socket.
    is_local: bool,
    tasks: Arc<TaskCgroups>,
}

impl Callers {
    /// The callers of a socket that listens on `address`.
    #[must_use]
    pub fn of(address: SocketAddr) -> Self {
        Self { is_local: address.ip().to_canonical().is_loopback(), tasks: Arc::default() }
    }

    /// Whether only this machine reaches the socket.
    #[must_use]
    pub const fn are_local(&self) -> bool {
        self.is_local
    }

    /// The caller of a connection that was just accepted. Later its process may have closed it, and
    /// the kernel no longer knows whose it was.
    #[must_use]
    pub fn accepted(&self, client: SocketAddr, server: SocketAddr) -> Caller {
        Caller(Arc::new(Connected {
            is_local: self.is_local,
            socket: identify(client, server),
            tasks: Arc::clone(&self.tasks),
            user: OnceCell::new(),
            encryption: OnceLock::new(),
            is_noted: AtomicBool::new(false),
        }))
    }
}

/// The caller of one connection. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Caller(Arc<Connected>);

#[derive(Debug)]
struct Connected {
    is_local: bool,
    /// None: it is on another machine, or closed.
    socket: Option<Socket>,
    tasks: Arc<TaskCgroups>,
    user: OnceCell<(Principal, Confinement)>,
    /// Set if the connection is encrypted, with the key that the client has proved.
    encryption: OnceLock<Option<String>>,
    is_noted: AtomicBool,
}

impl Caller {
    /// Whether only this machine reaches the daemon.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.0.is_local
    }

    /// Whether the connection begins on this machine.
    #[must_use]
    pub fn is_on_this_machine(&self) -> bool {
        self.0.is_local || self.0.socket.is_some()
    }

    /// The connection is encrypted. `key`: the fingerprint of the client's, if it has proved one.
    pub(crate) fn encrypts(&self, key: Option<String>) {
        let _ = self.0.encryption.set(key);
    }

    /// Whether this is the first question of this kind about the connection.
    #[must_use]
    pub fn is_new(&self) -> bool {
        !self.0.is_noted.swap(true, Ordering::Relaxed)
    }

    /// Whether nobody between the two machines reads what is said.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.0.encryption.get().is_some()
    }

    /// The fingerprint of the key that the client has proved.
    #[must_use]
    pub fn key(&self) -> Option<&str> {
        self.0.encryption.get()?.as_deref()
    }

    /// Who calls, if no key and no secret says more. `is_closed`: whoever is on another machine has to
    /// prove something.
    pub async fn principal(&self, is_closed: bool) -> Principal {
        if !self.0.is_local && !is_closed {
            return Principal::Operator;
        }
        self.0.user.get_or_init(|| self.identify()).await.0.clone()
    }

    /// Whether a confined task of this machine calls.
    pub async fn confinement(&self) -> Confinement {
        self.0.user.get_or_init(|| self.identify()).await.1
    }

    async fn identify(&self) -> (Principal, Confinement) {
        let Some(socket) = self.0.socket else {
            let principal = if self.0.is_local { Principal::Unknown } else { Principal::Nobody };
            return (principal, Confinement::None);
        };
        let tasks = Arc::clone(&self.0.tasks);
        // The databases of users and cgroups may be slow.
        let found = spawn_blocking(move || principal(socket, &tasks)).await;
        found.unwrap_or((Principal::Unknown, Confinement::Unknown))
    }
}

fn principal(socket: Socket, tasks: &TaskCgroups) -> (Principal, Confinement) {
    let Socket { uid, cgroup } = socket;
    let operates = uid == 0 || uid == geteuid().as_raw();
    let found = cgroup.and_then(|cgroup| tasks.hold(cgroup));
    if operates && found.is_none_or(|found| !found.is_task) {
        return (Principal::Operator, Confinement::None);
    }
    // Who can't be told from a task has no more rights than one.
    let is_task = found.is_none_or(|found| found.is_task);
    let user = User { uid, name: users::name_of(uid), is_task, ..User::default() };
    (Principal::User(user), found.map_or(Confinement::None, |found| found.confinement))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[tokio::test]
    async fn whoever_runs_the_daemon_operates_it() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let _client = TcpStream::connect(address).expect("a connection");
        let (stream, client) = listener.accept().expect("a connection");
        let callers = Callers::of(address);
        assert!(callers.are_local());
        let caller = callers.accepted(client, stream.local_addr().expect("an address"));
        assert_eq!(caller.principal(false).await, Principal::Operator);
        let nobody = callers.accepted("127.0.0.1:1".parse().expect("an address"), address);
        assert_eq!(nobody.principal(false).await, Principal::Unknown);
    }

    #[tokio::test]
    async fn an_address_for_other_machines_is_open_until_the_cluster_is_closed() {
        let address = "10.0.0.1:5050".parse().expect("an address");
        let callers = Callers::of(address);
        let caller = callers.accepted("10.0.0.2:4000".parse().expect("an address"), address);
        assert_eq!(caller.principal(false).await, Principal::Operator);
        assert_eq!(caller.principal(true).await, Principal::Nobody);
        for local in ["[::1]:1", "[::ffff:127.0.0.1]:1", "127.0.0.2:1"] {
            let callers = Callers::of(local.parse().expect("an address"));
            assert!(callers.are_local(), "{local}");
        }
    }
}
