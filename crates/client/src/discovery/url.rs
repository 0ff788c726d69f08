//! The URL of a ZooKeeper ensemble, as in Mesos: `zk://user:password@host1,host2:2181/path`. Or
//! `file:///path`, whose file has that URL, so that no process list shows the password.
//! `zks://` encrypts the connections (`security`).

use crate::discovery::ensemble_tls::Security;
use serde::{Deserialize, Deserializer, de::Error as _};
use std::{fmt, fs, net::IpAddr, str::FromStr, sync::Arc};

const FORM: &str = "write zk://HOST:2181,HOST:2181/PATH, or zk://USER:PASSWORD@HOST:2181/PATH";

/// Stands for credentials in messages.
const EXAMPLE: &str = "USER:PASSWORD";

/// An ensemble, and the path of one cluster in it. The password is never printed. Cheap to clone.
#[derive(Clone, PartialEq, Eq)]
pub struct EnsembleUrl(pub(crate) Arc<Parts>, pub(crate) Option<KeyCredentials>);

/// `user:password` for ZooKeeper's scheme `digest`, derived from the cluster's key.
type KeyCredentials = Arc<str>;

#[derive(PartialEq, Eq)]
pub(crate) struct Parts {
    /// `host:port` of each member, with commas.
    pub(crate) members: String,
    /// `/headroom`
    pub(crate) path: String,
    /// `user:password`
    pub(crate) credentials: Option<String>,
    pub(crate) security: Security,
}

impl EnsembleUrl {
    /// Whether `text` is meant to be such a URL.
    #[must_use]
    pub fn is_scheme_of(text: &str) -> bool {
        ["zk:", "zks:", "file:"].iter().any(|scheme| text.trim_start().starts_with(scheme))
    }

    /// For sessions that also prove the cluster's key, which opens the records of a closed cluster.
    #[must_use]
    pub fn with_key(&self, key: &headroom_tls::Key) -> Self {
        let credentials = format!("headroom-cluster:{}", key.password_for("zookeeper"));
        Self(Arc::clone(&self.0), Some(credentials.into()))
    }

    /// Whether the operator has given it a password.
    #[must_use]
    pub fn has_password(&self) -> bool {
        self.0.credentials.is_some()
    }

    /// `host:port` of the first member.
    #[must_use]
    pub fn first_member(&self) -> String {
        self.places().next().unwrap_or_default()
    }

    /// The URL with its password, for another allocator of the same cluster. Certificates are files of this
    /// machine, so that an encrypted one stays without them.
    #[must_use]
    pub fn reveal(&self) -> String {
        match &self.0.credentials {
            Some(credentials) if !self.0.security.is_encrypted() => {
                format!("zk://{credentials}@{}{}", self.0.members, self.0.path)
            }
            _ => self.to_string(),
        }
    }

    /// Whether only its own machine reaches the ensemble.
    #[must_use]
    pub fn is_local(&self) -> bool {
        let is_local = |place: String| {
            let host = place.rsplit_once(':').map_or("", |(host, _)| host);
            let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
            host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
        };
        self.places().all(is_local)
    }

    /// `host:port` of each member.
    pub(crate) fn places(&self) -> impl Iterator<Item = String> {
        self.0.members.split(',').map(|member| {
            let has_port =
                member.rsplit(':').next().is_some_and(|port| port.parse::<u16>().is_ok());
            if has_port { member.to_owned() } else { format!("{member}:2181") }
        })
    }
}

