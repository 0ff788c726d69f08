//! Files of this machine that a task gets.

mod own_ip;
mod request;
pub(crate) mod server;

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::fd::IntoRawFd as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Component, Path, PathBuf};

use headroom_proto::{jobs::MAX_INPUT_BYTES, v1::Uri};
use uuid::Uuid;

use super::folder;
use crate::amount;
pub(crate) use own_ip::own_ip;

const MAY_EXECUTE: u32 = 0o111;
/// The permissions that a file keeps; special bits stay here.
const PERMISSIONS: u32 = 0o777;
/// The permissions of a file that exists nowhere yet.
const READABLE: u32 = 0o644;

/// A file to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Upload {
    source: Source,
    /// The path in the task's sandbox.
    name: String,
    /// Its permissions.
    mode: u32,
    /// It is an archive, which the task finds unpacked.
    is_packed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Source {
    /// A path on this machine.
    File(PathBuf),
    Text(String),
}

impl Upload {
    /// A file that exists nowhere yet.
    pub(crate) fn of_text(name: &str, text: String) -> Upload {
        Upload { source: Source::Text(text), name: name.into(), mode: READABLE, is_packed: false }
    }

    /// All that `input` has, as the file `name`.
    pub(crate) fn of_input(name: &str, mut input: impl io::Read) -> io::Result<Upload> {
        Upload::written(name, |file| io::copy(&mut input, file).map(drop))
    }

    /// A folder, without what its `.gitignore` files name.
    pub(super) fn of_folder(path: &Path) -> io::Result<Upload> {
        let packed = Upload::written(folder::ARCHIVE, |file| folder::pack(path, file))?;
        Ok(Upload { is_packed: true, ..packed })
    }

    /// A file that exists as long as this process.
    fn written(name: &str, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<Upload> {
        let path = std::env::temp_dir().join(format!("headroom-{}", Uuid::new_v4().simple()));
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        // Without its name, the file ends with this process, however that ends.
        fs::remove_file(&path)?;
        write(&mut file)?;
        let path = format!("/proc/self/fd/{}", file.into_raw_fd());
        Upload::named(Path::new(&path), name.into())
    }

    /// A file as `--upload` names it: `FILE` or `FILE:NAME`.
    pub(crate) fn of_flag(flag: &Path) -> io::Result<Upload> {
        let renamed = flag.to_str().filter(|_| !flag.exists()).and_then(|it| it.rsplit_once(':'));
        let Some((file, name)) = renamed else { return Upload::of(flag) };
        let is_below = |step| matches!(step, Component::Normal(_));
        if name.is_empty() || !Path::new(name).components().all(is_below) {
            let problem = format!("{name:?} is not a path inside the task's sandbox");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
        }
        Upload::named(Path::new(file), name.to_owned())
    }

    /// A file with its name on this machine, without its directory.
    pub(crate) fn of(path: &Path) -> io::Result<Upload> {
        let name = path.file_name().ok_or(io::ErrorKind::IsADirectory)?;
        Upload::named(path, name.to_string_lossy().into_owned())
    }

    /// The program of a command with a relative path, and the command's first argument in the
    /// sandbox.
    pub(crate) fn of_command(word: &str) -> Option<(Upload, String)> {
        let path = Path::new(word);
        if !word.contains('/') || path.is_absolute() {
            return None;
        }
        let is_below = |step| matches!(step, Component::Normal(_) | Component::CurDir);
        let upload = if path.components().all(is_below) {
            let steps = path.components().filter(|step| *step != Component::CurDir);
            Upload::named(path, steps.collect::<PathBuf>().to_string_lossy().into_owned())
        } else {
            Upload::of(path)
        };
        let upload = upload.ok()?;
        let word = format!("./{}", upload.name);
        Some((upload, word))
    }

    /// Whether the task finds the file at this path, relative to its sandbox.
    pub(super) fn is_at(&self, path: &str) -> bool {
        let whole = |path: &str| -> PathBuf {
            Path::new(path).components().filter(|step| *step != Component::CurDir).collect()
        };
        whole(path) == whole(&self.name)
    }

    /// How a task gets it from `value`.
    pub(super) fn uri(&self, value: String) -> Uri {
        Uri {
            value,
            extract: Some(self.is_packed),
            executable: self.mode & MAY_EXECUTE != 0,
            output_file: self.name.clone(),
            mode: Some(self.mode),
            // Its address is a secret, and no news.
            quiet: true,
            ..Uri::default()
        }
    }

    pub(super) fn open(&self) -> io::Result<File> {
        match &self.source {
            Source::File(path) => File::open(path),
            Source::Text(text) => Upload::of_input(&self.name, text.as_bytes())?.open(),
        }
    }

    fn named(path: &Path, name: String) -> io::Result<Upload> {
        let found = fs::metadata(path)?;
        if !found.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file"));
        }
        let mode = found.permissions().mode() & PERMISSIONS;
        let source = Source::File(std::path::absolute(path)?);
        Ok(Upload { source, name, mode, is_packed: false })
    }
}

