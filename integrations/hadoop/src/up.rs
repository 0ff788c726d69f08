//! Starts YARN, or manages the one that a former process has started.

use headroom_client::Client;

use crate::directory::Directory;
use crate::error::YarnError;
use crate::joined::Joined;
use crate::notice::Notice;
use crate::one_machine::{self, OneMachine};
use crate::running::Running;
use crate::scheduler::{Scheduler, is_known};
use crate::settings::{Join, Machine, Settings, Store};
use crate::status::down;
use crate::view::is_live;

/// Manages a YARN on this machine until it is ended. If this future is dropped, YARN runs on.
///
/// # Errors
/// YARN cannot start, or the allocator refuses a call.
pub async fn up(
    client: &Client,
    settings: &Settings,
    machine: &Machine,
    say: &dyn Fn(Notice),
) -> Result<(), YarnError> {
    let directory = &settings.directory;
    let _lock = directory.lock()?;
    let former = former(client, directory).await?;
    let is_new = former.is_none();
    let running = match former {
        Some(running) if running.team.is_some() => return Err(another_runs(directory, &running)),
        Some(running) => running,
        None => one_machine::prepare(settings, machine, say).await?,
    };
    let form = OneMachine::new(settings, machine, &running, say);
    let mut scheduler = Scheduler::new(client, settings, form, running.manager(), running, say);
    let ended = scheduler.run().await;
    if ended.is_err() && is_new && !scheduler.form().has_served() {
        scheduler.framework().teardown().await;
        directory.clear(scheduler.running())?;
    }
    ended
}

/// Manages NodeManagers for a team's YARN until they are ended. If this future is dropped, they run on.
///
/// # Errors
/// The ResourceManager does not answer, NodeManagers cannot start, or the allocator refuses a call.
pub async fn join(
    client: &Client,
    settings: &Settings,
    join: &Join<impl Store>,
    say: &dyn Fn(Notice),
) -> Result<(), YarnError> {
    let directory = &settings.directory;
    let _lock = directory.lock()?;
    let former = former(client, directory).await?;
    if let Some(former) = &former
        && former.team.as_ref().is_none_or(|team| team.managers != join.team.managers)
    {
        return Err(another_runs(directory, former));
    }
    let form = Joined::new(client, settings, join, say).await?;
    let mut running = form.running();
    if let Some(former) = former {
        // Otherwise the containers of one application would run different programs.
        if former.software() != running.software() && has_tasks(client, &former).await? {
            return Err(YarnError::OtherSoftware { directory: directory.root().into() });
        }
        running.framework_id = former.framework_id;
        directory.save(&running)?;
    }
    let manager = form.manager();
    let mut scheduler = Scheduler::new(client, settings, form, manager, running, say);
    let ended = scheduler.run().await;
    // Another process may have taken the framework over, with its tasks.
    if ended.as_ref().is_err_and(|error| !matches!(error, YarnError::Client(_)))
        && let Err(error) = down(client, directory).await
    {
        say(Notice::Warning { message: error.to_string() });
    }
    ended
}

async fn has_tasks(client: &Client, running: &Running) -> Result<bool, YarnError> {
    let tasks = client.cluster(false).await?.tasks;
    Ok(tasks.iter().any(|task| task.framework_id == running.framework_id && is_live(task.state())))
}

fn another_runs(directory: &Directory, running: &Running) -> YarnError {
    YarnError::AnotherRuns { directory: directory.root().into(), url: running.url.clone() }
}

/// The YARN that a former process has started, unless somebody has ended it since.
async fn former(client: &Client, directory: &Directory) -> Result<Option<Running>, YarnError> {
    let running = match directory.running() {
        Err(YarnError::NotRunning { .. }) => return Ok(None),
        running => running?,
    };
    if is_known(client, &running.framework_id).await? {
        return Ok(Some(running));
    }
    directory.clear(&running)?;
    Ok(None)
}
