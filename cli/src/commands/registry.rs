//! `headroom registry`: saves, checks and copies the allocators' registry.

mod files;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use headroom_allocator_service::{
    jobs::backup::{Contents, LiveJob},
    state::{
        registry::{
            KeyFile,
            access::{ANY_ADDRESS, AccessReport},
            transfer::{self, CopyOptions, Place, Summary},
        },
        store_claim::StoreClaim,
    },
};
use headroom_client::Allocators;
use headroom_proto::v1::{AccessState, CopyRegistryRequest, Granted};
use serde::Serialize;
use serde_json::json;

use crate::client::{Subject, Translate as _};

use crate::commands::members::{Row, rows};
use crate::failure::Failure;
use crate::render::output::Output;
use crate::retry;
use files::{FileReport, Wanted};

/// Maximum number of nodes, and of jobs, that a restore names; `--json` has all.
const MAX_NAMED: usize = 20;
/// While files are copied, the cluster replaces checkpoints and deletes results. `save` then takes the newer registry,
/// up to this many times in all.
const MAX_SAVE_ROUNDS: usize = 3;
const NOT_THE_OWNER: &str = "\nThis copy only reads the store's bucket, and keeps new files on the allocator's disk. \
     `headroom status` will show how to hand the bucket over to it.";

/// Back up, restore, check or move the allocators' registry
#[derive(Debug, Args)]
#[command(after_help = "\
A place is a state directory, the zk:// URL of an ensemble, or a file. The name of a new file ends in
.jsonl, .json or .gz, which compresses it.
The files of the store are in a directory beside it, whose name ends in .files.
If one that a job needs is missing or damaged, the exit code is 1.
All but `save` need the allocators to be stopped.

Examples:
  headroom registry save backup.jsonl
  headroom registry restore backup.jsonl /var/lib/headroom/allocator --replace
  headroom registry check /var/lib/headroom/allocator
  headroom registry copy /var/lib/headroom/allocator zk://10.0.0.1,10.0.0.2,10.0.0.3/headroom")]
pub(crate) struct RegistryArgs {
    #[command(subcommand)]
    action: Action,
    /// For a zk:// URL of a closed cluster: its key, from `headroom key save` [default: that of this machine's allocator]
    #[arg(long, global = true, value_name = "FILE")]
    key: Option<PathBuf>,
}

