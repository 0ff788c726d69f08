//! Where masters are, as `HOST:PORT`, or as `https://HOST:PORT` if they are asked encrypted.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use hyper::Uri;

const ENCRYPTED: &str = "https://";
const PLAIN: &str = "http://";
/// The port `discard`. Connecting a UDP socket only selects the route and sends no packet.
const ANY_PORT: u16 = 9;

/// The masters that a framework names, with commas between them. A scheme also counts for those after
/// it.
pub(crate) fn masters(text: &str, is_encrypted: bool) -> Vec<String> {
    let mut scheme = if is_encrypted { ENCRYPTED } else { "" };
    let place = |master: &str| {
        let master = master.trim().trim_end_matches('/');
        let place = if let Some(place) = master.strip_prefix(ENCRYPTED) {
            scheme = ENCRYPTED;
            place
        } else if let Some(place) = master.strip_prefix(PLAIN) {
            scheme = "";
            place
        } else if master.contains(':') && master.contains('/') {
            // Another scheme, also for the rest.
            scheme = "";
            return master.to_owned();
        } else {
            master
        };
        format!("{scheme}{place}")
    };
    text.split(',').map(place).collect()
}

pub(crate) fn is_encrypted(master: &str) -> bool {
    master.starts_with(ENCRYPTED)
}

pub(crate) fn url(master: &str, path: &str) -> String {
    if is_encrypted(master) { format!("{master}{path}") } else { format!("{PLAIN}{master}{path}") }
}

/// The master to which this one redirects. Mesos leaves out the scheme. An encrypted one never leads to
/// a plain one.
pub(crate) fn redirected(from: &str, location: &str) -> Option<String> {
    let encrypts = is_encrypted(from) || location.starts_with("https:");
    let place = location.trim_start_matches("https:").trim_start_matches("http:");
    let uri: Uri = format!("{PLAIN}{}", place.trim_start_matches('/')).parse().ok()?;
    Some(format!("{}{}", if encrypts { ENCRYPTED } else { "" }, uri.authority()?))
}

/// Whether nobody between here and the master reads what is sent. Names may lead anywhere, but for
/// `localhost`.
pub(crate) fn is_private(master: &str) -> bool {
    let host = master.rsplit_once(':').map_or(master, |(host, _)| host);
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_own = |address: IpAddr| address.is_loopback() || is_here(address);
    is_encrypted(master) || host == "localhost" || address.is_ok_and(is_own)
}

/// Whether an address is one of this machine's: then the route to it begins there.
fn is_here(address: IpAddr) -> bool {
    let any = if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let own = UdpSocket::bind(any).and_then(|socket| {
        socket.connect(SocketAddr::new(address, ANY_PORT))?;
        socket.local_addr()
    });
    own.is_ok_and(|own| own.ip() == address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scheme_counts_for_the_masters_after_it() {
        assert_eq!(masters("a:1,b:2", false), ["a:1", "b:2"]);
        assert_eq!(masters("https://a:1, b:2/", false), ["https://a:1", "https://b:2"]);
        assert_eq!(masters("a:1,http://b:2,c:3", true), ["https://a:1", "b:2", "c:3"]);
        assert_eq!(masters("zk://a:2181,b/mesos", true), ["zk://a:2181", "b/mesos"]);
    }

    #[test]
    fn a_redirect_never_ends_the_encryption() {
        let to = |from, location| redirected(from, location).expect("a master");
        assert_eq!(to("a:1", "//b:2/api/v1/scheduler"), "b:2");
        assert_eq!(to("a:1", "http://b:2"), "b:2");
        assert_eq!(to("a:1", "https://b:2"), "https://b:2");
        assert_eq!(to("https://a:1", "http://b:2/x"), "https://b:2");
    }

    #[test]
    fn secrets_stay_on_this_machine_or_are_encrypted() {
        for private in ["127.0.0.1:5050", "[::1]:5050", "localhost:5050", "https://10.0.0.1:5050"] {
            assert!(is_private(private), "{private}");
        }
        for open in ["192.0.2.1:5050", "node1:5050", "localhost.example:5050", "https:5050"] {
            assert!(!is_private(open), "{open}");
        }
    }
}
