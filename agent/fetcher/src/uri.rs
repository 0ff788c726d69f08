//! One file to fetch: its source, its name in the sandbox, and whether it is unpacked.

use super::{FetchError, archive::Kind, budget::Budget};
use headroom_agent_core::glob;
use headroom_proto::{jobs::INPUT_SCHEME, v1 as wire};
use serde::{Deserialize, Serialize};
use std::{
    fmt::{self, Display},
    fs::File,
    io,
    path::{Component, Path, PathBuf},
};

/// As `mesos.v1.CommandInfo.URI` has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uri {
    /// `http://`, `https://`, `file://`, or an absolute path.
    pub value: String,
    /// Whether an archive is unpacked into the sandbox.
    pub extract: bool,
    /// Whether it is made executable; it is not unpacked then.
    pub executable: bool,
    /// Whether a copy is kept for the next task. Only of what comes over the network.
    pub cache: bool,
    /// What it is called in the sandbox; by the URI's last part if absent.
    pub output_file: Option<String>,
    /// Its permissions; if absent, `executable` decides.
    #[serde(default)]
    pub mode: Option<u32>,
    /// Whether the task's stderr has no line about it.
    #[serde(default)]
    pub quiet: bool,
    /// In PEM. It comes encrypted, from who proves this certificate, also from `http://`.
    #[serde(default)]
    pub certificate: Option<String>,
    /// Whether unchanged copies of an input file are removed when the task exits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub temporary: bool,
    /// Except at or below these paths, which may be patterns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep: Vec<String>,
    /// For a tar archive: the directory of the sandbox that is removed before it is unpacked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// For an input file that is not unpacked: its modification time, in nanoseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub modified_ns: Option<u64>,
}

impl From<wire::Uri> for Uri {
    fn from(uri: wire::Uri) -> Self {
        Self {
            extract: uri.extract.unwrap_or(true),
            value: uri.value,
            executable: uri.executable,
            cache: uri.cache,
            output_file: Some(uri.output_file).filter(|name| !name.is_empty()),
            mode: uri.mode,
            quiet: uri.quiet,
            certificate: Some(uri.certificate).filter(|pem| !pem.is_empty()),
            temporary: uri.temporary,
            keep: uri.keep,
            replaces: Some(uri.replaces).filter(|path| !path.is_empty()),
            modified_ns: uri.modified_ns,
        }
    }
}

/// Without the user and the password that it may hold: people and logs see this.
impl Display for Uri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.output_file.as_ref().filter(|_| self.is_input()) {
            Some(name) => f.write_str(name),
            None => f.write_str(&self.split_credentials().0),
        }
    }
}

impl Uri {
    /// Whether the allocator stores it.
    #[must_use]
    pub fn is_input(&self) -> bool {
        self.value.starts_with(INPUT_SCHEME)
    }

    /// Whether a task can get it from the one before (`agent/runtime/sandbox/spare`).
    pub fn can_be_handed_on(&self) -> bool {
        let is_plain = |name: String| matches!(self.archive_kind(&name), None | Some(Kind::Tar));
        self.is_input() && self.temporary && self.quiet && self.file_name().is_ok_and(is_plain)
    }

    /// Whether something that it keeps may be at or below this entry of the sandbox.
    pub fn keeps_in(&self, entry: &str) -> bool {
        self.keep
            .iter()
            .any(|kept| steps(kept).next().is_none_or(|first| glob::matches(first, entry)))
    }

    /// Whether this path of the sandbox is at or below one that it keeps.
    pub(super) fn keeps(&self, path: &Path) -> bool {
        self.keep.iter().any(|kept| {
            let mut names = path.iter().map(|name| name.to_string_lossy());
            steps(kept).all(|step| names.next().is_some_and(|name| glob::matches(step, &name)))
        })
    }

    /// How it is unpacked, if it is. `name`: its [`Self::file_name`].
    pub(super) fn archive_kind(&self, name: &str) -> Option<Kind> {
        Kind::of(name).filter(|_| self.extract && !self.executable)
    }

    /// Whether it comes over the network.
    #[must_use]
    pub fn is_remote(&self) -> bool {
        let scheme = self.value.split_once("://").map(|(scheme, _)| scheme);
        scheme.is_some_and(|scheme| {
            ["http", "https"].iter().any(|known| known.eq_ignore_ascii_case(scheme))
        })
    }

    /// The URI without its credentials (`http://USER:PASSWORD@HOST/`), and those, decoded, if it has any.
    pub(super) fn split_credentials(&self) -> (String, Option<Vec<u8>>) {
        let Some((scheme, rest)) = self.value.split_once("://").filter(|_| self.is_remote()) else {
            return (self.value.clone(), None);
        };
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let (credentials, host) = match authority.rsplit_once('@') {
            Some((credentials, host)) => (Some(decoded(credentials)), host),
            None => (None, authority),
        };
        (format!("{}://{host}{path}", scheme.to_ascii_lowercase()), credentials)
    }

    /// The file of this node that it names, if it names one.
    pub(super) fn local(&self) -> Result<Option<&Path>, FetchError> {
        if self.is_remote() {
            return Ok(None);
        }
        let value = self.value.trim_start();
        // RFC 8089: with no host, or with this one.
        let path = value.strip_prefix("file://").unwrap_or(value);
        let path = path.strip_prefix("localhost").filter(|_| path != value).unwrap_or(path);
        if path.starts_with('/') { Ok(Some(Path::new(path))) } else { Err(self.unknown()) }
    }

