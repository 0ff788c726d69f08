//! `headroom secure`: closes a cluster that was open, or opens it again.

use std::path::PathBuf;

use clap::Args;
use headroom_allocator_service::state::registry::replace_lost_key;
use headroom_proto::v1::{Closing, SecureRequest, SecureResponse, Stranger};
use serde::Serialize;

use crate::client::{Client, Subject, Translate as _};
use crate::commands::members::{self, Row};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::render::output::Output;
use crate::state_dirs;

const OPEN: &str = "everybody who reaches the allocator gets in, and is root on all nodes";

/// Require authentication of callers from other machines
///
/// Shows who is connected, who else has called, and all keys, tokens and rights, and asks for confirmation. Connected
/// nodes become members over their open connections, and all tasks keep running.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom secure --warn      everybody gets in as before, and whom a closed cluster would refuse is listed
  headroom secure             close it
  headroom secure --off       open it again
  headroom secure --new-key   replace the cluster's key, which is lost")]
pub(crate) struct SecureArgs {
    /// Only list who would be refused
    #[arg(long, conflicts_with = "off")]
    warn: bool,
    /// Turn authentication off again
    #[arg(long)]
    off: bool,
    /// Replace a lost cluster key with that of this machine's allocator
    ///
    /// Every member needs a new invitation afterwards; its tasks keep running. If you have a backup of the key, use
    /// `headroom key restore` instead.
    #[arg(long, conflicts_with_all = ["warn", "off"])]
    new_key: bool,
    /// The allocator's state directory [default: /var/lib/headroom/allocator]
    #[arg(long, value_name = "DIR", requires = "new_key")]
    state_dir: Option<PathBuf>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl SecureArgs {
    /// Whether it is about files of this machine, whose allocator need not run.
    pub(crate) const fn is_local(&self) -> bool {
        self.new_key
    }
}

/// Lets this machine's allocator replace the cluster's key.
pub(crate) fn replace_key(args: &SecureArgs, output: Output) -> Result<(), Failure> {
    let own = || state_dirs::default_state_dir().join("allocator");
    let state_dir = args.state_dir.clone().unwrap_or_else(own);
    if !args.yes {
        confirm(
            "All members refuse the new key until each has joined again with a new `headroom invite`.",
            "Give the cluster's key up?",
        )?;
    }
    let key = replace_lost_key(&state_dir).map_err(|error| Failure::Usage(error.to_string()))?;
    let reported = serde_json::json!({ "state_dir": state_dir, "cluster": key.to_string() });
    output.either(&reported, || {
        "the allocator of this machine leads with its own key from its next start on; then let each member join again with `headroom invite`"
            .to_owned()
    })
}

#[derive(Serialize)]
struct Secured<'a> {
    closing: &'a str,
    members: Vec<String>,
    left_out: Vec<String>,
    strangers: Vec<Called>,
    /// They stay valid, whoever has made them while the cluster was open.
    credentials: Vec<Row>,
}

/// Somebody from another machine without a proof.
#[derive(Serialize)]
struct Called {
    address: String,
    what: String,
    connections: u64,
    #[serde(rename = "mended_by")]
    fixed_by: String,
}

impl From<Stranger> for Called {
    fn from(stranger: Stranger) -> Self {
        let Stranger { address, what, connections, hint, .. } = stranger;
        Self { address, what, connections, fixed_by: hint }
    }
}

pub(crate) async fn secure(
    args: &SecureArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let (closing, word) = match (args.off, args.warn) {
        (true, _) => (Closing::Open, "open"),
        (_, true) => (Closing::Warn, "warn"),
        _ => (Closing::Closed, "closed"),
    };
    let state = members::state(client, "cannot list callers").await?;
    let preview = ask(client, closing, true).await?;
    let show = |answer: SecureResponse| Secured {
        closing: word,
        members: answer.members,
        left_out: answer.left_out,
        strangers: state.strangers.iter().cloned().map(Called::from).collect(),
        credentials: members::rows(state.clone()),
    };
    match (closing, state.closing()) {
        _ if args.yes => {}
        (Closing::Closed, _) => confirm(&describe(&show(preview)), "Close the cluster?")?,
        (Closing::Warn, Closing::Closed) => {
            confirm(&format!("The cluster is closed, and --warn opens it: {OPEN}."), "Open it?")?;
        }
        _ => {}
    }
    let done = show(ask(client, closing, false).await?);
    output.either(&done, || match closing {
        Closing::Open => OPEN.to_owned(),
        Closing::Warn => format!(
            "{}\nNobody is refused yet. Repeat this to see who else calls; `headroom secure` closes the cluster.",
            describe(&done)
        ),
        _ => format!("the cluster is closed, and tasks run on; members: {}\n{}", list(&done.members), details(&done)).trim_end().to_owned(),
    })
}

/// `preview`: nothing changes, and the answer says what would.
async fn ask(client: &Client, closing: Closing, preview: bool) -> Result<SecureResponse, Failure> {
    let request = SecureRequest { closing: closing.into(), preview };
    let answer = client.access().secure(request).await;
    let answer = answer.map_err(|status| {
        client.failure("cannot change the cluster's authentication", &status, Subject::Nothing)
    });
    answer.map(tonic::Response::into_inner)
}

fn describe(secured: &Secured<'_>) -> String {
    format!("Members: {}\n{}", list(&secured.members), details(secured)).trim_end().to_owned()
}

fn details(secured: &Secured<'_>) -> String {
    let mut text = String::new();
    if !secured.credentials.is_empty() {
        text += "These stay valid. On an open cluster anybody can create them; `headroom revoke` those that you don't know:\n";
        text.extend(secured.credentials.iter().map(|row| format!("  {row}\n")));
    }
    if !secured.left_out.is_empty() {
        text += "Refused until you do something:\n";
        text.extend(secured.left_out.iter().map(|line| format!("  {line}\n")));
    }
    if !secured.strangers.is_empty() {
        text += "Called recently without a key or token:\n";
        text.extend(secured.strangers.iter().map(|called| {
            let Called { address, what, fixed_by, .. } = called;
            format!("  {address}  {what}: `{fixed_by}`\n")
        }));
    }
    text
}

fn list(names: &[String]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}
