//! Asks before a step that cannot be undone.

use std::io::{self, IsTerminal as _};

use crate::failure::Failure;

pub(crate) fn confirm(text: &str, question: &str) -> Result<(), Failure> {
    eprintln!("{text}");
    if !io::stdin().is_terminal() {
        return Err(Failure::Usage("standard input is not a terminal; confirm with --yes".into()));
    }
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    let read = io::stdin().read_line(&mut answer);
    read.map_err(|source| Failure::Io { action: "cannot read the answer", source })?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::Usage("nothing was changed".into())),
    }
}
