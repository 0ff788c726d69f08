//! A team's configuration folder: where its ResourceManagers are, and whether lent NodeManagers can join them.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::site::{Site, SiteError};

pub(crate) const YARN_SITE: &str = "yarn-site.xml";
/// What NodeManagers and containers read, in Hadoop's order. Nothing else is sent: the folder may have keys.
const FILES: [&str; 6] = [
    "core-site.xml",
    "hdfs-site.xml",
    YARN_SITE,
    "mapred-site.xml",
    "resource-types.xml",
    "hadoop-policy.xml",
];
pub(crate) const SERVICES: &str = "yarn.nodemanager.aux-services";
pub(crate) const SHUFFLE: &str = "mapreduce_shuffle";
const HOSTNAME: &str = "yarn.resourcemanager.hostname";
const IDS: &str = "yarn.resourcemanager.ha.rm-ids";
/// Each with Hadoop's default port.
const WEB: (&str, u16) = ("yarn.resourcemanager.webapp.address", 8088);
const TRACKER: (&str, u16) = ("yarn.resourcemanager.resource-tracker.address", 8031);
/// Properties, with the value that needs secrets on each node.
const UNSUPPORTED: [(&str, &str, &str); 3] = [
    ("hadoop.security.authentication", "kerberos", "Kerberos"),
    ("hadoop.http.authentication.type", "kerberos", "Kerberos"),
    ("yarn.http.policy", "HTTPS_ONLY", "HTTPS"),
];
/// Hadoop's own value of `yarn.resourcemanager.connect.max-wait.ms`.
const DEFAULT_MAX_WAIT: Duration = Duration::from_secs(900);
/// Hadoop's own value of `yarn.scheduler.minimum-allocation-mb`.
const DEFAULT_MIN_CONTAINER_MIB: u64 = 1024;

/// The reason why lent NodeManagers cannot use a configuration folder.
#[derive(Debug, thiserror::Error)]
pub enum TeamError {
    #[error(transparent)]
    Site(#[from] SiteError),
    #[error("{} is not a folder with a {YARN_SITE}", folder.display())]
    NoYarnSite { folder: PathBuf },
    #[error("{} does not name the ResourceManager: it lacks {lacks}", folder.join(YARN_SITE).display())]
    NoAddress { folder: PathBuf, lacks: String },
    #[error("{property} is {value:?} in {}, which is no address that other machines can reach", folder.display())]
    BadAddress { folder: PathBuf, property: String, value: String },
    #[error("lent NodeManagers do not support {feature}, and {} sets {property} to {value}", folder.display())]
    Unsupported {
        folder: PathBuf,
        feature: &'static str,
        property: &'static str,
        value: &'static str,
    },
}

/// Where one ResourceManager listens, as `HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerAddress {
    /// Its REST API.
    pub web: String,
    /// Where NodeManagers register and sign off.
    pub tracker: String,
}

/// The configuration of a team's Hadoop.
#[derive(Debug, Clone)]
pub struct Team {
    pub(crate) folder: PathBuf,
    /// Several with high availability. One of them is active.
    pub(crate) managers: Vec<ManagerAddress>,
    pub(crate) files: Vec<(&'static str, Site)>,
    /// The properties of all files.
    pub(crate) site: Site,
}

impl Team {
    /// Reads a folder such as `HADOOP_CONF_DIR`.
    ///
    /// # Errors
    /// It is unreadable, names no ResourceManager, or needs what lent NodeManagers do not have.
    pub fn read(folder: &Path) -> Result<Team, TeamError> {
        let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.into());
        // A link that leads nowhere is an error, not a missing file.
        let exists = |name: &&str| fs::symlink_metadata(folder.join(name)).is_ok();
        if !exists(&YARN_SITE) {
            return Err(TeamError::NoYarnSite { folder });
        }
        let mut files = Vec::new();
        let mut site = Site::default();
        for name in FILES.into_iter().filter(exists) {
            let file = Site::read(&folder.join(name))?;
            site.merge(&file);
            files.push((name, file));
        }
        let unsupported = UNSUPPORTED.into_iter().find(|(name, value, _)| site.is(name, value));
        if let Some((property, value, feature)) = unsupported {
            return Err(TeamError::Unsupported { folder, feature, property, value });
        }
        Ok(Team { managers: managers(&site, &folder)?, folder, files, site })
    }

    /// For how long the team's own NodeManagers wait for a ResourceManager that is away.
    pub(crate) fn max_wait(&self) -> Duration {
        match self.number("yarn.resourcemanager.connect.max-wait.ms") {
            None => DEFAULT_MAX_WAIT,
            Some(ms) => u64::try_from(ms).map_or(Duration::MAX, Duration::from_millis),
        }
    }

    /// The ResourceManager refuses a NodeManager that has less for containers.
    pub(crate) fn min_container_mib(&self) -> u64 {
        let mib = self.number("yarn.scheduler.minimum-allocation-mb");
        mib.map_or(DEFAULT_MIN_CONTAINER_MIB, i64::unsigned_abs)
    }

