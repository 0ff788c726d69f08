//! Runs a command as the job's script sees its node. The agent puts this before each command of `headroom exec`.

use super::{environment::prepare, job_dir::JobDir};
use crate::{
    error::{Error, note},
    spec::{self, Bytes, JobSpec},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    env,
    ffi::OsString,
    fs,
    io::{self, ErrorKind},
    os::unix::process::CommandExt as _,
    path::Path,
    time::Duration,
};
use tokio::{
    process::Command,
    time::{Instant, sleep},
};

/// The runner may still be waiting for the job's other nodes.
const START_TIMEOUT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(20);

/// Followed by the file of the job's directory that has a [`Caller`].
pub(crate) const CALLER_FLAG: &str = "--caller";

/// What `srun --jobid` takes along. It replaces what the job has from its submitter.
#[derive(Serialize, Deserialize)]
pub(crate) struct Caller {
    pub(crate) directory: Bytes,
    pub(crate) environment: Vec<(Bytes, Bytes)>,
    /// As in Slurm, such a step has one task for each node unless it says otherwise.
    pub(crate) is_step: bool,
    pub(crate) umask: Option<u32>,
}

impl Caller {
    fn take(path: &Path) -> io::Result<Self> {
        let content = fs::read(path)?;
        fs::remove_file(path)?;
        Ok(serde_json::from_slice(&content)?)
    }

    fn replace(
        self,
        inherited: &mut BTreeMap<Bytes, Bytes>,
        job: &mut JobSpec,
    ) -> Result<(), Error> {
        inherited.retain(|name, _| {
            let name = name.get();
            let counts_tasks = name == "SLURM_NTASKS" || name == "SLURM_NPROCS";
            name.as_encoded_bytes().starts_with(b"SLURM_") && !(self.is_step && counts_tasks)
        });
        inherited.extend(self.environment);
        job.is_login = false;
        job.umask = self.umask.or(job.umask);
        match self.directory.get().into_string() {
            Ok(directory) if Path::new(&directory).is_dir() => job.directory = directory,
            // Its relative paths would lead to other files.
            _ if self.is_step => {
                return Err(Error::Failed(format!(
                    "the job cannot see {}; call srun in a directory that it sees, such as {}",
                    self.directory.get().display(),
                    job.directory
                )));
            }
            _ => note(&format!(
                "srun: the job cannot see {}, so the command runs in {}",
                self.directory.get().display(),
                job.directory
            )),
        }
        Ok(())
    }
}

pub(crate) async fn run(arguments: &[OsString]) -> Result<u8, Error> {
    let (caller, arguments) = match arguments {
        [flag, file, rest @ ..] if flag == CALLER_FLAG => (Some(file), rest),
        _ => (None, arguments),
    };
    let [program, arguments @ ..] = arguments else {
        return Err(Error::Usage("needs a command".into()));
    };
    let dir = JobDir::in_sandbox()?;
    let deadline = Instant::now() + START_TIMEOUT;
    while !dir.is_prepared() && Instant::now() < deadline {
        sleep(PAUSE).await;
    }
    let mut inherited = JobSpec::parse(&env::var(spec::VARIABLE).unwrap_or_default())?.environment;
    let mut allocation = dir.allocation()?;
    if let Some(file) = caller {
        let caller = Caller::take(&dir.0.join(file));
        let caller = caller.map_err(Error::io("cannot read the variables of srun"))?;
        caller.replace(&mut inherited, &mut allocation.spec)?;
    }
    let mut command = Command::new(program);
    command.args(arguments);
    prepare(&mut command, &inherited, &allocation, &dir).await?;
    command.env_remove("ENVIRONMENT").envs(env::var_os("TERM").map(|term| ("TERM", term)));
    let error = command.as_std_mut().exec();
    note(&format!("headroom: cannot execute {program:?}: {error}"));
    // As a shell has it.
    Ok(if error.kind() == ErrorKind::NotFound { 127 } else { 126 })
}