impl RegistryArgs {
    fn key(&self) -> Result<Option<KeyFile>, Failure> {
        if let Some(file) = &self.key {
            let missing = || Failure::Usage(format!("--key: there is no file {}", file.display()));
            return KeyFile::load(file).map_err(unusable)?.ok_or_else(missing).map(Some);
        }
        let state_dir = match &self.action {
            Action::Copy { files: Some(dir), .. }
            | Action::Copy { from: Place::Directory(dir), .. } => dir.clone(),
            _ => crate::state_dirs::default_state_dir().join("allocator"),
        };
        Ok(KeyFile::of_allocator(&state_dir))
    }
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
    /// Check that an allocator can load a registry, count its records, and verify its files
    Check {
        /// State directory, backup file or zk:// URL
        place: Place,
        /// Do not verify the files of the store
        #[arg(long)]
        without_files: bool,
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
    let (place, summary, report) = match &args.action {
        Action::Save { file, replace, without_files } => {
            let options = CopyOptions { replace: *replace, with_files: !without_files };
            let (summary, report) = save(file, options, address, output).await?;
            (file, summary, report)
        }
        Action::Check { place, without_files } => {
            let summary = transfer::check(place, args.key()?.as_ref()).await.map_err(unusable)?;
            let report = if *without_files {
                FileReport::default()
            } else {
                files::check(&wanted_from(place, &summary)?, place).await?
            };
            (place, summary, report)
        }
        Action::Copy { from, to, replace, without_files, files } => {
            let of_ensemble = files.clone().and_then(|dir| Place::Directory(dir).files());
            let source = from.existing_files().or_else(|| of_ensemble.clone());
            let options =
                CopyOptions { replace: *replace, with_files: !without_files && source.is_some() };
            let summary =
                transfer::copy(from, to, options, args.key()?.as_ref()).await.map_err(unusable)?;
            let wanted = wanted_from(from, &summary)?;
            let report = if *without_files {
                FileReport::default()
            } else {
                files::copy(&wanted, source, to.files().or(of_ensemble)).await?
            };
            if report.failure().is_none() && !wanted.named.is_empty() {
                files::mark_store(to)?;
            }
            (to, summary, report)
        }
    };
    print(&args.action, place, summary, &report, output)?;
    report.failure().map_or(Ok(()), Err)
}

fn unusable(error: impl std::fmt::Display) -> Failure {
    Failure::Call { action: "cannot use the registry", message: error.to_string() }
}

fn wanted(summary: &Summary) -> Result<Wanted, Failure> {
    let contents = Contents::of(&summary.content).map_err(unusable)?;
    Ok(Wanted { needed: Some(contents.needed_files), named: contents.files })
}

fn wanted_from(place: &Place, summary: &Summary) -> Result<Wanted, Failure> {
    let mut wanted = wanted(summary)?;
    if !place.has_all_files(&summary.content) {
        wanted.needed = None;
    }
    Ok(wanted)
}

fn print(
    action: &Action,
    place: &Place,
    summary: Summary,
    report: &FileReport,
    output: Output,
) -> Result<(), Failure> {
    let done = match action {
        Action::Check { .. } if report.failure().is_some() => "lacks files",
        Action::Check { .. } => "is sound",
        _ => "has it now",
    };
    let Summary { epoch, records, access, content, is_paused } = summary;
    let live_jobs = Contents::of(&content).map_err(unusable)?.live_jobs;
    let bucket =
        if access.is_some() && StoreClaim::of(&content).is_bucket() { NOT_THE_OWNER } else { "" };
    let mut record =
        json!({ "place": place.to_string(), "epoch": epoch, "records": records, "files": report });
    let paused = if is_paused { live_jobs } else { Vec::new() };
    record["paused_jobs"] = json!(paused);
    let counts: Vec<_> = records.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
    let counts = if counts.is_empty() { "none".to_owned() } else { counts.join(", ") };
    let restored = access.map(Restored::from);
    if let Some(restored) = &restored {
        record["access"] = json!(restored);
    }
    let access = restored.map(|restored| restored.describe()).unwrap_or_default();
    let files = report.describe();
    let paused = describe_paused(&paused);
    output.either(&record, || {
        format!("{place} {done}: epoch {epoch}; records: {counts}{files}{bucket}{access}{paused}")
    })
}

fn describe_paused(jobs: &[LiveJob]) -> String {
    if jobs.is_empty() {
        return String::new();
    }
    let line = |job: &LiveJob| {
        format!(
            "\n  {}",
            crate::render::table::clean(&format!("{} {}/{}", job.number, job.owner, job.name))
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
        text += &section("These have access or rights again:", &self.returning);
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
    mut options: CopyOptions,
    address: &Allocators,
    output: Output,
) -> Result<(Summary, FileReport), Failure> {
    let Place::File(path) = file else {
        return Err(Failure::Usage(format!(
            "{file} is no file whose name ends in .jsonl, .json or .gz"
        )));
    };
    let client = retry::connect_to_leader(address, output).await?;
    let mut report = FileReport::default();
    let mut round = 1;
    loop {
        let copied = client.operator().copy_registry(CopyRegistryRequest {}).await;
        let copied =
            copied.map_err(|e| client.failure("cannot copy the registry", &e, Subject::Nothing))?;
        let summary =
            transfer::save(&copied.into_inner().content, path, options).map_err(unusable)?;
        if !options.with_files {
            return Ok((summary, report));
        }
        let wanted = wanted(&summary)?;
        report = files::save(&wanted, &client, file, report).await?;
        if report.failure().is_none() || round == MAX_SAVE_ROUNDS {
            files::prune(wanted.named, path).await;
            return Ok((summary, report));
        }
        options.replace = true;
        round += 1;
    }
}
