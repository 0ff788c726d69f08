//! The directory in a job's sandbox through which its runner, its steps, `scancel` and `scontrol` find each other.

use crate::{
    COMMANDS,
    error::Error,
    layout::{
        shape::Size,
        step::{Share, StepLayout},
    },
    spec::JobSpec,
    syntax::{file_pattern::Names, job_id::JobId, values::parse_signal},
};
use nix::{
    fcntl::{FcntlArg, fcntl},
    libc,
    sys::{
        signal::{Signal, kill, killpg},
        stat::Mode,
    },
    unistd::{Pid, mkfifo},
};
use serde::{Deserialize, Serialize};
use std::{
    env,
    ffi::OsString,
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    ops::Range,
    os::unix::fs::{DirBuilderExt as _, symlink},
    path::PathBuf,
    thread::sleep,
    time::Duration,
};

/// Not one of `SLURM_*`, most of which Snakemake removes.
pub(super) const VARIABLE: &str = "HEADROOM_SLURM_DIR";
/// Has Slurm's commands, first on the job's PATH.
pub(super) const BIN: &str = "headroom-slurm-commands";
const PAUSE: Duration = Duration::from_millis(50);

/// One start of a job.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Allocation {
    pub(super) number: u64,
    pub(super) index: Option<u32>,
    pub(super) node: String,
    /// The names of all its nodes, and the position of this one among them.
    pub(crate) nodes: Vec<String>,
    pub(super) position: usize,
    /// Where the runners of these nodes listen. Empty: it has one node.
    #[serde(default)]
    pub(super) addresses: Vec<String>,
    pub(super) user: String,
    /// The process IDs of its runner and of that one's supervisor, which is 0 from inside a PID namespace.
    #[serde(default)]
    pub(super) runner: Option<i32>,
    #[serde(default)]
    pub(super) supervisor: Option<i32>,
    /// Without script and environment.
    pub(crate) spec: JobSpec,
}

impl Allocation {
    pub(crate) const fn id(&self) -> JobId {
        JobId { number: self.number, index: self.index }
    }

    pub(crate) fn raw_id(&self) -> u64 {
        self.id().raw(self.spec.summary.task_numbers)
    }

    pub(super) fn names(&self) -> Names<'_> {
        Names {
            id: self.id(),
            raw_id: self.raw_id(),
            job_name: &self.spec.summary.name,
            user: &self.user,
            node: &self.node,
            node_number: self.position,
            step: None,
            rank: 0,
        }
    }
}

/// Who gets a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The script's own process.
    Batch,
    /// The tasks that `srun` has started, with their children.
    Steps,
    /// Those, and the script with its children.
    All,
}

impl Target {
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Batch => "batch",
            Self::Steps => "steps",
            Self::All => "all",
        }
    }
}

#[derive(Debug)]
pub(crate) struct JobDir(pub(super) PathBuf);

impl JobDir {
    /// For the task's main process, and what `Exec` runs beside it. Their home is the sandbox.
    pub(super) fn in_sandbox() -> Result<Self, Error> {
        let dir = PathBuf::from(env::var_os("HOME").unwrap_or_default()).join("slurm");
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(dir.join("steps"));
        made.map(|()| Self(dir)).map_err(Error::io("cannot write to the sandbox"))
    }

    /// `None`: this process is in no job.
    pub(crate) fn of_this_job() -> Option<Self> {
        env::var_os(VARIABLE).map(PathBuf::from).filter(|dir| dir.is_dir()).map(Self)
    }

    /// `None`: this process is not in the job with this ID.
    pub(crate) fn of_job(id: JobId) -> Result<Option<Self>, Error> {
        let Some(dir) = Self::of_this_job() else { return Ok(None) };
        let own = dir.allocation()?;
        Ok((id == own.id() || id.number == own.raw_id()).then_some(dir))
    }

    /// Also makes Slurm's commands, which the node may lack. Returns their directory.
    pub(super) fn prepare(&self, allocation: &Allocation) -> io::Result<PathBuf> {
        fs::write(self.0.join("allocation.json"), serde_json::to_vec(allocation)?)?;
        let (bin, binary) = (self.0.join(BIN), format!("/proc/{}/exe", Pid::this()));
        fs::create_dir(&bin)?;
        COMMANDS.iter().try_for_each(|name| symlink(&binary, bin.join(name))).map(|()| bin)
    }

    pub(super) fn is_prepared(&self) -> bool {
        self.0.join(BIN).join("srun").is_symlink()
    }

