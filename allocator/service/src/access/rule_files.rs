//! Mesos' files: who has which secret (`credentials`), and who may do what (`acls`).
//!
//! They count as they are, and again as soon as they have changed. Their secrets may be weak, so they
//! never reach the registry, and this process keeps only their fingerprints.

mod json_file;
#[cfg(test)]
mod tests;

pub(crate) use json_file::FileProblem;

use crate::config::Config;
use headroom_authorization::acls::Acls;
use headroom_server::{connections::Table, log};
use headroom_tls::Fingerprint;
use json_file::{Stamp, read, stamp, warn_of_readers};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, PoisonError, RwLock, Weak},
    time::Duration,
};
use tokio::{signal::unix::Signal, time::sleep};
use tracing::{info, warn};

/// Interval of looks at the files. One that has just changed waits for the next look: it may not be written
/// in full.
const INTERVAL: Duration = Duration::from_secs(1);
const FORM: &str = r#"{"credentials": [{"principal": "NAME", "secret": "SECRET"}]}"#;

/// What the files say.
#[derive(Debug, Default)]
pub struct Rules {
    /// The fingerprint of each principal's name and secret.
    principals: BTreeMap<String, String>,
    /// `None`: there is no such file, or it is empty.
    pub(crate) acls: Option<Arc<Acls>>,
}

/// What a name and a secret prove.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Proof {
    /// The file lacks the name.
    Unknown,
    Wrong,
    /// With their fingerprint.
    Right(String),
}

/// The file: a list, or one credential, as `headroom token create` prints it and Mesos' agents have it.
#[derive(Deserialize)]
struct Written {
    credentials: Option<Vec<Credential>>,
    principal: Option<String>,
    secret: Option<String>,
}

#[derive(Deserialize)]
#[serde(try_from = "WrittenCredential")]
struct Credential {
    principal: String,
    fingerprint: String,
}

#[derive(Deserialize)]
struct WrittenCredential {
    principal: String,
    secret: String,
}

impl TryFrom<WrittenCredential> for Credential {
    type Error = String;

    fn try_from(
        WrittenCredential { principal, secret }: WrittenCredential,
    ) -> Result<Self, String> {
        match principal.as_str() {
            "" => Err("the \"principal\" is empty; write a name".to_owned()),
            name if secret.is_empty() => {
                Err(format!("the \"secret\" of {name:?} is empty; write one"))
            }
            // HTTP ends the name there.
            name if name.contains(':') => {
                Err(format!("{name:?} has a colon, so no client can send it; write another name"))
            }
            name => Ok(Self { fingerprint: fingerprint(name, &secret), principal }),
        }
    }
}

/// The files, and what they said when they were last right. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct RuleFiles(Arc<Files>);

#[derive(Debug, Default)]
struct Files {
    credentials: Option<PathBuf>,
    acls: Option<PathBuf>,
    current: RwLock<Arc<Rules>>,
}

impl Rules {
    pub(super) fn prove(&self, name: &str, secret: &str) -> Proof {
        let given = fingerprint(name, secret);
        match self.principals.get(name) {
            None => Proof::Unknown,
            Some(known) if *known == given => Proof::Right(given),
            Some(_) => Proof::Wrong,
        }
    }

    /// Whether the file has a secret of this principal.
    pub(crate) fn know(&self, name: &str) -> bool {
        self.principals.contains_key(name)
    }
}

impl Rules {
    /// Tells the log what counts now.
    fn describe(&self, former: &Self) {
        let idle = |rules: &Self| rules.acls.as_ref().map(|acls| acls.idle.join(", "));
        let (known, idle) = (idle(former), idle(self));
        if let Some(idle) = idle.filter(|idle| !idle.is_empty() && Some(idle) != known.as_ref()) {
            info!("these rules in `acls` have no effect, because nothing here does that: {idle}");
        }
        let (principals, has_rules) = (self.principals.len(), self.acls.is_some());
        info!(principals, has_rules, "read the principals and rules of Mesos");
        if principals > 0 && !has_rules {
            warn!(
                "without rules (`acls`), these principals run tasks as every user, root included; \
                 `headroom grant NAME` says what one may do"
            );
        }
    }
}

