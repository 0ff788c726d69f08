//! `headroom registry`: saves, checks and copies the allocators' registry.

mod files;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use headroom_allocator::jobs::backup::{Contents, LiveJob};
use headroom_allocator::state::registry::access::{ANY_ADDRESS, AccessReport};
use headroom_allocator::state::registry::transfer::{self, Place, Summary, TransferError};
use headroom_client::Allocators;
use headroom_proto::v1::{AccessState, CopyRegistryRequest, Granted};
use serde::Serialize;
use serde_json::json;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::members::{Row, rows};
use crate::output::Output;

/// Maximum number of nodes, and of jobs, that a restore names; `--json` has all.
const MAX_NAMED: usize = 20;

/// Back up, restore, check or move the allocators' registry
#[derive(Debug, Args)]
#[command(after_help = "\
A place is a state directory, the zk:// URL of an ensemble, or a file. The name of a new file ends in
.jsonl, .json or .gz, which compresses it.
The files of the store are in a directory beside it, whose name ends in .files.
All but `save` need the allocators to be stopped.

Examples:
  headroom registry save backup.jsonl
  headroom registry restore backup.jsonl /var/lib/headroom/allocator --replace
  headroom registry check /var/lib/headroom/allocator
  headroom registry copy /var/lib/headroom/allocator zk://10.0.0.1,10.0.0.2,10.0.0.3/headroom")]
pub(crate) struct RegistryArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Save the registry of the running cluster to a file
    Save {
        /// Backup file: .jsonl, .json or .gz
        file: Place,
        /// Overwrite an existing file
        #[arg(long)]
        replace: bool,
        /// Leave out the files of the store: inputs, results and checkpoints
        #[arg(long)]
        without_files: bool,
    },
    /// Check that an allocator can load a registry, and count its records
    Check {
        /// State directory, backup file or zk:// URL
        place: Place,
    },
    /// Copy a registry to another location, or restore it from a backup
    #[command(visible_alias = "restore")]
    Copy {
        /// State directory, backup file or zk:// URL
        from: Place,
        /// Destination, in the same form
        to: Place,
        /// Overwrite an existing registry
        #[arg(long)]
        replace: bool,
        /// Leave out the files of the store: inputs, results and checkpoints
        #[arg(long)]
        without_files: bool,
        /// For a zk:// URL: the state directory of one of its allocators, which has or gets the files
        #[arg(long, value_name = "DIR", conflicts_with = "without_files")]
        files: Option<PathBuf>,
    },
}

pub(crate) async fn registry(
    args: &RegistryArgs,
    address: &Allocators,
    output: Output,
) -> Result<(), Failure> {
    let (place, done, summary) = match &args.action {
        Action::Save { file, replace, .. } => {
            (file, "has it now", save(file, *replace, address).await?)
        }
        Action::Check { place } => (place, "is sound", transfer::check(place).await),
        Action::Copy { from, to, replace, .. } => {
            (to, "has it now", transfer::copy(from, to, *replace).await)
        }
    };
    let unusable = |message| Failure::Call { action: "cannot use the registry", message };
    let Summary { epoch, records, access, content, is_paused } =
        summary.map_err(|error| unusable(error.to_string()))?;
    let Contents { live_jobs, files: named } =
        Contents::of(&content).map_err(|error| unusable(error.to_string()))?;
    let mut record = json!({ "place": place.to_string(), "epoch": epoch, "records": records });
    let copied = match &args.action {
        Action::Save { file, without_files: false, .. } => {
            files::save(&named, address, file).await?
        }
        Action::Copy { from, to, without_files: false, files, .. } => {
            files::copy(&named, (from, to), files.as_deref()).await?
        }
        _ => files::Copied::default(),
    };
    record["files"] = json!(copied);
    let paused = if is_paused { live_jobs } else { Vec::new() };
    record["paused_jobs"] = json!(paused);
    let counts: Vec<_> = records.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
    let counts = if counts.is_empty() { "none".to_owned() } else { counts.join(", ") };
    let restored = access.map(Restored::from);
    if let Some(restored) = &restored {
        record["access"] = json!(restored);
    }
    let access = restored.map(|restored| restored.describe()).unwrap_or_default();
    let (copied, paused) = (copied.describe(), describe_paused(&paused));
    output.either(&record, || {
        format!("{place} {done}: epoch {epoch}; records: {counts}{copied}{access}{paused}")
    })
}

