//! Errors, in the forms and with the exit codes that Slurm's clients expect.

use crate::session_link::LinkError;
use std::io::{self, Write as _};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    UnknownOption(String),
    #[error("{0}")]
    Failed(String),
    #[error("Invalid job id specified")]
    UnknownJob,
    /// Clients know the beginning, and try again later.
    #[error("Unable to contact slurm controller (connect failure)\n{0}")]
    Unreachable(String),
    #[error("the connection to its node broke")]
    ConnectionBroke,
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("{action}: {source}")]
    Io { action: String, source: io::Error },
    /// The command has printed what there is to say, such as its help.
    #[error("exit code {0}")]
    Exit(u8),
}

impl Error {
    pub(crate) fn io(action: impl ToString) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action: action.to_string(), source }
    }

    /// Prints the error, and returns the exit code.
    pub(crate) fn report(&self, command: &str) -> u8 {
        let submits = matches!(command, "salloc" | "sbatch" | "srun");
        let own = format!("{command}: error: ");
        let first = match (self, command) {
            (Self::Exit(code), _) => return *code,
            (Self::Io { source, .. }, _) if source.kind() == io::ErrorKind::BrokenPipe => return 0,
            (Self::UnknownOption(_), _) => format!("{command}: "),
            (Self::Unreachable(_) | Self::UnknownJob, "squeue" | "scontrol") => {
                "slurm_load_jobs error: ".into()
            }
            (Self::Unreachable(_), "sinfo") => "slurm_load_partitions: ".into(),
            (Self::Unreachable(_), "sbatch") => format!("{own}Batch job submission failed: "),
            _ => own.clone(),
        };
        let mut text = first + &self.to_string().replace('\n', &format!("\n{own}"));
        if matches!(self, Self::UnknownOption(_)) {
            text += &format!("\nTry \"{command} --help\" for more information");
        }
        note(&text);
        if submits && matches!(self, Self::Usage(_) | Self::UnknownOption(_)) { 255 } else { 1 }
    }
}

/// Writes a line to standard error, in one piece. If that is closed, nobody is left to tell.
pub(crate) fn note(line: &str) {
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

pub(crate) fn print(text: &str) -> Result<(), Error> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(Error::io("cannot write"))
}

/// Slurm's message for an option whose value cannot be used.
pub(crate) fn invalid(name: &str, value: &str) -> Error {
    Error::Usage(format!("Invalid --{name} specification: {value:?}"))
}