impl FromStr for EnsembleUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // No error repeats the text: it may have a password.
        let text = text.trim();
        if let Some(path) = text.strip_prefix("file://") {
            return read(path);
        }
        let (rest, is_encrypted) = match text.strip_prefix("zks://") {
            Some(rest) => (rest, true),
            None => {
                let rest = text.strip_prefix("zk://");
                (rest.ok_or_else(|| format!("no zk:// URL; {FORM}"))?, false)
            }
        };
        let (credentials, place) = match rest.rsplit_once('@') {
            Some((credentials, place)) => (Some(credentials), place),
            None => (None, rest),
        };
        credentials.map_or(Ok(()), check_credentials)?;
        let (place, options) = place.split_once('?').unwrap_or((place, ""));
        let security = Security::read(options, is_encrypted)?;
        let scheme = if is_encrypted { "zks" } else { "zk" };
        let user = if credentials.is_some() { "USER:PASSWORD@" } else { "" };
        let (members, path) = split(place, &format!("{scheme}://{user}"))?;
        Ok(Self(
            Arc::new(Parts {
                members,
                path,
                credentials: credentials.map(str::to_owned),
                security,
            }),
            None,
        ))
    }
}

/// Members and path of `a,b:2181/headroom`. `before`: what stands before it, for messages.
fn split(place: &str, before: &str) -> Result<(String, String), String> {
    let (members, path) = place.split_once('/').unwrap_or((place, ""));
    let path = path.trim_end_matches('/');
    if path.contains(',') {
        let right = with_one_path(place);
        return Err(format!("the path comes once, after the last host; write {before}{right}"));
    }
    let members: Vec<_> = members.split(',').map(str::trim).collect();
    if members.contains(&"") {
        return Err(format!("a host is missing in {:?}; {FORM}", members.join(",")));
    }
    if path.split('/').any(|part| part.is_empty() || part == "." || part == "..") {
        return Err(format!("a cluster needs a path of its own; {FORM}"));
    }
    Ok((members.join(","), format!("/{path}")))
}

fn check_credentials(credentials: &str) -> Result<(), String> {
    if !credentials.contains(':') {
        return Err(format!("the credentials lack a password; {FORM}"));
    }
    // `me:secret@a/x,me:secret@b/x` is cut at the last `@`, and would lead to `b` alone.
    let is_repeated = credentials.match_indices(',').any(|(comma, _)| {
        let again = credentials[comma + 1..].trim();
        let again = again.rsplit_once("://").map_or(again, |(_, again)| again);
        credentials.strip_prefix(again).is_some_and(|rest| rest.starts_with('@'))
    });
    match is_repeated {
        true => Err("user and password come once, before the first host; write \
                     zk://USER:PASSWORD@HOST:2181,HOST:2181/PATH"
            .to_owned()),
        false => Ok(()),
    }
}

/// `a/x,b/x` as it should be: `a,b/x`.
fn with_one_path(place: &str) -> String {
    let members = place.split(',').map(|member| {
        let member = member.rsplit_once("://").map_or(member, |(_, member)| member);
        member.split_once('/').unwrap_or((member, ""))
    });
    let (hosts, paths): (Vec<_>, Vec<_>) = members.map(|(host, path)| (host.trim(), path)).unzip();
    let path = paths.into_iter().map(|path| path.trim_matches('/')).find(|path| !path.is_empty());
    format!("{}/{}", hosts.join(","), path.unwrap_or("PATH"))
}

/// The URL in a file.
fn read(path: &str) -> Result<EnsembleUrl, String> {
    let url = fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
    match url.trim_start().starts_with("file:") {
        true => Err(format!("{path} names another file; {FORM}")),
        false => url.parse().map_err(|problem| format!("{path}: {problem}")),
    }
}

/// The text without the credentials of URLs in it.
#[must_use]
pub(crate) fn without_passwords(text: &str) -> String {
    let mut parts = text.split("://");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |safe, part| {
        let end = part.find(['"', '\'', '\n']).unwrap_or(part.len());
        let place = part[..end].rfind('@').filter(|at| part[..*at] != *EXAMPLE);
        safe + "://" + &part[place.map_or(0, |at| at + 1)..]
    })
}

/// Without credentials.
impl fmt::Display for EnsembleUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.0.security.is_encrypted() { "zks" } else { "zk" };
        write!(f, "{scheme}://{}{}", self.0.members, self.0.path)
    }
}