    /// The name it has, by which it is known whether it is an archive.
    pub(super) fn file_name(&self) -> Result<String, FetchError> {
        if let Some(name) = &self.output_file {
            return Ok(name.clone());
        }
        let path = match self.is_remote() {
            true => self.value.split(['?', '#']).next().unwrap_or_default(),
            false => &self.value,
        };
        let path = path.split_once("://").map_or(path, |(_, rest)| rest);
        match path.rsplit_once('/').map(|(_, name)| name) {
            Some(name) if !name.is_empty() && name != "." && name != ".." => Ok(name.to_owned()),
            _ => Err(FetchError::NoName { uri: self.to_string() }),
        }
    }

    /// Where in the sandbox it goes: never out of it.
    pub(super) fn place(&self, sandbox: &Path) -> Result<PathBuf, FetchError> {
        let name = self.file_name()?;
        let inside = Path::new(&name);
        let is_plain = inside.components().all(|step| matches!(step, Component::Normal(_)));
        if name.is_empty() || !is_plain {
            return Err(FetchError::Place { uri: self.to_string(), name });
        }
        Ok(sandbox.join(inside))
    }

    /// Opens a file of this node.
    pub(super) fn open(&self, path: &Path) -> Result<File, FetchError> {
        let file = File::open(path).map_err(|error| self.read(path, error))?;
        if file.metadata().is_ok_and(|data| data.is_file()) {
            return Ok(file);
        }
        let error = io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file");
        Err(self.read(path, error))
    }

    /// Copies an open file, which was found at `path`, to `target`, which is at `to`.
    pub(super) fn copy(
        &self,
        path: &Path,
        from: &File,
        to: &Path,
        target: &File,
        budget: &mut Budget,
    ) -> Result<(), FetchError> {
        let (read, write) = (|error| self.read(path, error), |error| self.write(to, error));
        budget.copy(self, from, target, read, write).map(|_| ())
    }

    pub(super) fn unknown(&self) -> FetchError {
        FetchError::Unknown { uri: self.to_string() }
    }

    pub(super) fn read(&self, path: &Path, source: io::Error) -> FetchError {
        FetchError::Read { uri: self.to_string(), path: path.to_owned(), source }
    }

    pub(super) fn write(&self, path: &Path, source: io::Error) -> FetchError {
        FetchError::Write { uri: self.to_string(), path: path.to_owned(), source }
    }
}

fn steps(pattern: &str) -> impl Iterator<Item = &str> {
    pattern.split('/').filter(|step| !["", "."].contains(step))
}

/// With `%2F` and the like as the bytes that they stand for.
fn decoded(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, others)) = rest.split_first() {
        let digits = others.get(..2).filter(|_| *first == b'%');
        let digits = digits.and_then(|digits| std::str::from_utf8(digits).ok());
        match digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => {
                bytes.push(byte);
                rest = &others[2..];
            }
            None => {
                bytes.push(*first);
                rest = others;
            }
        }
    }
    bytes
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn uri(value: &str) -> Uri {
        let value = value.to_owned();
        Uri { value, extract: true, ..Uri::default() }
    }

    #[test]
    fn names_come_from_the_last_part_and_stay_inside() {
        let name = |value| uri(value).file_name().unwrap();
        assert_eq!(name("http://h:1/a/b.tar.gz?token=x/y#z"), "b.tar.gz");
        assert_eq!((name("file:///a/b"), name("/a/b?c")), ("b".into(), "b?c".into()));
        for bad in ["http://host", "http://h/", "/", "http://h/a/.."] {
            assert!(uri(bad).file_name().is_err(), "{bad}");
        }
        let sandbox = Path::new("/s");
        for bad in ["../x", "/etc/x", "a/../../x", ""] {
            let uri = Uri { output_file: Some(bad.into()), ..uri("/a/b") };
            assert!(matches!(uri.place(sandbox), Err(FetchError::Place { .. })), "{bad}");
        }
        let deep = Uri { output_file: Some("in/x".into()), ..uri("/a/b") };
        assert_eq!(deep.place(sandbox).unwrap(), Path::new("/s/in/x"));
    }

    #[test]
    fn credentials_are_decoded_and_never_shown() {
        let secret = uri("http://a:b%2Fc%40d@host:1/x@y");
        let (shown, credentials) = secret.split_credentials();
        assert_eq!((shown.as_str(), secret.to_string()), ("http://host:1/x@y", shown.clone()));
        assert_eq!(credentials.as_deref(), Some(&b"a:b/c@d"[..]));
        for fault in [secret.unknown(), secret.read(Path::new("/x"), io::ErrorKind::Other.into())] {
            assert!(!fault.to_string().contains("b%2F"), "{fault}");
        }
        assert_eq!(uri("http://host/x@y").split_credentials(), ("http://host/x@y".into(), None));
        assert_eq!(decoded("100%, 5%4"), b"100%, 5%4");
    }

    #[test]
    fn only_absolute_files_and_known_schemes() {
        assert_eq!(uri("file:///a/b").local().unwrap(), Some(Path::new("/a/b")));
        assert_eq!(uri("file://localhost/a").local().unwrap(), Some(Path::new("/a")));
        assert_eq!(uri("/a/b").local().unwrap(), Some(Path::new("/a/b")));
        assert_eq!(uri("https://h/a").local().unwrap(), None);
        let loud = uri("HTTP://Host/A");
        assert_eq!((loud.local().unwrap(), loud.to_string()), (None, "http://Host/A".into()));
        for bad in ["a/b", "hdfs://h/a", "ftp://h/a", "file://host/a", ""] {
            assert!(matches!(uri(bad).local(), Err(FetchError::Unknown { .. })), "{bad}");
        }
    }
}
