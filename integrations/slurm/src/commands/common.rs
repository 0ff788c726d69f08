//! Options that several commands have.

use crate::{
    cluster::{Cluster, login, user_name},
    error::{Error, invalid, print},
    request::check_clusters,
    selection,
    syntax::options::{self, Operands, Options, Table},
};
use nix::unistd::Uid;
use std::ffi::OsString;

/// The release whose output this is. Open MPI reads the numbers.
pub(super) const VERSION: &str = "22.05.8";

/// Answers `--help` with `usage` and the options of the first two tables, and `--version`.
pub(super) fn parse(
    usage: &str,
    tables: &[Table],
    arguments: &[OsString],
    operands: Operands,
) -> Result<Options, Error> {
    let options = Options::parse(tables, arguments, operands)?;
    if options.has("version") {
        print(&format!("slurm {VERSION}\n"))?;
        return Err(Error::Exit(0));
    }
    if !options.has("help") {
        check_clusters(&options)?;
        return Ok(options);
    }
    let mut text = format!(
        "Usage: {usage}\n\nHeadroom's version of Slurm's command. These options work as in Slurm:\n"
    );
    let mut entries: Vec<_> =
        tables.iter().take(2).flat_map(|table| table.split_whitespace()).collect();
    entries.sort_unstable();
    for entry in entries {
        let names = options::names(entry)
            .map(|name| format!("{}{name}", if name.len() > 1 { "--" } else { "-" }));
        let value = [('=', " VALUE"), ('?', "[=VALUE]")]
            .into_iter()
            .find(|(mark, _)| entry.ends_with(*mark));
        text +=
            &format!("  {}{}\n", names.collect::<Vec<_>>().join(", "), value.unwrap_or_default().1);
    }
    print(&text)?;
    Err(Error::Exit(0))
}

/// The names of `--user` and `--me`.
pub(super) fn users(options: &Options) -> Vec<String> {
    let name =
        |text: &str| text.parse().map_or(text.to_owned(), |uid| user_name(Uid::from_raw(uid)));
    options.list("user").into_iter().map(name).chain(options.has("me").then(login)).collect()
}

/// Fails if `--partition` has a name that no job can have asked for.
pub(super) async fn check_partitions(options: &Options, cluster: &Cluster) -> Result<(), Error> {
    let names = options.list("partition");
    if names.is_empty() {
        return Ok(());
    }
    let known = selection::partitions(&cluster.nodes().await?);
    match names.into_iter().find(|name| !known.contains_key(*name)) {
        Some(name) => Err(invalid("partition", name)),
        None => Ok(()),
    }
}

/// Fails for a filter by something that jobs do not record. Without it, a script would act on all jobs.
pub(super) fn refuse_filters(options: &Options, names: &[&str]) -> Result<(), Error> {
    match names.iter().find(|name| options.has(name)) {
        Some(name) => Err(Error::Usage(format!(
            "Headroom cannot select jobs by --{name}, which it does not record; use --user or --name"
        ))),
        None => Ok(()),
    }
}

pub(super) fn no_operands(options: &Options) -> Result<(), Error> {
    options
        .operands
        .first()
        .map_or(Ok(()), |it| Err(Error::Usage(format!("Unrecognized option: {}", it.display()))))
}