    /// Whether NodeManagers run a service whose port all applications take for granted, as Spark's shuffle service.
    /// MapReduce asks each NodeManager for the port of its own.
    pub(crate) fn has_fixed_port(&self) -> bool {
        self.site.list(SERVICES).iter().any(|it| it != SHUFFLE)
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.site.get(name)?.parse().ok()
    }
}

fn managers(site: &Site, folder: &Path) -> Result<Vec<ManagerAddress>, TeamError> {
    let mut suffixes = vec![String::new()];
    if site.is("yarn.resourcemanager.ha.enabled", "true") {
        suffixes = site.list(IDS).iter().map(|id| format!(".{id}")).collect();
    }
    if suffixes.is_empty() {
        return Err(TeamError::NoAddress { folder: folder.into(), lacks: IDS.into() });
    }
    let manager = |suffix: &String| {
        let tracker = address(site, TRACKER, suffix, folder)?;
        Ok(ManagerAddress { web: address(site, WEB, suffix, folder)?, tracker })
    };
    suffixes.iter().map(manager).collect()
}

fn address(
    site: &Site,
    service: (&str, u16),
    suffix: &str,
    folder: &Path,
) -> Result<String, TeamError> {
    let (name, default_port) = service;
    let own = format!("{name}{suffix}");
    let hostname = format!("{HOSTNAME}{suffix}");
    let (property, value) = match (site.get(&own), site.get(&hostname)) {
        (Some(value), _) => (own, value),
        (None, Some(value)) => (hostname, value),
        (None, None) => {
            let lacks = format!("both {hostname} and {own}");
            return Err(TeamError::NoAddress { folder: folder.into(), lacks });
        }
    };
    let (mut host, port) = match value.rsplit_once(':') {
        Some((host, port)) => (host.to_owned(), port.parse::<u16>().ok()),
        None => (value.clone(), Some(default_port)),
    };
    // Teams write this so that the web UI listens on all interfaces. NodeManagers do not use that address.
    if service == WEB && host == "0.0.0.0" {
        let tracker = address(site, TRACKER, suffix, folder)?;
        host = tracker.rsplit_once(':').unwrap_or_default().0.to_owned();
    }
    match port {
        Some(port) if is_reachable(&host) => Ok(format!("{host}:{port}")),
        _ => Err(TeamError::BadAddress { folder: folder.into(), property, value }),
    }
}

fn is_reachable(host: &str) -> bool {
    if let Ok(address) = host.parse::<IpAddr>() {
        return address.is_ipv4() && !address.is_loopback() && !address.is_unspecified();
    }
    let is_name = host.chars().all(|it| it.is_ascii_alphanumeric() || ".-_".contains(it));
    is_name && !host.is_empty() && host != "localhost"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(properties: &[(&str, &str)]) -> Result<Vec<String>, String> {
        let prefixed =
            properties.iter().map(|(name, value)| (format!("yarn.resourcemanager.{name}"), value));
        let found =
            managers(&prefixed.collect(), Path::new("/conf")).map_err(|it| it.to_string())?;
        Ok(found.iter().map(|it| format!("{} {}", it.web, it.tracker)).collect())
    }

    #[test]
    fn addresses_follow_from_host_names() {
        assert_eq!(addresses(&[("hostname", "rm")]).expect("valid"), ["rm:8088 rm:8031"]);
        let own = [
            ("hostname", "rm"),
            ("webapp.address", "0.0.0.0:80"),
            ("resource-tracker.address", "${yarn.resourcemanager.hostname}:8025"),
        ];
        assert_eq!(addresses(&own).expect("valid"), ["rm:80 rm:8025"]);
        let pair = [
            ("ha.enabled", "TRUE"),
            ("ha.rm-ids", " a,\n b "),
            ("hostname", "unused"),
            ("hostname.a", "one"),
            ("hostname.b", "two"),
            ("webapp.address.b", "web:1"),
        ];
        assert_eq!(addresses(&pair).expect("valid"), ["one:8088 one:8031", "web:1 two:8031"]);
    }

    #[test]
    fn a_missing_or_local_address_is_named() {
        for (properties, words) in [
            (&[][..], "lacks both yarn.resourcemanager.hostname and"),
            (&[("ha.enabled", "true")], "lacks yarn.resourcemanager.ha.rm-ids"),
            (&[("ha.enabled", "true"), ("ha.rm-ids", "a")], "yarn.resourcemanager.hostname.a and"),
            (&[("hostname", "0.0.0.0")], "hostname is \"0.0.0.0\""),
            (&[("hostname", "localhost")], "hostname is \"localhost\""),
            (&[("hostname", "${env.NO_SUCH_VARIABLE}")], "NO_SUCH_VARIABLE"),
            (&[("hostname", "rm"), ("webapp.address", "rm:web")], "webapp.address is \"rm:web\""),
        ] {
            let error = addresses(properties).expect_err("refused");
            assert!(error.contains(words), "{error}");
        }
    }
}
