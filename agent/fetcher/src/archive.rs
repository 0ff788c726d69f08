//! Unpacking, into the sandbox and never out of it.

use super::{FetchError, Uri, budget::Budget, safe_create};
use bzip2::read::MultiBzDecoder;
use flate2::read::MultiGzDecoder;
use headroom_agent_core::full_disk;
use headroom_archive::Unpacker;
use lzma_rust2::XzReader;
use std::{
    collections::BTreeSet,
    fs::{File, Permissions},
    io::{self, BufReader, Read},
    os::unix::fs::PermissionsExt as _,
    path::{Component, Path, PathBuf},
};
use tar::EntryType;
use zip::ZipArchive;

const OUTSIDE: &str = "which is outside of the sandbox; pack it with plain paths";
const SPECIAL: &str = "which is neither file, directory nor link";

/// What is packed how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Tar,
    TarGzip,
    TarBzip2,
    TarXz,
    Zip,
    /// One file.
    Gzip,
}

impl Kind {
    /// By the name's end, as Mesos has it.
    pub(super) fn of(name: &str) -> Option<Self> {
        const ENDS: [(&str, Kind); 9] = [
            (".tar", Kind::Tar),
            (".tar.gz", Kind::TarGzip),
            (".tgz", Kind::TarGzip),
            (".tar.bz2", Kind::TarBzip2),
            (".tbz2", Kind::TarBzip2),
            (".tar.xz", Kind::TarXz),
            (".txz", Kind::TarXz),
            (".zip", Kind::Zip),
            (".gz", Kind::Gzip),
        ];
        ENDS.iter().find(|(end, _)| name.ends_with(end)).map(|(_, kind)| *kind)
    }
}

/// Whether this path of a sandbox is at or below one of these entries.
pub(super) fn is_in(entries: &BTreeSet<String>, path: &Path) -> bool {
    let first = path.iter().find(|step| *step != ".");
    first.and_then(|name| name.to_str()).is_some_and(|name| entries.contains(name))
}

pub(super) struct Unpacking<'a> {
    pub(super) uri: &'a Uri,
    pub(super) sandbox: &'a Path,
    /// Entries of the sandbox that are left out of a plain tar archive.
    pub(super) present: &'a BTreeSet<String>,
}

