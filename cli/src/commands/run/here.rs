//! `--here`: the task runs on this machine, in this directory, with this environment.

use std::env;

use super::plan::Plan;
use crate::client::Client;
use crate::constraint::on_node;
use crate::failure::Failure;
use crate::retry::Retries;
use crate::this_machine;

/// Ties the task to this machine.
pub(super) async fn stay(plan: &mut Plan, client: &Client) -> Result<(), Failure> {
    let here = Retries::default().call(|| this_machine::find(client)).await?;
    let directory = env::current_dir()
        .map_err(|source| Failure::Io { action: "cannot find this directory", source })?;
    let directory = directory.into_os_string().into_string().map_err(|directory| {
        Failure::Usage(format!("--here: the name of {} is not valid UTF-8", directory.display()))
    })?;
    plan.stay(on_node(here.hostname), directory);
    Ok(())
}
