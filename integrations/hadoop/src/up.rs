//! Starts YARN, or manages the one that a former process has started.

use std::net::ToSocketAddrs as _;

use headroom_client::Client;

use crate::configuration;
use crate::daemon::{self, HOST};
use crate::directory::Directory;
use crate::download;
use crate::error::YarnError;
use crate::hadoop::Hadoop;
use crate::java;
use crate::notice::Notice;
use crate::running::Running;
use crate::scheduler::{Scheduler, is_known};
use crate::settings::Settings;

/// Manages YARN until it is ended. If this future is dropped, YARN runs on.
///
/// # Errors
/// YARN cannot start, or the allocator refuses a call.
pub async fn up(
    client: &Client,
    settings: &Settings,
    say: &dyn Fn(Notice),
) -> Result<(), YarnError> {
    let directory = &settings.directory;
    let _lock = directory.lock()?;
    let former = former(client, directory).await?;
    let is_new = former.is_none();
    let running = match former {
        Some(running) => running,
        None => prepare(settings, say).await?,
    };
    let mut scheduler = Scheduler::new(client, settings, running, say);
    let ended = scheduler.run().await;
    if ended.is_err() && is_new && !scheduler.has_served() {
        scheduler.framework().teardown().await;
        directory.clear()?;
    }
    ended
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
    directory.clear()?;
    Ok(None)
}

/// Finds Java and Hadoop, and writes the configuration.
async fn prepare(settings: &Settings, say: &dyn Fn(Notice)) -> Result<Running, YarnError> {
    let (directory, port, hostname) = (&settings.directory, settings.port, &settings.hostname);
    if (hostname.as_str(), port).to_socket_addrs().is_err() {
        return Err(YarnError::NoAddress { hostname: hostname.clone() });
    }
    let java = java::find()?;
    let fetched = directory.hadoop();
    if settings.hadoop_home.is_none() {
        download::fetch(&fetched, say).await?;
    }
    let hadoop = Hadoop::at(settings.hadoop_home.as_ref().unwrap_or(&fetched))?;
    let ports = configuration::ports(port);
    if let Some(taken) = ports.clone().find(|port| !daemon::is_free(*port)) {
        return Err(YarnError::PortTaken { port: taken, first: port, last: *ports.end() });
    }
    configuration::write(directory, &hadoop.classpath(","), HOST, port)?;
    let classpath = format!("{}:{}", directory.configuration().display(), hadoop.classpath(":"));
    let url = format!("http://{HOST}:{port}");
    Ok(Running { framework_id: String::new(), url, java, classpath })
}
