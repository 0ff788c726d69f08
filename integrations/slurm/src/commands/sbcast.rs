//! `sbcast`: copies a file to each node of this job. It is a step whose tasks store their input.

use super::common;
use crate::{
    error::Error,
    node::{self, job_dir::JobDir},
    syntax::options::{Operands, Table},
};
use std::{
    env,
    ffi::OsString,
    fs::{self, File, Permissions},
    io,
    os::unix::{
        fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, SystemTime},
};
use uuid::Uuid;

const USAGE: &str = "sbcast [OPTIONS] SOURCE DESTINATION";
const OPTIONS: Table = "force,f preserve,p verbose,v help,usage version,V";
/// They only tune the transfer.
const WITHOUT_EFFECT: Table = "compress,C? fanout,F= size,s= timeout,t=";
const REPLACES: &str = "force";

pub(crate) fn run(arguments: &[OsString]) -> Result<u8, Error> {
    let options = common::parse(USAGE, &[OPTIONS, WITHOUT_EFFECT], arguments, Operands::Anywhere)?;
    let [source, destination] = &options.operands[..] else {
        return Err(Error::Usage(format!("it takes two files: {USAGE}")));
    };
    let dir = JobDir::of_this_job().ok_or(Error::Usage("it works only inside a job".into()))?;
    let nodes = dir.allocation()?.nodes.len();
    let opened = File::open(source).and_then(|file| Ok((file.metadata()?, file)));
    let (found, file) = opened.map_err(Error::io(format!("cannot read {}", source.display())))?;
    let mut destination = PathBuf::from(destination);
    if destination.as_os_str().as_encoded_bytes().ends_with(b"/") {
        destination.push(Path::new(source).file_name().unwrap_or_default());
    }
    let modified_s =
        if options.has("preserve") { found.mtime().to_string() } else { String::new() };
    let replaces = if options.has("force") { REPLACES } else { "" };
    let receiver = node::command(
        node::RECEIVE_FILE,
        [found.mode().to_string(), modified_s, replaces.to_owned()],
    );
    let step = [
        "--overlap",
        "--quiet",
        "--mpi=none",
        "--job-name=sbcast",
        "--input=all",
        "--cpus-per-task=1",
    ];
    let sizes = ["--nodes", "--ntasks"].map(|name| format!("{name}={nodes}"));
    let srun =
        node::command("srun", step.map(str::to_owned).into_iter().chain(sizes).chain(receiver));
    let mut command = Command::new(&srun[0]);
    // They would be options of the step.
    let is_option = |name: &OsString| {
        ["SLURM_", "SRUN_"].iter().any(|it| name.as_encoded_bytes().starts_with(it.as_bytes()))
    };
    command.env_clear().envs(env::vars_os().filter(|(name, _)| !is_option(name)));
    Err(Error::io("cannot start srun")(
        command.args(&srun[1..]).arg(destination).stdin(file).exec(),
    ))
}

/// Stores this process's input. The arguments are those that [`run`] gives it.
pub(crate) fn receive(arguments: &[OsString]) -> Result<u8, Error> {
    let [mode, modified_s, replaces, destination] = arguments else {
        return Err(Error::Usage("only sbcast runs this command".into()));
    };
    let number = |text: &OsString| text.to_str().and_then(|text| text.parse::<u64>().ok());
    let destination = Path::new(destination);
    // No reader sees a part of the file, also if the nodes share its directory.
    let partial = destination.with_file_name(format!(".sbcast-{}", Uuid::new_v4().simple()));
    let store = || {
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&partial)?;
        io::copy(&mut io::stdin(), &mut file)?;
        file.set_permissions(Permissions::from_mode(number(mode).unwrap_or(0o600) as u32 & 0o777))?;
        if let Some(seconds) = number(modified_s) {
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))?;
        }
        if replaces == REPLACES {
            fs::rename(&partial, destination)
        } else {
            fs::hard_link(&partial, destination)
        }
    };
    let stored = store();
    // It was renamed, or never created.
    let _ = fs::remove_file(&partial);
    match stored {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            Err(Error::Failed(format!("{} exists; --force replaces it", destination.display())))
        }
        stored => {
            stored.map(|()| 0).map_err(Error::io(format!("cannot write {}", destination.display())))
        }
    }
}
