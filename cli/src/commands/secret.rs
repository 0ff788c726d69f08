//! `headroom secret`: values that only the tasks of a user's jobs get.

use std::io::{self, IsTerminal as _, Read as _};

use clap::{Args, Subcommand};
use headroom_proto::v1::{DeleteSecretRequest, ListSecretsRequest, SetSecretRequest};
use headroom_types::secrets::{MAX_SECRET_BYTES, check_name, check_value};
use nix::sys::termios::{LocalFlags, SetArg, tcgetattr, tcsetattr};
use serde_json::json;

use crate::client::Client;
use crate::duration;
use crate::failure::Failure;
use crate::render::output::{Output, Tone, cell};
use crate::user::current_user;

/// Store secrets that only the tasks of your jobs get
///
/// A job names one with --secret NAME, and its tasks find it in the variable NAME. No command shows a value.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom secret set HF_TOKEN < token.txt
  headroom run --secret HF_TOKEN python download.py")]
pub(crate) struct SecretArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Store or replace a secret. Its value is read from standard input, without the last line break
    Set {
        /// The name of the variable that tasks get
        name: String,
    },
    /// List the names of your secrets
    List,
    /// Delete a secret. Running tasks keep it, and the others of its jobs wait until it is stored again
    Delete {
        /// The secret's name
        name: String,
    },
}

pub(crate) async fn secret(
    args: &SecretArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    match &args.action {
        Action::Set { name } => set(name, client, output).await,
        Action::List => list(client, output).await,
        Action::Delete { name } => {
            let request = DeleteSecretRequest { name: name.clone(), login: current_user() };
            let deleted = client.secrets().delete_secret(request).await;
            deleted.map_err(|status| client.error("cannot delete the secret", &status))?;
            output.either(&json!({ "name": name }), || format!("deleted the secret {name}"))
        }
    }
}

async fn set(name: &str, client: &Client, output: Output) -> Result<(), Failure> {
    check_name(name).map_err(|error| Failure::Usage(error.to_string()))?;
    let read = read_value(name)
        .map_err(|source| Failure::Io { action: "cannot read the secret", source })?;
    let value = without_framing(&read);
    check_value(value).map_err(|error| Failure::Usage(error.to_string()))?;
    let request =
        SetSecretRequest { name: name.to_owned(), value: value.to_vec(), login: current_user() };
    let stored = client.secrets().set_secret(request).await;
    stored.map_err(|status| client.error("cannot store the secret", &status))?;
    output.either(&json!({ "name": name }), || {
        format!("stored the secret {name}; a job gets it with --secret {name}")
    })
}

/// Reads a little more than a secret may have. A terminal does not show what is typed.
fn read_value(name: &str) -> io::Result<Vec<u8>> {
    let input = io::stdin();
    if !input.is_terminal() {
        let mut value = Vec::new();
        input.take(2 * MAX_SECRET_BYTES as u64).read_to_end(&mut value)?;
        return Ok(value);
    }
    let shown = tcgetattr(&input)?;
    let mut hidden = shown.clone();
    hidden.local_flags.remove(LocalFlags::ECHO);
    hidden.local_flags.insert(LocalFlags::ECHONL);
    tcsetattr(&input, SetArg::TCSANOW, &hidden)?;
    eprint!("Value of {name}, in one line: ");
    let mut line = String::new();
    let read = input.read_line(&mut line);
    // Further lines of a paste must not reach the shell.
    tcsetattr(&input, SetArg::TCSAFLUSH, &shown)?;
    read.map(|_| line.into_bytes())
}

/// Editors and `echo` add a line break, and some a byte order mark.
fn without_framing(value: &[u8]) -> &[u8] {
    let value = value.strip_prefix("\u{feff}".as_bytes()).unwrap_or(value);
    value.strip_suffix(b"\r\n").or(value.strip_suffix(b"\n")).unwrap_or(value)
}

async fn list(client: &Client, output: Output) -> Result<(), Failure> {
    let listed = client.secrets().list_secrets(ListSecretsRequest { login: current_user() }).await;
    let listed = listed.map_err(|status| client.error("cannot list your secrets", &status))?;
    let secrets = listed.into_inner().secrets;
    if output.json {
        let rows =
            secrets.iter().map(|it| json!({ "name": it.name, "since_unix_s": it.since_unix_s }));
        return output.json(&json!({ "secrets": rows.collect::<Vec<_>>() }));
    }
    if secrets.is_empty() {
        return output.line("you have no secrets; `headroom secret set NAME` stores one");
    }
    let mut table = output.table(&["NAME", "AGE"]);
    for secret in &secrets {
        let age = duration::since(secret.since_unix_s);
        table.add_row([cell(&secret.name, Tone::Strong), cell(age, Tone::Faint)]);
    }
    output.line(table)
}
