//! Files of this machine that a task gets.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::fd::IntoRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};
use std::time::UNIX_EPOCH;

use headroom_proto::{jobs::MAX_INPUT_BYTES, v1::Uri};

use super::folder::{self, Folder};
use crate::amount;

const MAY_EXECUTE: u32 = 0o111;
/// The permissions that a file keeps; special bits stay here.
const PERMISSIONS: u32 = 0o777;

/// A file to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Upload {
    source: PathBuf,
    /// The path in the task's sandbox.
    name: String,
    /// Its permissions.
    mode: u32,
    /// In nanoseconds since 1970. `None`: this command has written the file.
    modified_ns: Option<u64>,
    /// Set if it is an archive, which the task finds unpacked.
    folder: Option<PackedFolder>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct PackedFolder {
    root: PathBuf,
    /// Relative to `root`.
    virtual_envs: Vec<PathBuf>,
    /// By the paths that they would have in the sandbox.
    left_out: Vec<PathBuf>,
}

impl Upload {
    /// All that `input` has, as the file `name`.
    pub(crate) fn of_input(name: &str, mut input: impl io::Read) -> io::Result<Upload> {
        Upload::written(name, |file| io::copy(&mut input, file).map(drop))
    }

    /// The paths of its folder that the task lacks.
    pub(crate) fn left_out(&self) -> &[PathBuf] {
        self.folder.as_ref().map_or(&[], |folder| &folder.left_out)
    }

    pub(super) fn of_folder(folder: &Folder) -> io::Result<Upload> {
        // Before it is packed, which would take long.
        check_storable(folder.bytes())?;
        let listing = folder.listing()?;
        let packed = Upload::written(&folder.name.to_string_lossy(), |file| {
            listing.pack(io::BufWriter::new(file))
        })?;
        let virtual_envs = folder.virtual_envs().map(Path::to_owned).collect();
        Ok(Upload {
            folder: Some(PackedFolder {
                left_out: folder.left_out.clone(),
                root: folder.root.clone(),
                virtual_envs,
            }),
            ..packed
        })
    }

    /// Where the task finds a virtual environment of this machine, if this upload has it.
    pub(crate) fn path_in_sandbox(&self, virtual_env: &Path) -> Option<PathBuf> {
        let folder = self.folder.as_ref()?;
        let found =
            folder.virtual_envs.iter().find(|path| folder.root.join(path) == virtual_env)?;
        Some(Path::new(&self.name).join(found))
    }

    /// A file that exists as long as this process.
    fn written(name: &str, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<Upload> {
        let mut file = tempfile::tempfile()?;
        file.set_permissions(fs::Permissions::from_mode(0o600))?;
        write(&mut file)?;
        let path = format!("/proc/self/fd/{}", file.into_raw_fd());
        Ok(Upload { modified_ns: None, ..Upload::named(Path::new(&path), name.into())? })
    }

    /// A file or folder as `--upload` names it: `FILE` or `FILE:NAME`.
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
        // The content of `.` goes into the sandbox itself.
        let name = path.file_name().unwrap_or_default();
        Upload::named(path, name.to_string_lossy().into_owned())
    }

    /// The program of a command with a relative path, and the command's first argument in the
    /// sandbox.
    pub(crate) fn of_command(word: &str) -> Option<(Upload, String)> {
        let path = Path::new(word);
        if !word.contains('/') || path.is_absolute() || path.is_dir() {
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
    pub(crate) fn is_at(&self, path: impl AsRef<Path>) -> bool {
        let path: PathBuf =
            path.as_ref().components().filter(|step| *step != Component::CurDir).collect();
        path.starts_with(&self.name)
    }

    pub(crate) fn is_file_at(&self, path: &str) -> bool {
        self.folder.is_none() && self.name == path
    }

    /// This machine's copy of the regular file that the task finds at this path, relative to its sandbox.
    pub(crate) fn open_at(&self, path: &Path) -> Option<File> {
        let path = path.strip_prefix(".").unwrap_or(path);
        let rest = path.strip_prefix(&self.name).ok().filter(|rest| rest.is_relative())?;
        let source = match &self.folder {
            Some(folder) => folder.root.join(rest),
            None => self.source.clone(),
        };
        source.is_file().then(|| File::open(source).ok())?
    }

    /// How a task gets it from `value`.
    pub(crate) fn uri(&self, value: String) -> Uri {
        Uri {
            value,
            extract: Some(self.folder.is_some()),
            executable: self.mode & MAY_EXECUTE != 0,
            output_file: if self.folder.is_some() { folder::ARCHIVE } else { &self.name }
                .to_owned(),
            mode: Some(self.mode),
            modified_ns: self.modified_ns,
            // Its address is a secret, and no news.
            quiet: true,
            ..Uri::default()
        }
    }

    pub(crate) fn open(&self) -> io::Result<File> {
        File::open(&self.source)
    }

    pub(crate) fn named(path: &Path, name: String) -> io::Result<Upload> {
        let found = fs::metadata(path)?;
        if found.is_dir() {
            return Upload::of_folder(&Folder::whole(path, name.as_ref())?);
        }
        if !found.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file"));
        }
        let mode = found.permissions().mode() & PERMISSIONS;
        let since_1970 = found.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        let modified_ns = u64::try_from(since_1970.as_nanos()).ok();
        Ok(Upload { source: std::path::absolute(path)?, name, mode, modified_ns, folder: None })
    }
}

/// Refuses what is too large for the allocator to store.
pub(crate) fn check_storable(bytes: u64) -> io::Result<()> {
    if bytes <= MAX_INPUT_BYTES {
        return Ok(());
    }
    let [size, most] = [bytes, MAX_INPUT_BYTES].map(|it| amount::memory((it >> 20) as f64));
    Err(io::Error::other(format!(
        "it has {size}, and a job can take {most}; leave files out with .gitignore, or use --uri"
    )))
}

/// Each file once. `taken`: a name that the command itself needs in the sandbox.
pub(crate) fn distinct(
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
        match &self.folder {
            Some(folder) => write!(f, "{}", folder.root.display()),
            None if self.source.starts_with("/proc/self/fd") => f.write_str(&self.name),
            None => write!(f, "{}", self.source.display()),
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