    pub(crate) fn allocation(&self) -> Result<Allocation, Error> {
        let read = fs::read(self.0.join("allocation.json"))
            .and_then(|it| Ok(serde_json::from_slice(&it)?));
        let mut job: Allocation = read.map_err(Error::io("cannot read the job's allocation"))?;
        job.nodes.extend(job.nodes.is_empty().then(|| job.node.clone()));
        Ok(job)
    }

    pub(crate) fn ask_for_requeue(&self) -> Result<(), Error> {
        fs::write(self.0.join("requeue"), "").map_err(Error::io("cannot requeue the job"))
    }

    pub(super) fn wants_requeue(&self) -> bool {
        self.0.join("requeue").exists()
    }

    /// Notes the leaders of process groups: those of a step, by the process ID of its `srun`, or the script. They count
    /// while the file is locked.
    pub(super) fn register(&self, step: Option<u32>, leaders: &[Pid]) -> io::Result<File> {
        let mut file = File::create(
            step.map_or(self.0.join("batch"), |step| self.0.join(format!("steps/{step}"))),
        )?;
        file.lock()?;
        file.write_all(
            leaders.iter().map(|pid| format!("{pid}\n")).collect::<String>().as_bytes(),
        )?;
        Ok(file)
    }

    pub(super) fn unregister(&self, step: u32) {
        let _ = fs::remove_file(self.0.join(format!("steps/{step}")));
    }

    fn step_files(&self) -> impl Iterator<Item = PathBuf> {
        fs::read_dir(self.0.join("steps")).into_iter().flatten().flatten().map(|it| it.path())
    }

    fn step_leaders(&self) -> impl Iterator<Item = Pid> {
        self.step_files().flat_map(leaders)
    }

    /// Kills the tasks of each `srun` that has died without doing so.
    pub(super) fn kill_abandoned_steps(&self) {
        for path in self.step_files() {
            let Ok(file) = File::open(&path) else { continue };
            // An `srun` locks its file before it writes, and removes it before it unlocks.
            let text = io::read_to_string(&file).unwrap_or_default();
            if !text.is_empty() && file.try_lock_shared().is_ok() && fs::remove_file(path).is_ok() {
                for leader in parse_pids(&text) {
                    let _ = killpg(leader, Signal::SIGKILL);
                }
            }
        }
    }

    pub(super) fn has_steps(&self) -> bool {
        self.step_leaders().next().is_some()
    }

    /// A process that has just exited is no error.
    pub(super) fn signal(&self, signal: Signal, target: Target) {
        self.step_leaders()
            .filter(|_| target != Target::Batch)
            .for_each(|leader| _ = killpg(leader, signal));
        for script in leaders(self.0.join("batch")) {
            match target {
                Target::Batch => _ = kill(script, signal),
                Target::All => _ = killpg(script, signal),
                Target::Steps => {}
            }
        }
    }

    pub(super) fn open_locked(&self, name: &str) -> io::Result<File> {
        let file = OpenOptions::new().create(true).append(true).open(self.0.join(name))?;
        file.lock().map(|()| file)
    }

    /// The file has one byte for each step.
    pub(super) fn next_step(&self) -> io::Result<u32> {
        let mut file = self.open_locked("step-count")?;
        let step = file.metadata()?.len() as u32;
        file.write_all(b".").map(|()| step)
    }

    /// Waits until `lay_out` finds a layout on what other steps leave of the job's `sizes`, and takes that.
    pub(super) fn take(
        &self,
        sizes: &[Size],
        needs_gpus: bool,
        lay_out: impl Fn(&[Size]) -> Option<StepLayout>,
    ) -> io::Result<(StepLayout, Vec<Taken>)> {
        // Only one step of each kind polls; the others sleep here.
        let _turn = self.open_locked(if needs_gpus { "gpu-queue" } else { "cpu-queue" })?;
        let open = |node: usize| File::create(self.0.join(format!("slots-{node}")));
        loop {
            let free = |(node, size): (usize, &Size)| {
                let file = open(node)?;
                let count =
                    |slots: Range<u32>| slots.filter(|slot| is_free(&file, *slot)).count() as u32;
                Ok(Size {
                    cpus: count(0..size.cpus),
                    gpus: count(size.cpus..size.cpus + size.gpus),
                    ..*size
                })
            };
            let free: Vec<_> = sizes.iter().enumerate().map(free).collect::<io::Result<_>>()?;
            if let Some(layout) = lay_out(&free) {
                let mut taken = Vec::new();
                for Share { node, held, .. } in &layout.shares {
                    let size = sizes[*node];
                    let file = open(*node)?;
                    if lock_slots(&file, 0, (held.cpus, size.cpus)).is_some()
                        && let Some(gpus) = lock_slots(&file, size.cpus, (held.gpus, size.gpus))
                    {
                        taken.push(Taken { gpus, _locks: file });
                    }
                }
                // A step of the other kind may have come between.
                if taken.len() == layout.shares.len() {
                    return Ok((layout, taken));
                }
            }
            sleep(PAUSE);
        }
    }

