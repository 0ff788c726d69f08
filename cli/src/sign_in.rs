//! Whose cluster the command line speaks to, if nothing else is said.

use std::fmt::Display;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use headroom_client::Allocators;
use headroom_proto::jobs::{JOB_ADDRESS_VARIABLE, JOB_TOKEN_VARIABLE};
use headroom_tls::{
    Fingerprint, Key, Membership, MembershipError, Trust, fingerprint_of_certificate,
};
use serde::Deserialize;

use crate::failure::Failure;

/// The file with a framework's credential.
const CREDENTIAL: &str = "HEADROOM_CREDENTIAL";
/// The file with the cluster's certificate.
const AUTHORITY: &str = "HEADROOM_CA";

/// Where a person's key and membership are.
fn directory() -> PathBuf {
    let set = |name| std::env::var_os(name).map(PathBuf::from);
    let home = || set("HOME").map(|home| home.join(".config"));
    set("XDG_CONFIG_HOME").or_else(home).unwrap_or_else(|| "/".into()).join("headroom")
}

/// Makes that directory, for its owner alone.
pub(crate) fn make_directory() -> io::Result<PathBuf> {
    let directory = directory();
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
    Ok(directory)
}

/// The allocators that somebody has named, or else those to which they are signed in. An address of the
/// same cluster is trusted and proved in the same way.
pub(crate) fn resolve(given: Option<Allocators>) -> Result<Allocators, Failure> {
    let usage = |error: &dyn Display| Failure::Usage(error.to_string());
    if let Some(trust) = by_token()? {
        return Ok(given.or_else(of_this_job).unwrap_or_default().trusting(Some(trust)));
    }
    let directory = directory();
    let membership = match Membership::load(&directory) {
        // `sudo -u` and `setpriv` leave HOME at the former user's, which is nobody's business here.
        Err(MembershipError::File { source, .. })
            if source.kind() == io::ErrorKind::PermissionDenied =>
        {
            None
        }
        loaded => loaded.map_err(|error| usage(&error))?,
    };
    let Some(membership) = membership else {
        let is_meant = |own: &Allocators| {
            given.as_ref().is_none_or(|given| given.to_string() == own.to_string())
        };
        return Ok(of_this_job().filter(is_meant).or(given).unwrap_or_default());
    };
    let known: Allocators = membership.allocators.parse().map_err(|error: String| usage(&error))?;
    let is_known = |given: &Allocators| {
        given.to_string() == known.to_string()
            || membership.allocators.split(',').any(|place| place == given.place())
    };
    let allocators = match given {
        Some(given) if !is_known(&given) => return Ok(given),
        given => given.unwrap_or(known),
    };
    let trust = membership.trust(&directory).map_err(|error| usage(&error))?;
    Ok(allocators.trusting(Some(trust)))
}

/// The allocators of the job that this process runs in, with its credential if it has one.
fn of_this_job() -> Option<Allocators> {
    let allocators: Allocators = std::env::var(JOB_ADDRESS_VARIABLE).ok()?.parse().ok()?;
    let trust = std::env::var(JOB_TOKEN_VARIABLE).ok().and_then(|token| {
        let (cluster, secret) = token.split_once('.')?;
        Trust::new(cluster.parse().ok()?, Key::of_secret(secret).ok()?).ok()
    });
    Some(allocators.trusting(trust))
}

/// As Mesos' credential files have it.
#[derive(Deserialize)]
struct Credential {
    secret: String,
}

/// The file that an environment variable names.
fn file(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).filter(|path| !path.is_empty()).map(PathBuf::from)
}

fn wrong(path: &Path, fault: &dyn Display) -> Failure {
    Failure::Usage(format!("{}: {fault}", path.display()))
}

fn read(path: &Path) -> Result<String, Failure> {
    std::fs::read_to_string(path).map_err(|error| wrong(path, &error))
}

/// A program with a token names two files: that of `headroom token create`, and that of `headroom ca`.
fn by_token() -> Result<Option<Trust>, Failure> {
    let Some(credential) = file(CREDENTIAL) else { return Ok(None) };
    let Some(authority) = file(AUTHORITY) else {
        let missing = format!("{CREDENTIAL} needs {AUTHORITY}, the file of `headroom ca`, too");
        return Err(Failure::Usage(missing));
    };
    prove(&credential, cluster_of(&authority)?).map(Some)
}

/// The same allocators, signed in by the token of a file. `authority`: the file with the cluster's
/// certificate, if it is another one than that of the variable or of the own cluster.
pub(crate) fn with_credential(
    allocators: &Allocators,
    credential: &Path,
    authority: Option<&Path>,
) -> Result<Allocators, Failure> {
    let cluster = match authority.map(Path::to_owned).or_else(|| file(AUTHORITY)) {
        Some(authority) => cluster_of(&authority)?,
        None => allocators.trust().map(Trust::cluster).ok_or_else(|| {
            let missing = "a credential needs the cluster's certificate, too: --ca FILE, with what \
                           `headroom ca` prints";
            Failure::Usage(missing.to_owned())
        })?,
    };
    Ok(allocators.clone().trusting(Some(prove(credential, cluster)?)))
}

fn cluster_of(authority: &Path) -> Result<Fingerprint, Failure> {
    fingerprint_of_certificate(&read(authority)?).map_err(|error| wrong(authority, &error))
}

fn prove(credential: &Path, cluster: Fingerprint) -> Result<Trust, Failure> {
    let Credential { secret } =
        serde_json::from_str(&read(credential)?).map_err(|error| wrong(credential, &error))?;
    let key = Key::of_secret(&secret).map_err(|error| wrong(credential, &error))?;
    Trust::new(cluster, key).map_err(|error| wrong(credential, &error))
}
