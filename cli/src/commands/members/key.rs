//! `headroom key`: saves and restores the cluster's key.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use headroom_allocator_service::state::registry::restore_key;
use headroom_tls::Key;

use crate::failure::Failure;
use crate::render::output::Output;
use crate::state_dirs;

/// Back up or restore the cluster's key
///
/// Without this key, a new allocator cannot lead the cluster. Backups of the registry do not contain it.
#[derive(Debug, Args)]
pub(crate) struct KeyArgs {
    #[command(subcommand)]
    command: KeyCommand,
}

#[derive(Debug, Subcommand)]
enum KeyCommand {
    /// Copy the key of this machine's allocator to a file that only you can read
    Save {
        file: PathBuf,
        #[command(flatten)]
        place: Place,
    },
    /// Restore the key of this machine's allocator from a file; it takes effect at the next start
    Restore {
        file: PathBuf,
        #[command(flatten)]
        place: Place,
    },
}

#[derive(Debug, Args)]
struct Place {
    /// The allocator's state directory [default: /var/lib/headroom/allocator]
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
}

pub(crate) fn key(args: &KeyArgs, output: Output) -> Result<(), Failure> {
    let (KeyCommand::Save { place, file } | KeyCommand::Restore { place, file }) = &args.command;
    let directory = place.state_dir.clone();
    let directory = directory.unwrap_or_else(|| state_dirs::default_state_dir().join("allocator"));
    let own = directory.join("cluster.key");
    let (key, to) = match &args.command {
        KeyCommand::Save { .. } => {
            let key = load(&own, "the allocator makes its key at its first start")?;
            if fs::exists(file).unwrap_or(true) {
                return Err(Failure::Usage(format!("{} exists; name a new file", file.display())));
            }
            key.save(file).map_err(failed)?;
            (key, file)
        }
        KeyCommand::Restore { .. } => {
            let key = load(file, "name the file that `headroom key save` has written")?;
            restore_key(&directory, &key).map_err(failed)?;
            (key, &own)
        }
    };
    let reported = serde_json::json!({ "file": to, "cluster": key.fingerprint().to_string() });
    output.either(&reported, || {
        format!("{} has the key of cluster {}", to.display(), key.fingerprint())
    })
}

fn load(file: &Path, advice: &str) -> Result<Key, Failure> {
    let source = io::Error::from(io::ErrorKind::NotFound);
    let missing = || failed(format_args!("{}: {source}; {advice}", file.display()));
    Key::load(file).map_err(failed)?.ok_or_else(missing)
}

fn failed(fault: impl std::fmt::Display) -> Failure {
    Failure::Usage(fault.to_string())
}