/// Refuses what is too large for the allocator to store.
pub(super) fn check_storable(bytes: u64) -> io::Result<()> {
    if bytes <= MAX_INPUT_BYTES {
        return Ok(());
    }
    let [size, most] = [bytes, MAX_INPUT_BYTES].map(|it| amount::memory((it >> 20) as f64));
    Err(io::Error::other(format!(
        "it has {size}, and a queued job can take {most}; leave files out with .gitignore, or use --uri"
    )))
}

/// Each file once. `taken`: a name that the command itself needs in the sandbox.
pub(super) fn distinct(
    uploads: Vec<Upload>,
    taken: Option<&'static str>,
) -> Result<Vec<Upload>, String> {
    let mut sent: Vec<Upload> = Vec::new();
    for upload in uploads {
        let name = &upload.name;
        let again = |other: &str| {
            format!(
                "{upload} and {other} are both {name:?} in the sandbox; write FILE:NAME for one"
            )
        };
        if taken == Some(name.as_str()) {
            return Err(again("the standard input"));
        }
        match sent.iter().find(|other| other.name == *name) {
            Some(same) if *same == upload => {}
            Some(other) => return Err(again(&other.to_string())),
            None => sent.push(upload),
        }
    }
    Ok(sent)
}

impl fmt::Display for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            _ if self.is_packed => f.write_str("the folder"),
            Source::File(path) => write!(f, "{}", path.display()),
            Source::Text(_) => f.write_str(&self.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_s_program_keeps_its_way_where_that_is_below() {
        let dir = tempfile::tempdir_in(".").expect("a directory");
        let here = Path::new(dir.path().file_name().expect("a name")).display().to_string();
        let file = dir.path().join("serve");
        fs::write(&file, "").expect("a file");
        let found = |word: &str| Upload::of_command(word).map(|(upload, word)| (upload.name, word));
        let (name, word) = (format!("{here}/serve"), format!("./{here}/serve"));
        assert_eq!(found(&word), Some((name, word.clone())));
        let around = format!("{here}/../{here}/serve");
        assert_eq!(found(&around), Some(("serve".into(), "./serve".into())));
        for none in ["serve", "/bin/sh", "./no-such", &format!("./{here}")] {
            assert_eq!(found(none), None, "{none}");
        }
        let upload = Upload::of(&file).expect("a file");
        assert_eq!((upload.mode & MAY_EXECUTE, upload.name.as_str()), (0, "serve"));
        fs::set_permissions(&file, fs::Permissions::from_mode(0o750)).expect("executable");
        assert_eq!(Upload::of(&file).expect("a file").mode, 0o750);
    }

    #[test]
    fn two_files_of_one_name_are_refused_until_one_is_renamed() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = |name: &str| {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
            fs::write(&path, "").expect("a file");
            path
        };
        let [one, other, odd] = ["a/conf", "b/conf", "a:b"].map(file);
        let of = |path: &Path| Upload::of_flag(path).expect("a file");
        let fault = distinct(vec![of(&one), of(&other)], None).expect_err("one name");
        assert!(fault.contains("a/conf") && fault.contains("b/conf"), "{fault}");
        let renamed = of(Path::new(&format!("{}:etc/conf", other.display())));
        assert_eq!(renamed.name, "etc/conf");
        let sent = distinct(vec![of(&one), renamed, of(&one)], None).expect("two names");
        assert_eq!(sent.len(), 2);
        assert_eq!(of(&odd).name, "a:b", "a colon can be part of a name");
        let outside = format!("{}:../conf", one.display());
        assert!(Upload::of_flag(Path::new(&outside)).is_err());
        assert!(distinct(sent, Some("conf")).is_err());
    }
}
