//! Where the daemons of this machine keep their state.

use std::io;
use std::path::{Path, PathBuf};

use headroom_agent::config::{Config, Flags};
use headroom_agent::daemon::lending_switch;
use headroom_agent_runtime::containers::Layout;
use headroom_client::Allocators;
use headroom_tls::Membership;
use nix::unistd::geteuid;

pub(crate) const ROOT_STATE_DIR: &str = "/var/lib/headroom";

/// The state directory of this machine's agent, as its user has set it or by default.
pub(crate) fn default_agent_dir() -> PathBuf {
    let set = |name| std::env::var_os(name).map(PathBuf::from);
    let of_up = || set("HEADROOM_STATE_DIR").unwrap_or_else(default_state_dir).join("agent");
    set("HEADROOM_AGENT_STATE_DIR").unwrap_or_else(of_up)
}

/// The default state directory of root or of a user (file-hierarchy(7)).
pub(crate) fn default_state_dir() -> PathBuf {
    if geteuid().is_root() {
        return ROOT_STATE_DIR.into();
    }
    let home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".local/state"));
    let base = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).or_else(home);
    base.unwrap_or_else(|| "/tmp".into()).join("headroom")
}

/// That of this user's own agent if there is one, or else the system's.
pub(crate) fn find_agent_dir() -> PathBuf {
    let own = default_agent_dir();
    let is_named = ["HEADROOM_AGENT_STATE_DIR", "HEADROOM_STATE_DIR"]
        .iter()
        .any(|it| std::env::var_os(it).is_some());
    let config = std::env::var_os("HEADROOM_AGENT_CONFIG").map(PathBuf::from);
    let system = Config::load(&Flags { config, ..Flags::default() }).unwrap_or_default().state_dir;
    let is_used = |dir: &Path| {
        lending_switch::agent_runs(dir)
            .map_or_else(|error| error.kind() != io::ErrorKind::NotFound, |_| true)
    };
    let is_own_first = !geteuid().is_root() && is_used(&own);
    if is_named || is_own_first || !is_used(&system) { own } else { system }
}

/// Whether this machine is a node of a cluster whose allocator is elsewhere.
pub(crate) fn is_member() -> bool {
    let state_dir = find_agent_dir();
    let has_agent = !lending_switch::agent_runs(&state_dir)
        .is_err_and(|it| it.kind() == io::ErrorKind::NotFound);
    let membership = Membership::load(&Layout::new(&state_dir).meta()).ok().flatten();
    let allocators = membership.and_then(|it| it.allocators.parse::<Allocators>().ok());
    let is_remote = allocators.is_some_and(|it| !it.place().starts_with("127."));
    has_agent && (is_remote || !state_dir.with_file_name("allocator").exists())
}