    /// The pipe for the input of `srun` on another machine. Whichever side comes first makes it.
    pub(super) fn stdin_pipe(&self) -> PathBuf {
        let path = self.0.join("stdin");
        let _ = mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR);
        path
    }
}

/// What a step holds of one node, until this is dropped.
pub(super) struct Taken {
    /// Their positions among the job's on that node.
    pub(super) gpus: Vec<u32>,
    _locks: File,
}

/// Each CPU and GPU is a byte of its node's file. So a step needs one descriptor for each node.
fn slot_lock(slot: u32) -> libc::flock {
    libc::flock {
        l_type: libc::F_WRLCK as _,
        l_whence: libc::SEEK_SET as _,
        l_start: slot.into(),
        l_len: 1,
        l_pid: 0,
    }
}

fn is_free(file: &File, slot: u32) -> bool {
    let mut lock = slot_lock(slot);
    fcntl(file, FcntlArg::F_OFD_GETLK(&mut lock)).is_ok() && i32::from(lock.l_type) == libc::F_UNLCK
}

/// Locks `wanted` of the `total` slots from `first` on.
fn lock_slots(file: &File, first: u32, (wanted, total): (u32, u32)) -> Option<Vec<u32>> {
    let is_locked =
        |position: &u32| fcntl(file, FcntlArg::F_OFD_SETLK(&slot_lock(first + position))).is_ok();
    Some(Vec::from_iter((0..total).filter(is_locked).take(wanted as usize)))
        .filter(|it| it.len() == wanted as usize)
}

/// The text of a file whose writer still has it locked. Otherwise it is empty.
pub(super) fn read_if_locked(path: PathBuf) -> String {
    let file = File::open(path).ok().filter(|file| file.try_lock_shared().is_err());
    file.and_then(|file| io::read_to_string(file).ok()).unwrap_or_default()
}

fn leaders(path: PathBuf) -> Vec<Pid> {
    parse_pids(&read_if_locked(path))
}

fn parse_pids(text: &str) -> Vec<Pid> {
    let pids = text.lines().filter_map(|line| line.parse().ok());
    pids.filter(|pid| *pid > 1).map(Pid::from_raw).collect()
}

/// For `scancel --signal`. The arguments are a signal and a [`Target`].
pub(crate) fn signal(arguments: &[OsString]) -> Result<u8, Error> {
    let word = |at: usize| arguments.get(at).and_then(|word| word.to_str()).unwrap_or_default();
    let target =
        [Target::Batch, Target::Steps, Target::All].into_iter().find(|it| it.word() == word(1));
    let (signal, target) = parse_signal(word(0))
        .zip(target)
        .ok_or(Error::Usage("needs a signal and a target".into()))?;
    JobDir::in_sandbox().map(|dir| dir.signal(signal, target)).map(|()| 0)
}

/// Copies this process's input to the job.
pub(crate) fn feed_stdin() -> Result<u8, Error> {
    let dir = JobDir::of_this_job().map_or_else(JobDir::in_sandbox, Ok)?;
    let pipe = OpenOptions::new().write(true).open(dir.stdin_pipe());
    pipe.and_then(|mut pipe| io::copy(&mut io::stdin(), &mut pipe))
        .map(|_| 0)
        .map_err(Error::io("cannot copy"))
}

/// Copies this process's input to the file of the job's directory that the argument names.
pub(crate) fn write_file(arguments: &[OsString]) -> Result<u8, Error> {
    let [name] = arguments else { return Err(Error::Usage("needs the name of a file".into())) };
    let file = File::create(JobDir::in_sandbox()?.0.join(name));
    file.and_then(|mut file| io::copy(&mut io::stdin(), &mut file))
        .map(|_| 0)
        .map_err(Error::io("cannot write to the sandbox"))
}