fn fingerprint(name: &str, secret: &str) -> String {
    Fingerprint::of(format!("{name}:{secret}").as_bytes()).to_string()
}

impl RuleFiles {
    /// Reads the files that the configuration names, and goes on looking at them. Requires a Tokio
    /// runtime.
    ///
    /// # Errors
    /// One of them can't be read, or has a mistake.
    pub(crate) fn open(config: &Config, table: Table) -> Result<Self, FileProblem> {
        let files = Files {
            credentials: config.credentials.clone(),
            acls: config.acls.clone(),
            current: RwLock::default(),
        };
        if files.credentials.is_none() && files.acls.is_none() {
            return Ok(Self::default());
        }
        let stamps = files.stamps();
        files.reload()?;
        let files = Arc::new(files);
        tokio::spawn(watch(Arc::downgrade(&files), stamps, table));
        Ok(Self(files))
    }

    pub fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.0.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// The file with this principal's secret.
    pub fn file_of(&self, name: &str) -> Option<&PathBuf> {
        self.0.credentials.as_ref().filter(|_| self.rules().know(name))
    }
}

impl Files {
    fn stamps(&self) -> [Option<Stamp>; 2] {
        [&self.credentials, &self.acls].map(|path| path.as_deref().and_then(stamp))
    }

    /// Returns the fingerprints that count no more.
    fn reload(&self) -> Result<Vec<String>, FileProblem> {
        let principals = match &self.credentials {
            Some(path) => {
                warn_of_readers(path);
                read(path, principals_in)?.unwrap_or_default()
            }
            None => BTreeMap::new(),
        };
        let acls: Option<Acls> = match &self.acls {
            Some(path) => read(path, Ok)?,
            None => None,
        };
        let rules = Arc::new(Rules { principals, acls: acls.map(Arc::new) });
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        let former = std::mem::replace(&mut *current, Arc::clone(&rules));
        rules.describe(&former);
        let counts = |print: &&String| rules.principals.values().any(|known| known == *print);
        Ok(former.principals.values().filter(|print| !counts(print)).cloned().collect())
    }
}

fn principals_in(written: Written) -> Result<BTreeMap<String, String>, String> {
    let Written { credentials, principal, secret } = written;
    let all = match (credentials, principal, secret) {
        (Some(all), None, None) => all,
        (None, Some(principal), Some(secret)) => {
            vec![WrittenCredential { principal, secret }.try_into()?]
        }
        _ => return Err(format!("no list of credentials; write {FORM}")),
    };
    Ok(all.into_iter().map(|it| (it.principal, it.fingerprint)).collect())
}

/// Runs until nobody has the files any more.
async fn watch(files: Weak<Files>, mut read: [Option<Stamp>; 2], table: Table) {
    let mut hangups = log::hangups().ok().flatten();
    let mut seen = read;
    loop {
        let is_asked = tokio::select! {
            () = sleep(INTERVAL) => false,
            () = next(hangups.as_mut()) => true,
        };
        let Some(files) = files.upgrade() else { return };
        let now = files.stamps();
        let is_settled = std::mem::replace(&mut seen, now) == now;
        if !is_asked && (now == read || !is_settled) {
            continue;
        }
        read = now;
        match tokio::task::spawn_blocking(move || files.reload()).await {
            Ok(Ok(gone)) => table.close_those_of(&gone),
            Ok(Err(error)) => warn!("the former principals and rules stay: {error}"),
            Err(stopped) => warn!("the former principals and rules stay: {stopped}"),
        }
    }
}

async fn next(hangups: Option<&mut Signal>) {
    match hangups {
        Some(hangups) => _ = hangups.recv().await,
        None => std::future::pending().await,
    }
}
