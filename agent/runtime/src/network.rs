//! The network filter of isolated tasks: it keeps them from the node's own services, from the tasks of other
//! people and from denied networks (docs/concepts/protection.md).
//!
//! | what may fail | what follows |
//! |---|---|
//! | the agent, before it has attached the filter | the task has no supervisor yet, and never starts |
//! | the agent, later | the programs belong to the task's cgroup and stay, with the rules of that moment |
//! | the node gets an address meanwhile | it is closed all the same, but a refused connect times out |
//! | Docker creates a network meanwhile | it is open until the next agent replaces the programs |

mod owners;
mod rules;
#[cfg(test)]
mod tests;

pub use headroom_linux::subnet::Subnet;
pub use owners::TaskOwner;

use headroom_agent_cgroups::{Controller, Group, Tree};
use headroom_agent_ebpf::network::{DNS_PORT, MAX_NETWORK_ENTRIES};
use headroom_agent_measure::probe::FilterPrograms;
use nix::{
    errno::Errno,
    sys::socket::{
        AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, socket,
    },
};
use owners::Registered;
use rules::Rules;
use std::{
    fs, io,
    os::fd::{AsRawFd as _, OwnedFd},
    path::Path,
    sync::{Arc, Mutex, PoisonError, Weak},
    thread,
};
use tracing::warn;

/// Maximum number of entries in each list of [`NetworkPolicy`]. The node's addresses share their table.
pub const MAX_POLICY_ENTRIES: usize = 1_024;
const _: () = assert!(4 * MAX_POLICY_ENTRIES <= MAX_NETWORK_ENTRIES as usize);
const RESOLVER_FILE: &str = "/etc/resolv.conf";

/// The operator's settings.
#[derive(Clone, Debug, Default)]
pub struct NetworkPolicy {
    pub allowed_host_ports: Vec<u16>,
    pub allowed_networks: Vec<Subnet>,
    pub denied_networks: Vec<Subnet>,
}

/// The filter of all isolated tasks of the node.
#[derive(Clone, Debug)]
pub struct NetworkFilter(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    programs: FilterPrograms,
    policy: NetworkPolicy,
    /// What the kernel has.
    rules: Mutex<Rules>,
    registered: Mutex<Registered>,
}

impl NetworkFilter {
    /// # Errors
    /// Why this node cannot filter.
    pub fn load(policy: NetworkPolicy, tree: &Tree) -> Result<Self, String> {
        v2_dir(&tree.revocable())?;
        let shared = Shared {
            programs: FilterPrograms::load()?,
            policy,
            rules: Mutex::default(),
            registered: Mutex::default(),
        };
        let filter = Self(Arc::new(shared));
        filter.start().map_err(|error| format!("cannot set up the network filter: {error}"))?;
        Ok(filter)
    }

    /// Whether the kernel accepts the programs. It needs the agent's privileges.
    ///
    /// # Errors
    /// Why it does not.
    pub fn check() -> Result<(), String> {
        FilterPrograms::load().map(drop)
    }

    /// Filters all sockets of the cgroup until it is removed. A second call changes nothing.
    ///
    /// # Errors
    /// The task must not start.
    pub fn attach(&self, cgroup: &Group) -> Result<(), String> {
        let dir = v2_dir(cgroup)?;
        let attached = self.0.update_rules().and_then(|()| self.0.programs.attach(dir));
        attached.map_err(|error| {
            format!("cannot attach the network filter to {}: {error}", dir.display())
        })
    }

    /// Opens the listeners in the cgroup to the isolated tasks of the same owner, until it is removed.
    ///
    /// # Errors
    /// The task must not start.
    pub fn register(&self, cgroup: &Group, owner: &TaskOwner) -> Result<(), String> {
        let dir = v2_dir(cgroup)?;
        let mut registered = self.0.registered.lock().unwrap_or_else(PoisonError::into_inner);
        registered.add(dir, owner, &self.0.programs).map_err(|error| {
            format!("cannot tell the network filter who owns {}: {error}", dir.display())
        })
    }

    fn start(&self) -> io::Result<()> {
        let Shared { programs, policy, .. } = &*self.0;
        for port in policy.allowed_host_ports.iter().chain(&[DNS_PORT]) {
            programs.allow_port(*port)?;
        }
        let changes = address_changes()?;
        self.0.update_rules()?;
        let shared = Arc::downgrade(&self.0);
        let thread = thread::Builder::new().name("headroom-addresses".to_owned());
        thread.spawn(move || follow_addresses(&changes, &shared)).map(drop)
    }
}

impl Shared {
    /// New rules come before old ones go, so that no network is open in between.
    fn update_rules(&self) -> io::Result<()> {
        let mut known = self.rules.lock().unwrap_or_else(PoisonError::into_inner);
        let resolvers = rules::name_servers(&fs::read_to_string(RESOLVER_FILE).unwrap_or_default());
        let wanted =
            rules::rules(&self.policy, &rules::addresses()?, &rules::guest_routes(), &resolvers);
        for (subnet, rule) in &wanted {
            if known.get(subnet) != Some(rule) {
                self.programs.set_rule(subnet.address(), subnet.bits(), Some(*rule))?;
                known.insert(*subnet, *rule);
            }
        }
        for subnet in known.keys().filter(|subnet| !wanted.contains_key(subnet)) {
            self.programs.set_rule(subnet.address(), subnet.bits(), None)?;
        }
        *known = wanted;
        Ok(())
    }
}

fn v2_dir(cgroup: &Group) -> Result<&Path, String> {
    let dir = cgroup.dir(Controller::Unified).map(|dir| dir.path.as_path());
    dir.ok_or_else(|| "the network filter needs cgroup v2, alone or beside v1".to_owned())
}

/// A socket that gets a message whenever the node gains or loses an address or a route.
fn address_changes() -> io::Result<OwnedFd> {
    let (kind, flags) = (SockType::Raw, SockFlag::SOCK_CLOEXEC);
    let changes = socket(AddressFamily::Netlink, kind, flags, SockProtocol::NetlinkRoute)?;
    let groups = libc::RTMGRP_IPV4_IFADDR
        | libc::RTMGRP_IPV6_IFADDR
        | libc::RTMGRP_IPV4_ROUTE
        | libc::RTMGRP_IPV6_ROUTE;
    bind(changes.as_raw_fd(), &NetlinkAddr::new(0, groups as u32))?;
    Ok(changes)
}

fn follow_addresses(changes: &OwnedFd, shared: &Weak<Shared>) {
    // The contents don't matter. ENOBUFS says that messages were lost.
    let receive = |flags| recv(changes.as_raw_fd(), &mut [0; 64], flags);
    while let Ok(_) | Err(Errno::ENOBUFS | Errno::EINTR) = receive(MsgFlags::empty()) {
        while receive(MsgFlags::MSG_DONTWAIT).is_ok() {}
        let Some(shared) = shared.upgrade() else { return };
        if let Err(error) = shared.update_rules() {
            warn!("the network filter does not know the node's new addresses: {error}");
        }
    }
}
