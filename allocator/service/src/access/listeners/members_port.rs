//! The port for members, which an invitation opens if the configured address is on loopback.
//!
//! Its address is stored before the former port closes, so after a crash the allocator listens on one of them.

use super::{Socket, copy, listen};
use crate::state::registry::MEMBERS_PORT;
use headroom_server::{callers::Callers, route::own_ip};
use headroom_tls::replace_private;
use nix::sys::socket::{Shutdown, setsockopt, shutdown, sockopt::ReusePort};
use std::{
    fs, io,
    net::{IpAddr, SocketAddr, TcpListener},
    os::fd::AsRawFd as _,
    path::PathBuf,
    sync::PoisonError,
};
use thiserror::Error;
use tracing::{info, warn};

/// Why members can't reach this allocator.
#[derive(Debug, Error)]
pub enum PortError {
    #[error("{}; name one: `headroom invite --listen IP:PORT`", describe(.0))]
    NoAddress(Vec<IpAddr>),
    #[error("cannot listen on {0}: {1}; name another address: `headroom invite --listen IP:PORT`")]
    Taken(SocketAddr, io::Error),
    #[error(
        "the allocator's settings make it listen on {0}, not on {1}; change `listen` there, or set `advertise` if \
         members reach it through NAT"
    )]
    Configured(SocketAddr, SocketAddr),
    #[error(
        "members have joined at {0}, and would be cut off by a move to {1}; `--listen {all}` serves all of this \
         machine's addresses, or revoke those members first", all = wildcard(*.0)
    )]
    InUse(SocketAddr, SocketAddr),
    #[error("cannot keep the members' address in {}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
}

fn describe(addresses: &[IpAddr]) -> String {
    if addresses.is_empty() {
        return "this machine has no address that others could reach".to_owned();
    }
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    format!("this machine has no default route, and several addresses ({})", addresses.join(", "))
}

fn wildcard(address: SocketAddr) -> String {
    format!("{}:{}", if address.is_ipv4() { "0.0.0.0" } else { "[::]" }, address.port())
}

/// Whether a socket that is bound to `bound` accepts connections to `address`.
fn covers(bound: SocketAddr, address: SocketAddr) -> bool {
    let is_any = bound.ip().is_unspecified() && (bound.is_ipv6() || address.is_ipv4());
    bound.port() == address.port() && (is_any || bound.ip() == address.ip())
}

/// An address that others can connect to.
fn concrete(address: SocketAddr) -> Result<SocketAddr, PortError> {
    if !address.ip().is_unspecified() {
        return Ok(address);
    }
    Ok(SocketAddr::new(own_ip().map_err(PortError::NoAddress)?, address.port()))
}

impl Socket {
    /// Opens the port that an earlier invitation or a restore has stored.
    pub(super) fn reopen(&self) {
        let Ok(stored) = fs::read_to_string(self.state_dir.join(MEMBERS_PORT)) else { return };
        if self.reaches_others() {
            return;
        }
        if let Err(error) = self.open_for_members(stored.trim().parse().ok(), |_| false) {
            warn!("members cannot reach this allocator: {error}");
        }
    }

    /// Whether a port is open beside the configured one.
    pub fn has_members_port(&self) -> bool {
        self.listeners().len() > 1
    }

    /// The address on which this allocator listens for members, which may be a wildcard or on loopback.
    pub fn bound_for_members(&self) -> SocketAddr {
        let last = self.listeners().last().and_then(|(socket, _)| socket.local_addr().ok());
        last.unwrap_or(self.address)
    }

    /// The address at which members reach this allocator now.
    pub fn address_for_members(&self) -> Result<SocketAddr, PortError> {
        concrete(self.bound_for_members())
    }

    /// Makes sure that this allocator listens on `wanted`, or on any address for other machines, also after the
    /// next start. `has_members` says whether members depend on an address, which then can't be given up.
    pub fn open_for_members(
        &self,
        wanted: Option<SocketAddr>,
        has_members: impl Fn(SocketAddr) -> bool,
    ) -> Result<(), PortError> {
        let mut listeners = self.listeners();
        let (open, callers) = &listeners[listeners.len() - 1];
        let (open, is_local) = (open.local_addr().unwrap_or(self.address), callers.are_local());
        let wanted = match wanted {
            Some(wanted) if covers(open, wanted) || covers(self.address, wanted) => return Ok(()),
            Some(wanted) if is_local => wanted,
            Some(wanted) if listeners.len() == 1 => {
                return Err(PortError::Configured(open, wanted));
            }
            Some(wanted) if has_members(open) && !covers(wanted, open) => {
                return Err(PortError::InUse(open, wanted));
            }
            Some(wanted) => wanted,
            // They may come through a tunnel.
            None if listeners.len() > 1 && has_members(open) => return Ok(()),
            None if is_local => {
                SocketAddr::new(own_ip().map_err(PortError::NoAddress)?, self.address.port())
            }
            None => return Ok(()),
        };
        let taken = |error| PortError::Taken(wanted, error);
        let (listener, callers) =
            (listen_beside(&listeners, wanted).map_err(taken)?, Callers::of(wanted));
        let shared = copy(&listener, &callers).map_err(taken)?;
        self.store(listener.local_addr().map_err(taken)?)?;
        if let Some(server) = &*self.server.lock().unwrap_or_else(PoisonError::into_inner) {
            // A door that was just closed gets it from the table when it opens again.
            let _ = server.try_send(shared);
        }
        for (former, _) in listeners.drain(1..) {
            // The server has a copy of the descriptor, and drops it when it no longer listens.
            let _ = shutdown(former.as_raw_fd(), Shutdown::Read);
        }
        listeners.push((listener, callers));
        Ok(())
    }

    fn store(&self, address: SocketAddr) -> Result<(), PortError> {
        let (path, text) = (self.state_dir.join(MEMBERS_PORT), address.to_string());
        // A start must not need free space.
        if !fs::read_to_string(&path).is_ok_and(|stored| stored.trim() == text) {
            let stored = replace_private(&path, text.as_bytes());
            stored.map_err(|source| PortError::File { path, source })?;
        }
        info!("members reach this allocator at {address}");
        Ok(())
    }
}

/// Linux lets a wildcard share its port with a specific address only if both sockets have `SO_REUSEPORT`
/// (socket(7)). They have it just for the moment, so that no other process can join them later.
fn listen_beside(own: &[(TcpListener, Callers)], address: SocketAddr) -> io::Result<TcpListener> {
    let own = own.iter().map(|(socket, _)| socket);
    let covered: Vec<_> =
        own.filter(|own| own.local_addr().is_ok_and(|own| covers(address, own))).collect();
    let share = |is_on| covered.iter().try_for_each(|own| setsockopt(*own, ReusePort, &is_on));
    share(true)?;
    let listener = listen(address, !covered.is_empty());
    share(false)?;
    let listener = listener?;
    setsockopt(&listener, ReusePort, &false)?;
    Ok(listener)
}