impl Unpacking<'_> {
    /// Unpacks `file`, which is called `name`.
    pub(super) fn unpack(
        &self,
        kind: Kind,
        file: File,
        name: &str,
        budget: &mut Budget,
    ) -> Result<(), FetchError> {
        let Self { uri, sandbox, .. } = *self;
        match kind {
            Kind::Tar if !self.present.is_empty() => {
                self.entries(tar::Archive::new(file).entries_with_seek(), budget)
            }
            Kind::Tar => self.tar(BufReader::new(file), budget),
            Kind::TarGzip => self.tar(MultiGzDecoder::new(BufReader::new(file)), budget),
            Kind::TarBzip2 => self.tar(MultiBzDecoder::new(BufReader::new(file)), budget),
            Kind::TarXz => self.tar(XzReader::new(BufReader::new(file), true), budget),
            Kind::Zip => self.zip(file, budget),
            Kind::Gzip => {
                let to = sandbox.join(name.strip_suffix(".gz").unwrap_or(name));
                let target =
                    safe_create::create(sandbox, &to).map_err(|error| uri.write(&to, error))?;
                let from = MultiGzDecoder::new(BufReader::new(file));
                let read = |error| self.damaged(error);
                budget.copy(uri, from, target, read, |error| uri.write(&to, error)).map(|_| ())
            }
        }
    }

    fn tar(&self, reader: impl Read, budget: &mut Budget) -> Result<(), FetchError> {
        let mut archive = tar::Archive::new(reader);
        self.entries(archive.entries(), budget)?;
        // What packed it has its checksums at the end.
        let damaged = |error| self.damaged(error);
        budget.copy(self.uri, archive.into_inner(), io::sink(), damaged, damaged).map(|_| ())
    }

    fn entries(
        &self,
        entries: io::Result<tar::Entries<'_, impl Read>>,
        budget: &mut Budget,
    ) -> Result<(), FetchError> {
        let entries = entries.map_err(|error| self.damaged(error))?;
        let mut unpacker = self.unpacker()?;
        let mut last_tree: Option<PathBuf> = None;
        for entry in entries {
            let mut entry = entry.map_err(|error| self.damaged(error))?;
            let path = entry.path().map_err(|error| self.damaged(error))?.into_owned();
            let kind = entry.header().entry_type();
            if matches!(kind, EntryType::XGlobalHeader | EntryType::XHeader)
                || is_in(self.present, &path)
            {
                continue;
            }
            self.check(&path)?;
            if matches!(kind, EntryType::Block | EntryType::Char | EntryType::Fifo) {
                return Err(self.refused(&path, SPECIAL));
            }
            // Holes take no space.
            let bytes =
                if kind.is_gnu_sparse() { entry.header().entry_size() } else { Ok(entry.size()) };
            budget.take(self.uri, bytes.map_err(|error| self.damaged(error))?)?;
            if kind.is_dir()
                && self.uri.replaces.is_some()
                && !last_tree.as_ref().is_some_and(|it| path.starts_with(it))
            {
                // No input was removed from such an output before it was saved, so what it lacks was deleted.
                if self.uri.keeps(&path) {
                    unpacker.remove(&path).map_err(|error| self.uri.write(&path, error))?;
                }
                last_tree = Some(path);
            }
            unpacker.add(&mut entry).map_err(|error| self.damaged(error))?;
        }
        unpacker.restore_times().map_err(|error| self.uri.write(self.sandbox, error))?;
        // The folders of other inputs stay writable, because later ones are unpacked over them.
        if self.uri.replaces.is_some() {
            unpacker.restore_modes().map_err(|error| self.uri.write(self.sandbox, error))?;
        }
        Ok(())
    }

    /// Also removes the directory that the archive replaces.
    fn unpacker(&self) -> Result<Unpacker, FetchError> {
        let Some(directory) = self.uri.replaces.as_deref().map(Path::new) else {
            return Ok(Unpacker::new(self.sandbox));
        };
        self.check(directory)?;
        let unpacker = Unpacker::replacing(self.sandbox);
        // What an earlier task has handed on was replaced then.
        if !is_in(self.present, directory) {
            unpacker.remove(directory).map_err(|error| self.uri.write(directory, error))?;
        }
        Ok(unpacker)
    }

    fn zip(&self, file: File, budget: &mut Budget) -> Result<(), FetchError> {
        let damaged = |error: zip::result::ZipError| self.damaged(error.into());
        let mut archive = ZipArchive::new(BufReader::new(file)).map_err(damaged)?;
        for at in 0..archive.len() {
            let mut entry = archive.by_index(at).map_err(damaged)?;
            let path = PathBuf::from(entry.name().map_err(damaged)?.into_owned());
            self.check(&path)?;
            let to = self.sandbox.join(&path);
            if entry.is_dir() {
                let made = safe_create::make_dirs(self.sandbox, &path);
                made.map_err(|error| self.uri.write(&to, error))?;
                continue;
            }
            if !entry.is_file() {
                return Err(self.refused(&path, "which is a link; pack it as a tar archive"));
            }
            let target = safe_create::create(self.sandbox, &to).map_err(|error| {
                match error.raw_os_error() {
                    Some(libc::EXDEV) => self.refused(&path, OUTSIDE),
                    _ => self.uri.write(&to, error),
                }
            })?;
            let mode = entry.unix_mode();
            let write = |error| self.uri.write(&to, error);
            budget.copy(self.uri, &mut entry, &target, |error| self.damaged(error), write)?;
            if let Some(mode) = mode.filter(|mode| mode & 0o777 != 0) {
                let mode = Permissions::from_mode(mode & 0o777);
                target.set_permissions(mode).map_err(write)?;
            }
        }
        Ok(())
    }

    /// Plain steps only.
    fn check(&self, path: &Path) -> Result<(), FetchError> {
        let is_plain = |step| matches!(step, Component::Normal(_) | Component::CurDir);
        match path.components().all(is_plain) {
            true => Ok(()),
            false => Err(self.refused(path, OUTSIDE)),
        }
    }

    fn damaged(&self, source: io::Error) -> FetchError {
        if full_disk::cause(&source).is_some() {
            return self.uri.write(self.sandbox, source.kind().into());
        }
        FetchError::Archive { uri: self.uri.to_string(), source }
    }

    fn refused(&self, path: &Path, reason: &'static str) -> FetchError {
        let entry = path.display().to_string();
        FetchError::Entry { uri: self.uri.to_string(), entry, reason }
    }
}
