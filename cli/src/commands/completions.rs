//! `headroom completions`: what a shell loads, and its questions while somebody types.

mod names;

use std::env;

use clap::Args;
use clap_complete::Shell;
use clap_complete::env::{CompleteEnv, Shells};

use crate::failure::Failure;
use crate::render::output::Output;

/// A shell asks by this variable, which names it.
const VARIABLE: &str = "HEADROOM_COMPLETE";
const PROGRAM: &str = "headroom";

/// Print a completion script for a shell
///
/// It also completes names of tasks, nodes, frameworks and roles.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom completions bash > /etc/bash_completion.d/headroom
  headroom completions zsh  > ~/.zfunc/_headroom
  headroom completions fish > ~/.config/fish/completions/headroom.fish")]
pub(crate) struct CompletionsArgs {
    shell: Shell,
}

/// Answers a shell's question and ends the process, if there is one. There must be no other thread yet.
pub(crate) fn answer() {
    if env::var_os(VARIABLE).is_some() {
        CompleteEnv::with_factory(names::command).var(VARIABLE).complete();
    }
}

pub(crate) fn completions(args: &CompletionsArgs, output: Output) -> Result<(), Failure> {
    let script = script(args.shell)
        .map_err(|source| Failure::Io { action: "cannot write the script", source })?;
    let record = serde_json::json!({ "shell": args.shell.to_string(), "script": script });
    output.either(&record, || script.trim_end().to_string())
}

/// The script asks the program that stands there when a shell loads it, because what they say to each other
/// can change with each release.
fn script(shell: Shell) -> std::io::Result<String> {
    let script = match shell {
        Shell::Bash => format!("source <({VARIABLE}=bash {PROGRAM})"),
        Shell::Fish => format!("{VARIABLE}=fish {PROGRAM} | source"),
        Shell::Zsh => format!(
            "#compdef {PROGRAM}\nsource <({VARIABLE}=zsh {PROGRAM})\n\
             [[ $funcstack[1] != _{PROGRAM} ]] || _clap_dynamic_completer_{PROGRAM} \"$@\""
        ),
        other => {
            let mut script = Vec::new();
            if let Some(shell) = Shells::builtins().completer(&other.to_string()) {
                shell.write_registration(VARIABLE, PROGRAM, PROGRAM, PROGRAM, &mut script)?;
            }
            String::from_utf8_lossy(&script).into_owned()
        }
    };
    Ok(script)
}
