//! `headroom slurm`, and Slurm's commands as links to this program.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use headroom_client::Allocators;
use headroom_slurm::{COMMANDS, Installed, Watchdog};
use serde_json::json;

use crate::failure::Failure;
use crate::render::output::{self, Output};
use crate::sign_in;
use crate::watchdog;

/// Run Dask, Nextflow, Snakemake and other clients of Slurm on the cluster
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom slurm install                  then sbatch, squeue, srun and the others work
  headroom slurm sbatch --wrap hostname   one of them, without the links")]
pub(crate) struct SlurmArgs {
    #[command(subcommand)]
    command: SlurmCommand,
}

#[derive(Debug, Subcommand)]
enum SlurmCommand {
    /// Create links to this program with the names of Slurm's commands
    Install {
        /// Directory for the links [default: ~/.local/bin]
        #[arg(value_name = "DIR")]
        directory: Option<PathBuf>,
    },
}

/// Runs `sbatch ...` or `headroom slurm sbatch ...`, and returns the exit code. `None`: it is another command.
pub(crate) fn run_command(arguments: &[OsString]) -> Option<u8> {
    let link = Path::new(arguments.first()?).file_name()?.to_str()?;
    let (name, rest) = match arguments {
        [_, rest @ ..] if COMMANDS.contains(&link) => (link, rest),
        [_, slurm, name, rest @ ..] if slurm == "slurm" => (name.to_str()?, rest),
        _ => return None,
    };
    if !headroom_slurm::has_command(name) {
        return None;
    }
    if headroom_slurm::owns_job(name)
        && address().is_ok_and(|it| watchdog::start(&it, watchdog::ATTEMPTS_WITHOUT_LEASE))
    {
        return Some(0);
    }
    let watchdog = Watchdog { watch: watchdog::watch, dismiss: watchdog::dismiss };
    Some(headroom_slurm::run(name, rest, address, watchdog))
}

fn address() -> Result<Allocators, String> {
    let given = env::var("HEADROOM_ADDRESS").ok().filter(|address| !address.is_empty());
    let given = given.map(|it| it.parse().map_err(|error| format!("HEADROOM_ADDRESS: {error}")));
    sign_in::resolve(given.transpose()?).map_err(|failure| failure.to_string())
}

pub(crate) fn slurm(args: &SlurmArgs, output: Output) -> Result<(), Failure> {
    let SlurmCommand::Install { directory } = &args.command;
    let binary = env::current_exe()
        .map_err(|source| Failure::Io { action: "cannot find this program", source })?;
    let Installed { directory, is_on_path, other_slurm } =
        headroom_slurm::install(&binary, directory.as_deref()).map_err(|error| Failure::Call {
            action: "cannot install Slurm's commands",
            message: error.to_string(),
        })?;
    if let Some(other) = &other_slurm {
        output::note(format_args!(
            "headroom: {} is another Slurm's; the first one on the PATH counts",
            other.display()
        ));
    }
    let record = json!({ "directory": directory.to_string_lossy(), "commands": COMMANDS, "is_on_path": is_on_path });
    output.either(&record, || {
        let (names, directory) = (COMMANDS.join(", "), directory.display());
        let next = if is_on_path {
            String::new()
        } else {
            format!("\nto use them: export PATH=\"{directory}:$PATH\"")
        };
        format!("{directory} has {names}{next}")
    })
}