impl fmt::Debug for EnsembleUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl<'de> Deserialize<'de> for EnsembleUrl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn no_text_of_it_has_the_password() {
        let url: EnsembleUrl = "zk://me:p@ss:1@a,b:2181/head/room/".parse().expect("a URL");
        assert_eq!(url.0.credentials.as_deref(), Some("me:p@ss:1"));
        for text in [url.to_string(), format!("{url:?}")] {
            assert_eq!(text, "zk://a,b:2181/head/room");
        }
        assert_eq!(url.reveal().parse().as_ref(), Ok(&url));
        assert_eq!(url.first_member(), "a:2181");
        let is_local = |text: &str| text.parse::<EnsembleUrl>().expect("a URL").is_local();
        assert!(is_local("zk://127.0.0.1,[::1]:2181/x") && !is_local("zk://localhost,10.0.0.1/x"));
        for wrong in ["zk://me:secret@/x", "zk://me:secret@a", "zk://secret@a/x", "me:secret@a/x"] {
            let error = wrong.parse::<EnsembleUrl>().expect_err(wrong);
            assert!(!error.contains("secret") && error.contains("zk://HOST"), "{error}");
        }
        let line = "1 | registry = \"zk://me:secret@a/x\" # @";
        assert_eq!(without_passwords(line), "1 | registry = \"zk://a/x\" # @");
        assert_eq!(without_passwords("'zks://me:secret@a/x?ca=b' @"), "'zks://a/x?ca=b' @");
        assert_eq!(without_passwords(FORM), FORM);
        for (query, problem) in [("", "is missing"), ("?ca=/none", "/none"), ("?x=1", "x=1")] {
            let error = format!("zks://me:secret@a/x{query}").parse::<EnsembleUrl>();
            let error = error.expect_err("no certificate");
            assert!(error.contains(problem) && !error.contains("secret"), "{error}");
        }
        for wrong in ["", "zk://", "zk://a", "zk://a/", "zk://a,,b/x", "zk://a//x", "zk://a/../x"] {
            assert!(wrong.parse::<EnsembleUrl>().is_err(), "{wrong} was taken");
        }
    }

    /// It would name a second cluster, with a leader of its own.
    #[test]
    fn a_path_after_each_host_is_refused_with_the_right_spelling() {
        for (wrong, right) in [
            ("zk://a/headroom,b/headroom", "write zk://a,b/headroom"),
            ("zk://a:2181/headroom, b:2182", "write zk://a:2181,b:2182/headroom"),
            ("zk://a/,b/headroom", "write zk://a,b/headroom"),
            ("zk://a/x/y,zk://b/x/y", "write zk://a,b/x/y"),
            ("zk://me:secret@a/x,b/x", "write zk://USER:PASSWORD@a,b/x"),
            ("zk://me:secret@a/x,me:secret@b/x", "write zk://USER:PASSWORD@HOST"),
            ("zk://me:se,cret@a/x,zk://me:se,cret@b/x", "write zk://USER:PASSWORD@HOST"),
        ] {
            let error = wrong.parse::<EnsembleUrl>().expect_err(wrong);
            assert!(error.contains(right) && !error.contains("cret"), "{wrong}: {error}");
        }
        let spaced: EnsembleUrl = "zk://me:a,b@c, d:1/x".parse().expect("one path");
        assert_eq!((spaced.to_string(), spaced.places().count()), ("zk://c,d:1/x".to_owned(), 2));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn no_message_about_any_url_has_its_password(
            scheme in "zks?", user in "[a-z]{0,5}", rest in "[a-z0-9:/,@?=&. ]{0,30}",
        ) {
            let said = match format!("{scheme}://{user}:hunter2@{rest}").parse::<EnsembleUrl>() {
                Ok(url) => format!("{url} {url:?} {}", url.first_member()),
                Err(problem) => problem,
            };
            prop_assert!(!said.contains("hunter2"), "{}", said);
        }
    }
}
