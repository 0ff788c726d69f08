//! Everything the task's process needs, prepared while failing is still easy to report.

use std::collections::BTreeMap;
use std::ffi::{CString, NulError, c_char};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::confinement::Confinement;
use super::image_mounts::{self, Need};
use super::isolation::{Namespaces, OwnRoot};
use super::processes::Members;
use super::{core_dumps, mounts};
use crate::containers::{Command, ImageMount, SupervisorSpec, docker::Volume, user::TaskUser};

pub(super) const DEFAULT_PATH: &str =
    "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// What the child does between fork and exec.
pub(super) struct Plan<'a> {
    pub(super) join_files: Vec<PathBuf>,
    pub(super) oom_score: String,
    pub(super) is_lent: bool,
    /// Of an isolated task. Its PID namespace is the parent's to enter.
    pub(super) namespaces: Option<Arc<Namespaces>>,
    pub(super) user: Option<TaskUser>,
    pub(super) sandbox: PathBuf,
    /// In its image. `None`: the sandbox.
    pub(super) working_dir: Option<PathBuf>,
    pub(super) volumes: Vec<(PathBuf, Volume)>,
    pub(super) image_mounts: Vec<(ImageMount, Need)>,
    /// Of a process with another image than its task's.
    pub(super) own_root: Option<OwnRoot>,
    /// Of a task that has neither namespaces nor an image.
    pub(super) replaced_files: BTreeMap<&'static str, PathBuf>,
    pub(super) stdout: BorrowedFd<'a>,
    pub(super) stderr: BorrowedFd<'a>,
    pub(super) programs: CStrings,
    pub(super) argv: CStrings,
    pub(super) env: CStrings,
    /// The HOME that a job has brought along, and its environment for the case that it cannot write there.
    pub(super) home_fallback: Option<(PathBuf, CStrings)>,
    /// Set for tasks of callers from other machines.
    pub(super) confinement: Option<&'static Confinement>,
    /// Its core dumps would go to a handler of the node, which must not get them.
    pub(super) avoids_crash_handler: bool,
    pub(super) failure: OwnedFd,
}

impl<'a> Plan<'a> {
    /// Prepares `launch`, with its outputs; the error is a sentence for the task's owner.
    pub(super) fn new(
        launch: &SupervisorSpec,
        user: Option<TaskUser>,
        members: &Members,
        [stdout, stderr]: [BorrowedFd<'a>; 2],
        failure: OwnedFd,
    ) -> Result<Plan<'a>, String> {
        let spec = &launch.spec;
        let user = if spec.no_new_privs { user.map(TaskUser::without_power) } else { user };
        let argv = match &spec.command {
            Command::Shell(line) => vec!["/bin/sh".into(), "-c".into(), line.clone()],
            Command::Argv(words) => words.clone(),
        };
        let path = spec.env.get("PATH").map_or(DEFAULT_PATH, String::as_str);
        let programs = candidates(argv.first().map_or("", String::as_str), path);
        let home = launch.home.as_ref().unwrap_or(&launch.sandbox);
        let nul = |_: NulError| "the command or its environment holds a NUL".to_owned();
        let namespaces = || members.namespaces.clone().ok_or("its namespaces are missing");
        let mut home_fallback = None;
        if let Some(brought) = spec.env.get("HOME").filter(|_| spec.job.is_some()) {
            let mut env = spec.env.clone();
            env.remove("HOME");
            home_fallback =
                Some((brought.into(), CStrings::new(&environment(env, home, path)).map_err(nul)?));
        }
        let join_files = match spec.docker {
            Some(_) => members.helper_join_files().map_err(|error| error.to_string())?,
            None => members.join_files(),
        };
        let isolation = spec.isolation.as_ref();
        let confinement = || Confinement::get(isolation.is_some_and(|it| it.denies_huge_pages));
        Ok(Plan {
            avoids_crash_handler: isolation.is_some_and(|it| it.avoids_crash_handler)
                && core_dumps::has_handler(),
            home_fallback,
            join_files,
            oom_score: spec.class.oom_score().to_string(),
            is_lent: members.is_lent(spec.class),
            namespaces: spec.isolation.as_ref().map(|_| namespaces()).transpose()?,
            stdout,
            stderr: if spec.one_output { stdout } else { stderr },
            sandbox: launch.sandbox.clone(),
            working_dir: spec.image.as_ref().and_then(|image| image.working_dir.clone()),
            volumes: mounts::volumes(spec, &launch.sandbox),
            image_mounts: image_mounts::of(spec),
            own_root: None,
            replaced_files: match isolation {
                None if spec.image.is_none() => spec.replaced_files.clone(),
                _ => BTreeMap::new(),
            },
            programs: CStrings::new(&programs).map_err(nul)?,
            argv: CStrings::new(&argv).map_err(nul)?,
            env: CStrings::new(&environment(spec.env.clone(), home, path)).map_err(nul)?,
            confinement: spec.no_new_privs.then(confinement).transpose()?,
            user,
            failure,
        })
    }

    /// The HOME that a job has brought along.
    pub(super) fn home(&self) -> Option<&PathBuf> {
        self.home_fallback.as_ref().map(|(home, _)| home)
    }
}

/// The files to try, as execvp(3) would with the task's own PATH.
fn candidates(program: &str, path: &str) -> Vec<String> {
    if program.contains('/') {
        return vec![program.to_owned()];
    }
    path.split(':')
        .map(|dir| if dir.is_empty() { "." } else { dir })
        .map(|dir| format!("{dir}/{program}"))
        .collect()
}

fn environment(mut env: BTreeMap<String, String>, home: &Path, path: &str) -> Vec<String> {
    env.entry("PATH".into()).or_insert_with(|| path.to_owned());
    env.entry("HOME".into()).or_insert_with(|| home.display().to_string());
    env.into_iter().map(|(name, value)| format!("{name}={value}")).collect()
}

/// An array for execve(2).
pub(super) struct CStrings {
    strings: Vec<CString>,
    pointers: Vec<*const c_char>,
}

impl CStrings {
    fn new(words: &[String]) -> Result<Self, NulError> {
        let strings = words.iter().map(|word| CString::new(word.as_str()));
        let strings = strings.collect::<Result<Vec<_>, _>>()?;
        let pointers = strings.iter().map(|it| it.as_ptr()).chain([std::ptr::null()]).collect();
        Ok(Self { strings, pointers })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &CString> {
        self.strings.iter()
    }

    pub(super) fn as_ptr(&self) -> *const *const c_char {
        self.pointers.as_ptr()
    }
}
