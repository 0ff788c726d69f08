//! When a container without a health check can take over from its predecessor: once it listens where that one does.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::{Duration, Instant};

use tokio::time::sleep;

/// Most broken versions exit within this time.
const STEADY: Duration = Duration::from_secs(2);
/// After this time, as many other ports will do: the change may have moved them.
const MOVED: Duration = Duration::from_secs(10);
/// After this time, it takes over in any case.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// `TCP_LISTEN`, as /proc/net/tcp writes it.
const LISTEN: &str = "0A";

/// Both are the first processes of containers.
pub(super) async fn wait(pid: i32, predecessor: i32) {
    let (since, wanted) = (Instant::now(), listening(predecessor));
    while !is_ready(since.elapsed(), &wanted, &listening(pid)) {
        sleep(POLL_INTERVAL).await;
    }
}

fn is_ready(running: Duration, wanted: &BTreeSet<u16>, open: &BTreeSet<u16>) -> bool {
    running >= STEADY && wanted.is_subset(open)
        || running >= MOVED && open.len() >= wanted.len()
        || running >= TIMEOUT
}

fn listening(pid: i32) -> BTreeSet<u16> {
    let table = |name| fs::read_to_string(format!("/proc/{pid}/net/{name}")).unwrap_or_default();
    (table("tcp") + &table("tcp6")).lines().filter_map(public_port).collect()
}

/// The port of a line of such a table, if others can connect to it. Docker's own DNS listens on loopback.
fn public_port(line: &str) -> Option<u16> {
    let fields: Vec<_> = line.split_whitespace().take(4).collect();
    let [_, local, _, LISTEN] = fields[..] else { return None };
    let (address, port) = local.split_once(':')?;
    let word = |at: usize| u32::from_str_radix(address.get(at * 8..at * 8 + 8)?, 16).ok();
    let bytes: Vec<_> = (0..4).map_while(word).flat_map(u32::to_ne_bytes).collect();
    let address = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(v4) => IpAddr::from(Ipv4Addr::from(v4)),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    u16::from_str_radix(port, 16).ok().filter(|_| !address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn ports_on_loopback_do_not_count() {
        let local = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = local.local_addr().expect("an address").port();
        assert!(!listening(std::process::id() as i32).contains(&port));
        let any = "0".repeat(32);
        assert_eq!(public_port(&format!(" 0: {any}:1F90 {any}:0000 0A 0:0")), Some(8080));
        assert_eq!(public_port(" 1: 00000000:0050 00000000:0000 0A 0:0"), Some(80));
        assert_eq!(public_port(" 2: 020012AC:0050 030012AC:9C40 01 0:0"), None, "a connection");
    }

    #[test]
    fn a_successor_is_ready_when_it_listens_as_its_predecessor() {
        let ready = |seconds, open: &[u16]| {
            is_ready(Duration::from_secs(seconds), &[80].into(), &open.iter().copied().collect())
        };
        assert!(!ready(1, &[80]) && ready(2, &[80, 81]));
        assert!(!ready(9, &[81]) && ready(10, &[81]));
        assert!(!ready(59, &[]) && ready(60, &[]));
    }
}