fn describe_paused(jobs: &[LiveJob]) -> String {
    if jobs.is_empty() {
        return String::new();
    }
    let line = |job: &LiveJob| {
        format!(
            "\n  {}",
            crate::table::clean(&format!("{} {}/{}", job.number, job.owner, job.name))
        )
    };
    let mut text: String = jobs.iter().take(MAX_NAMED).map(line).collect();
    if jobs.len() > MAX_NAMED {
        text += &format!("\n  and {} more jobs", jobs.len() - MAX_NAMED);
    }
    format!(
        "\nThese jobs may have run since the backup, so they start no tasks until `headroom job resume JOB`:{text}"
    )
}

/// Who gets in after a restore.
#[derive(Serialize)]
struct Restored {
    closed: bool,
    stays_closed: bool,
    returning: Vec<Row>,
    lost: Vec<Row>,
    members_port: Option<String>,
}

impl From<AccessReport> for Restored {
    fn from(report: AccessReport) -> Self {
        let is_new = |name: &String| {
            report.regranted.contains(name) || report.returning.iter().any(|it| it.name == *name)
        };
        let grants = report.grants.iter().filter(|(name, _)| is_new(name));
        let grants =
            grants.map(|(name, grant)| Granted { name: name.clone(), grant: Some(grant.clone()) });
        let grants = grants.collect();
        let list =
            |members, grants| rows(AccessState { members, grants, ..AccessState::default() });
        let mut lost = list(report.lost, Vec::new());
        lost.iter_mut().for_each(|row| row.rights.clear());
        Self {
            closed: report.is_closed,
            stays_closed: report.stays_closed,
            returning: list(report.returning, grants),
            lost,
            members_port: report.members_port,
        }
    }
}

impl Restored {
    /// Lines that each begin with a line break.
    fn describe(&self) -> String {
        let mut text = String::from(match (self.closed, self.stays_closed) {
            (true, true) => {
                "\nThe backup is of an open cluster. This one stays closed, and keeps its nodes' keys; \
                             `headroom secure --off` opens it."
            }
            (true, false) => "",
            (false, _) => {
                "\nThis cluster is not closed: if the allocator listens on an address that other machines \
                           reach, everybody there is an operator until `headroom secure`."
            }
        });
        match self.members_port.as_deref() {
            Some(ANY_ADDRESS) => {
                text += "\nThe allocator will listen for members at this machine's address."
            }
            Some(address) => {
                text += &format!("\nThe allocator will listen for members at {address}.")
            }
            None => {}
        }
        text += &section(
            "These have access or rights again; `headroom revoke` those that were revoked after the backup:",
            &self.returning,
        );
        text + &section(
            "These are not in the backup, and need a new invitation or token:",
            &self.lost,
        )
    }
}

fn section(heading: &str, rows: &[Row]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let (nodes, others): (Vec<_>, Vec<_>) = rows.iter().partition(|row| row.kind == "node");
    let named = others.iter().chain(nodes.iter().take(MAX_NAMED));
    let mut text: String = named.map(|row| format!("\n  {row}")).collect();
    if nodes.len() > MAX_NAMED {
        text += &format!("\n  and {} more nodes", nodes.len() - MAX_NAMED);
    }
    format!("\n{heading}{text}")
}

async fn save(
    file: &Place,
    replace: bool,
    address: &Allocators,
) -> Result<Result<Summary, TransferError>, Failure> {
    let Place::File(path) = file else {
        return Err(Failure::Usage(format!(
            "{file} is no file whose name ends in .jsonl, .json or .gz"
        )));
    };
    let client = Client::connect(address).await?;
    let copied = client.operator().copy_registry(CopyRegistryRequest {}).await;
    let copied =
        copied.map_err(|e| client.failure("cannot copy the registry", &e, Subject::Nothing))?;
    Ok(transfer::save(&copied.into_inner().content, path, replace))
}
