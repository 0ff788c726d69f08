//! Refuses a stranger at the allocator's address on this machine.
//!
//! While the allocator is away, every user could listen there. The agent would obey, and run
//! whatever they want as root.

use headroom_client::discovery::Allocators;
use headroom_server::{callers::identify_listener, users};
use nix::unistd::geteuid;
use std::net::SocketAddr;
use thiserror::Error;
use tokio::{net::lookup_host, task::spawn_blocking};

/// People have higher numbers than the accounts of daemons (login.defs(5), `SYS_UID_MAX`).
const FIRST_PERSON: u32 = 1_000;

/// Somebody who may not give orders.
#[derive(Debug, Error)]
#[error(
    "{user} listens at {address}, where the allocator should be; only root, the agent's own user or \
     a daemon's account may give orders{hint}"
)]
pub struct Stranger {
    /// Where.
    address: SocketAddr,
    /// Who.
    user: String,
    hint: &'static str,
}

/// Why the kernel may not name somebody who is there.
const UNNAMED: &str = " (if the allocator runs, `headroom doctor` says what the kernel lacks)";

/// Checks who listens at the only allocator's address, if that is on loopback. `is_connected`:
/// somebody has to.
pub(crate) async fn check(allocators: &Allocators, is_connected: bool) -> Result<(), Stranger> {
    // Whoever proves the cluster's key is no stranger.
    if !allocators.is_one() || allocators.trust().is_some() {
        return Ok(());
    }
    // If the name leads nowhere, so does the connection.
    let Ok(addresses) = lookup_host(allocators.place()).await else { return Ok(()) };
    let mut silent = None;
    for address in addresses.filter(|address| address.ip().to_canonical().is_loopback()) {
        let Some(listener) = identify_listener(address) else {
            silent = silent.or(Some(address));
            continue;
        };
        if is_trusted(listener.uid) {
            return Ok(());
        }
        let user = spawn_blocking(move || users::name_of(listener.uid)).await;
        let user = user.unwrap_or_else(|_| listener.uid.to_string());
        return Err(Stranger { address, user, hint: "" });
    }
    // Whoever has answered is gone already.
    let gone = silent.filter(|_| is_connected);
    gone.map_or(Ok(()), |address| {
        Err(Stranger { address, user: "nobody".to_owned(), hint: UNNAMED })
    })
}

fn is_trusted(uid: u32) -> bool {
    uid < FIRST_PERSON || uid == geteuid().as_raw()
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::{
        sys::socket::{Shutdown, shutdown},
        unistd::{Uid, setfsuid},
    };
    use std::{net::TcpListener, os::fd::AsRawFd as _};

    #[tokio::test]
    async fn a_person_at_the_allocators_address_is_refused() {
        if !geteuid().is_root() {
            return;
        }
        let listen = |uid| {
            let own = setfsuid(Uid::from_raw(uid));
            let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
            setfsuid(own);
            let address = listener.local_addr().expect("an address").to_string();
            (listener, address.parse::<Allocators>().expect("an address"))
        };
        let (_root, allocator) = listen(0);
        assert!(check(&allocator, true).await.is_ok());
        let (person, stranger) = listen(54_321);
        let refusal = check(&stranger, false).await.expect_err("a refusal").to_string();
        assert!(refusal.starts_with("54321 listens at 127.0.0.1:"), "{refusal}");
        // A child that another test has just forked would keep a closed socket listening.
        shutdown(person.as_raw_fd(), Shutdown::Both).expect("a shutdown");
        assert!(check(&stranger, false).await.is_ok(), "nobody is there");
        assert!(check(&stranger, true).await.is_err(), "it has answered and gone");
    }
}
