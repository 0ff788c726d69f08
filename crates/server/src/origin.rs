//! Refuses what a foreign web page has a browser send.
//!
//! A page can send requests to every address that its reader's browser reaches, also to a daemon
//! that listens only on this machine. Browsers say so: they name the page in `Origin`, or its
//! relation to us in `Sec-Fetch-Site`, and the name by which they found us in `Host`. Anybody can
//! register a name that leads to this machine. Other programs send none of these headers but
//! `Host`.

use axum::http::{HeaderMap, Method, Request, header};
use nix::unistd::gethostname;
use std::{fs, net::IpAddr};
use thiserror::Error;

/// Names of this machine and others, as hosts(5) has them.
const HOSTS: &str = "/etc/hosts";

/// Why a request is refused.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Foreign {
    /// A page of somebody else sent it.
    #[error("the request comes from a web page of another origin; send it with another program")]
    Page,
    /// A browser sent it, and may have been told to by a page.
    #[error("this GET changes something, which a browser may not do; send it with another program")]
    Browser,
    /// It asks for a machine of another name.
    #[error("{0:?} is no name of this machine; use its address, or add the name to /etc/hosts")]
    Host(String),
}

/// Checks where a request comes from. `is_local`: only this machine reaches the daemon, so that its
/// names are known, and no page of others may read either. `changes`: it changes something, though
/// it is a GET.
///
/// # Errors
/// It may come from a foreign page.
pub fn check<B>(request: &Request<B>, is_local: bool, changes: bool) -> Result<(), Foreign> {
    let (headers, method) = (request.headers(), request.method());
    let reads = [Method::GET, Method::HEAD, Method::OPTIONS].contains(method);
    // HTTP/2 has it in the address.
    let authority = request.uri().authority().map(|authority| authority.as_str());
    let host = text(headers, header::HOST.as_str()).or(authority);
    if is_local && host.is_some_and(|host| !names_this(host)) {
        return Err(Foreign::Host(host.unwrap_or_default().to_owned()));
    }
    if changes && reads && text(headers, "user-agent").is_some_and(|it| it.starts_with("Mozilla/"))
    {
        return Err(Foreign::Browser);
    }
    // A page at another port of the same host is sent with the reader's cookie.
    let is_signed_in = headers.contains_key(header::COOKIE);
    if (is_local || is_signed_in || changes || !reads)
        && is_foreign(headers, host, reads && !changes)
    {
        return Err(Foreign::Page);
    }
    Ok(())
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

fn is_foreign(headers: &HeaderMap, host: Option<&str>, reads: bool) -> bool {
    if let Some(origin) = text(headers, header::ORIGIN.as_str()) {
        let page = origin.split_once("://").map(|(_, page)| page);
        let host = host.unwrap_or_default();
        return !page.is_some_and(|page| page.eq_ignore_ascii_case(host)) || !names_this(host);
    }
    // Following a link only shows our answer to the reader.
    let follows_link = reads && text(headers, "sec-fetch-mode") == Some("navigate");
    let site = text(headers, "sec-fetch-site");
    !follows_link && matches!(site, Some("cross-site" | "same-site"))
}

/// Whether a `HOST:PORT` names this machine.
fn names_this(place: &str) -> bool {
    let name = match place.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => place,
    };
    let is_address = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let hostname = gethostname().unwrap_or_default();
    is_address
        || is_among(name, &hostname.to_string_lossy(), || {
            fs::read_to_string(HOSTS).unwrap_or_default()
        })
}

fn is_among(name: &str, hostname: &str, hosts: impl FnOnce() -> String) -> bool {
    let short = hostname.split('.').next().unwrap_or_default();
    let is = |own: &str| name.eq_ignore_ascii_case(own);
    let is_listed = |line: &str| {
        let names = line.split('#').next().unwrap_or_default().split_whitespace().skip(1);
        names.into_iter().any(is)
    };
    ["localhost", hostname, short].into_iter().any(is) || hosts().lines().any(is_listed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: &str, headers: &[(&str, &str)]) -> Request<()> {
        let request = Request::builder().method(method).uri("/state");
        let with = |request: axum::http::request::Builder, (name, value): &(&str, &str)| {
            request.header(*name, *value)
        };
        headers.iter().fold(request, with).body(()).expect("a request")
    }

    const HERE: (&str, &str) = ("host", "127.0.0.1:5050");

    #[test]
    fn foreign_pages_get_nothing_from_a_local_daemon() {
        let is_ok = |method, headers: &[_]| check(&request(method, headers), true, false).is_ok();
        for method in ["GET", "POST"] {
            assert!(is_ok(method, &[HERE]) && is_ok(method, &[]), "no browser sends it");
            assert!(is_ok(method, &[HERE, ("origin", "http://127.0.0.1:5050")]));
            for origin in ["http://evil.example", "null", "http://127.0.0.1:8080", "https://"] {
                assert!(!is_ok(method, &[HERE, ("origin", origin)]), "{method} {origin}");
            }
            // A script of another page: <script src="http://127.0.0.1:5050/state?jsonp=steal">
            for site in ["cross-site", "same-site"] {
                assert!(!is_ok(method, &[HERE, ("sec-fetch-site", site)]), "{method} {site}");
            }
            assert!(!is_ok(method, &[("host", "evil.example:5050")]), "it leads to this address");
        }
        let link = [HERE, ("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate")];
        assert!(is_ok("GET", &link) && !is_ok("POST", &link));
    }

    #[test]
    fn where_others_reach_the_daemon_foreign_pages_change_nothing() {
        let named = ("host", "mesos.example:5050");
        let origin = ("origin", "http://evil.example");
        let is_ok = |method, headers: &[_], changes| {
            check(&request(method, headers), false, changes).is_ok()
        };
        assert!(is_ok("GET", &[named, origin], false) && is_ok("POST", &[named], false));
        assert!(!is_ok("POST", &[named, origin], false));
        let renamed = [("host", "evil.example"), ("origin", "http://evil.example")];
        assert!(!is_ok("POST", &renamed, false), "it leads to this address");
        // <img src="http://10.0.0.1:5050/logging/toggle?level=3&duration=1days">
        assert!(is_ok("GET", &[named, ("user-agent", "curl/8")], true));
        assert!(!is_ok("GET", &[named, ("user-agent", "Mozilla/5.0")], true));
        assert!(!is_ok("GET", &[named, origin], true));
    }

    #[test]
    fn a_machine_is_known_by_its_own_names() {
        let hosts = || "127.0.1.1 node1.example.com cluster # other\n10.0.0.2 node2\n".to_owned();
        let is = |name| is_among(name, "node1.example.com", hosts);
        for own in ["localhost", "Node1", "node1.example.com", "cluster"] {
            assert!(is(own), "{own}");
        }
        for foreign in ["evil.example", "node1.evil.example", "other", "127.0.1.1", ""] {
            assert!(!is(foreign), "{foreign}");
        }
        for address in ["127.0.0.1:5050", "[::1]:5050", "10.0.0.1", "localhost:80"] {
            assert!(names_this(address), "{address}");
        }
    }
}
