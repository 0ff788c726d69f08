//! The HTTP server's socket, and the address under which others reach it.

use headroom_agent_state::checkpoint;
use headroom_server::{route::own_ip_towards, task_access::open_to_tasks};
use std::{
    io,
    net::{IpAddr, SocketAddr, TcpListener, ToSocketAddrs as _},
    path::Path,
};
use thiserror::Error;
use tracing::warn;

/// The default address: the port of Mesos' agents, on this machine only.
pub const DEFAULT_LISTEN: &str = "127.0.0.1:5051";
/// The file with the last address, in the state directory.
const FILE: &str = "listened.json";

/// The reason why the server can't start.
#[derive(Debug, Error)]
pub enum ListenError {
    /// The address is in use or invalid.
    #[error(
        "cannot listen on {listen}: {source}; set another address with --listen, or none (\"\")"
    )]
    Listen {
        /// The configured address.
        listen: String,
        source: io::Error,
    },
}

/// The bound socket of the HTTP server.
#[derive(Debug)]
pub struct WebListener {
    listener: TcpListener,
    address: SocketAddr,
}

impl WebListener {
    /// Binds the address `listen` (`host:port`). An empty text means no server.
    ///
    /// Without `listen`, the server uses its last address, because running executors expect the
    /// agent there. If there is none, it uses the default port, or any free port if another agent
    /// occupies the default.
    ///
    /// `allocator` is a `host:port` in the allocators' network.
    ///
    /// # Errors
    /// The configured address can't be bound.
    pub fn open(
        listen: Option<&str>,
        allocator: &str,
        state_dir: &Path,
    ) -> Result<Option<Self>, ListenError> {
        let bound = match listen {
            Some("") => return Ok(None),
            Some(listen) => bind(listen)?,
            None => bind_again(&state_dir.join(FILE))?,
        };
        let (listener, mut address) = bound;
        open_to_tasks(&listener);
        if address.ip().is_unspecified() {
            address.set_ip(own_ip(allocator).unwrap_or(address.ip()));
        }
        Ok(Some(Self { listener, address }))
    }

    /// The address for executors. If the server listens on all addresses, this is the node's address
    /// towards the allocator.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Converts the socket for the runtime of the calling thread.
    ///
    /// # Errors
    /// The runtime does not accept the socket.
    pub fn into_listener(self) -> io::Result<tokio::net::TcpListener> {
        self.listener.set_nonblocking(true)?;
        tokio::net::TcpListener::from_std(self.listener)
    }
}

/// Binds the last address, if it is free.
fn bind_again(file: &Path) -> Result<(TcpListener, SocketAddr), ListenError> {
    let last: Option<SocketAddr> = checkpoint::load_or_quarantine(file)
        .unwrap_or_else(|error| Err(error.to_string()))
        .unwrap_or_else(|reason| {
            warn!("the agent's last address is unknown: {reason}");
            None
        });
    if let Some(bound) = last.and_then(|last| bind(&last.to_string()).ok()) {
        return Ok(bound);
    }
    let bound = bind(DEFAULT_LISTEN).or_else(|error| {
        warn!("{error}; using any free port");
        bind("127.0.0.1:0")
    })?;
    if let Err(error) = checkpoint::save(file, &bound.1) {
        warn!("executors will not find the agent after its next start: {error}");
    }
    Ok(bound)
}

fn bind(listen: &str) -> Result<(TcpListener, SocketAddr), ListenError> {
    let fault = |source| ListenError::Listen { listen: listen.to_owned(), source };
    let listener = TcpListener::bind(listen).map_err(fault)?;
    let address = listener.local_addr().map_err(fault)?;
    Ok((listener, address))
}

fn own_ip(allocator: &str) -> Option<IpAddr> {
    own_ip_towards(allocator.to_socket_addrs().ok()?.next()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_harness::wait::wait_until;
    use std::net::TcpStream;

    #[test]
    fn a_taken_port_is_an_error_if_it_was_asked_for() {
        let state = tempfile::tempdir().unwrap();
        let open = |listen| WebListener::open(listen, "", state.path());
        let taken = open(Some("127.0.0.1:0")).unwrap().unwrap();
        let address = taken.address().to_string();
        let fault = open(Some(&address)).unwrap_err().to_string();
        assert!(fault.contains(&address) && fault.contains("--listen"), "{fault}");
        assert!(open(Some("")).unwrap().is_none());
        assert!(open(None).unwrap().is_some());
    }

    #[test]
    fn others_are_told_an_address_they_can_reach() {
        let state = tempfile::tempdir().unwrap();
        let listener = WebListener::open(Some("0.0.0.0:0"), "127.0.0.1:5050", state.path());
        assert_eq!(listener.unwrap().unwrap().address().ip().to_string(), "127.0.0.1");
    }

    #[test]
    fn a_restarted_agent_is_where_its_executors_expect_it() {
        let state = tempfile::tempdir().unwrap();
        let open = || WebListener::open(None, "", state.path()).unwrap().unwrap();
        let default = TcpListener::bind(DEFAULT_LISTEN);
        let first = open();
        let address = first.address();
        drop((first, default));
        // A process that another test has just forked keeps the socket until it closes what it has inherited.
        wait_until("the port is free", || TcpStream::connect(address).is_err());
        assert_eq!(open().address(), address);
    }
}
