//! Whether the agent can count network bytes, pace lent traffic and filter isolated tasks here.

use headroom_agent::{
    config::{Config, Switch},
    guard::ports::PortGuard,
};
use headroom_agent_cgroups::{Controller, Hierarchy};
use headroom_agent_runtime::network::NetworkFilter;
use nix::unistd::geteuid;

use super::{Finding, is_from};

/// The first Linux whose sockets name their cgroup in the v2 tree on every host.
const SOCKETS_LINUX: (u32, u32) = (5, 15);
/// The first one with tracepoints for the bytes of sockets.
const BYTES_LINUX: (u32, u32) = (6, 3);
const FIX: &str = "use your distribution's kernel, Linux 5.15 or later, with cgroup v2 mounted";

pub(super) fn check(release: &str, config: &Config) -> [Finding; 4] {
    let has_bytes = is_from(release, BYTES_LINUX);
    let found = if has_bytes { "bytes of tasks and owners" } else { "since Linux 6.3" };
    let cost = "no network bytes of tasks and owners; pacing does not need them";
    let bytes = Finding::new("network metrics", found).or(has_bytes, cost, "upgrade the kernel");

    let support = support(release);
    let (lack, fix) = match config.ebpf {
        Switch::On => (support.clone().err(), FIX),
        Switch::Off => (Some("the setting `ebpf` is off".to_owned()), "remove that setting"),
    };
    let pacing = Finding::new("network pacing", lack.as_deref().unwrap_or("by eBPF"));
    let pacing =
        pacing.or(lack.is_none(), "lent transfers can fill the link that owners need", fix);

    // Only root can ask the kernel itself.
    let is_tried = config.isolates() && geteuid().is_root();
    let lack = support.and_then(|()| if is_tried { NetworkFilter::check() } else { Ok(()) }).err();
    let cost = "the node lends nothing to other people";
    let works = "keeps isolated tasks from this machine's services";
    let filter = Finding::new("network filter", lack.as_deref().unwrap_or(works));
    [bytes, pacing, filter.or(lack.is_none(), cost, FIX), port_guard(release, config)]
}

fn port_guard(release: &str, config: &Config) -> Finding {
    let is_tried = config.guards_ports() && geteuid().is_root();
    let try_it = || PortGuard::check().map_err(|error| error.to_string());
    let lack = support(release).and_then(|()| if is_tried { try_it() } else { Ok(()) }).err();
    let works = match config.guards_ports() {
        true => "keeps lent tasks from the ports of this machine's services",
        false => "applies with lend_only, isolation = \"on\" or owner_ports",
    };
    let cost = "a lent task can take the port of a service while that restarts";
    Finding::new("port guard", lack.as_deref().unwrap_or(works)).or(lack.is_none(), cost, FIX)
}

fn support(release: &str) -> Result<(), String> {
    if !is_from(release, SOCKETS_LINUX) {
        return Err("since Linux 5.15".to_owned());
    }
    if !Hierarchy::detect().is_ok_and(|found| found.mount_point(Controller::Unified).is_some()) {
        return Err("cgroup v2 is not mounted".to_owned());
    }
    match std::path::Path::new(super::BTF).exists() {
        true => Ok(()),
        false => Err("the kernel has no BTF".to_owned()),
    }
}
