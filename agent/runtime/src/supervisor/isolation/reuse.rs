//! Lets the next task of a batch have the namespaces of the one before, which costs far less than new ones.
//!
//! Init does that between the two, and only if the first has left nothing: no process, no temporary file and no IPC
//! object. Both belong to one job and user, so this keeps their results independent, and is no protection. After any
//! error the supervisor kills init and starts another one.

use super::node_mounts::{NodeMounts, detach};
use headroom_linux::mount_api::{attach, set_read_only, set_writable};
use nix::{
    dir::Dir,
    errno::Errno,
    fcntl::OFlag,
    mount::{MsFlags, mount},
    sys::{signal::kill, stat::Mode},
    unistd::Pid,
};
use std::{
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind},
    os::{
        fd::OwnedFd,
        unix::fs::{DirBuilderExt as _, symlink},
    },
    path::{Path, PathBuf},
};

/// Each has a line of headings, and one for each object (proc_sysvipc(5)).
const SYSTEM_V: [&str; 3] = ["/proc/sysvipc/msg", "/proc/sysvipc/sem", "/proc/sysvipc/shm"];
/// Beside the tasks' directories, and closed to them. It takes the mounts of earlier sandboxes, because an unmount
/// would interrupt all CPUs and wait for them.
const EARLIER: &str = ".earlier";

#[derive(Debug)]
pub(super) struct Reuse {
    /// `TASK/runs/CONTAINER`, without links.
    sandbox: PathBuf,
    /// A link to it.
    home: Option<PathBuf>,
    /// The read-only mount that has both, unless they are in a private directory.
    hidden: Option<File>,
    /// Those where the task can leave something, each with its number of entries before any task ran.
    dirs: Vec<(Dir, usize)>,
    tasks: usize,
}

impl Reuse {
    /// Before the first task. `temporary`: its private directories, the last of which can be mounted on for a moment.
    pub(super) fn new(
        (sandbox, home): (&Path, Option<&PathBuf>),
        hidden: Option<File>,
        temporary: &[&str],
    ) -> io::Result<Self> {
        let mut dirs = temporary.iter().map(|path| counted(path)).collect::<Result<Vec<_>, _>>()?;
        // Queues need no mount to exist, so the node may have none.
        let place = *temporary.last().ok_or(ErrorKind::InvalidInput)?;
        match mount(Some("mqueue"), place, Some("mqueue"), MsFlags::empty(), None::<&str>) {
            Err(Errno::ENODEV) => {}
            mounted => {
                mounted?;
                let queues = counted(place);
                detach(Path::new(place));
                dirs.push(queues?);
            }
        }
        Ok(Self { sandbox: sandbox.to_owned(), home: home.cloned(), hidden, dirs, tasks: 0 })
    }

    /// Whether the task has left nothing. Its user must not be root, who could also change what was there before.
    pub(super) fn is_clean(&mut self) -> bool {
        let has_no_objects = |path: &&str| match fs::read_to_string(path) {
            Ok(text) => text.lines().count() == 1,
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        // This addresses all processes of the namespace but init.
        kill(Pid::from_raw(-1), None) == Err(Errno::ESRCH)
            && self
                .dirs
                .iter_mut()
                .all(|(dir, before)| dir.iter().take(*before + 1).count() == *before)
            && SYSTEM_V.iter().all(has_no_objects)
    }

    /// Shows `tree` at the path of the next task's `sandbox`, and hides the one before.
    pub(super) fn switch(
        &mut self,
        mounts: &mut NodeMounts,
        sandbox: PathBuf,
        tree: &OwnedFd,
    ) -> io::Result<()> {
        let task = self.sandbox.ancestors().nth(2).ok_or(ErrorKind::InvalidInput)?;
        let earlier = task.with_file_name(EARLIER);
        self.hidden.iter().try_for_each(set_writable)?;
        if self.tasks == 0 {
            DirBuilder::new().mode(0o700).create(&earlier)?;
        }
        self.tasks += 1;
        fs::rename(task, earlier.join(self.tasks.to_string()))?;
        fs::create_dir_all(&sandbox)?;
        attach(tree, &sandbox)?;
        if let Some(home) = &self.home {
            fs::remove_file(home)?;
            symlink(&sandbox, home)?;
        }
        self.hidden.iter().try_for_each(|dir| set_read_only(dir, false))?;
        for (layer, _) in mounts.layers.iter_mut().filter(|(layer, _)| *layer == self.sandbox) {
            layer.clone_from(&sandbox);
        }
        self.sandbox = sandbox;
        Ok(())
    }
}

fn counted(path: &str) -> Result<(Dir, usize), Errno> {
    let mut dir = Dir::open(path, OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty())?;
    let entries = dir.iter().count();
    Ok((dir, entries))
}
