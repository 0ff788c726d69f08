//! The allocator as a program: `headroom allocator`.

use crate::daemon::{boxed::serve, join};
use anyhow::Context as _;
use headroom_allocator_service::config::{Config, Overrides};
use headroom_server::log;
use tokio::signal::unix::{SignalKind, signal};

/// The command line.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    overrides: Overrides,
    /// Join a cluster first: read an invitation of `headroom invite --allocator` from standard input
    #[arg(long)]
    join: bool,
}

/// Runs until SIGTERM or SIGINT.
///
/// # Errors
/// The settings are invalid, or the allocator can't start or go on.
pub fn run(flags: &Arguments) -> anyhow::Result<()> {
    let mut config = Config::load(&flags.overrides)?;
    log::init(&config.log)?;
    if let Err(error) = headroom_server::descriptors::raise() {
        tracing::warn!("cannot raise the limit on descriptors: {error}");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(async {
        if flags.join {
            join::join(&config).await?;
        }
        config.complete()?;
        let mut terminate = signal(SignalKind::terminate()).context("SIGTERM")?;
        let mut interrupt = signal(SignalKind::interrupt()).context("SIGINT")?;
        log::reopen_on_hangup().context("SIGHUP")?;
        let shutdown = async move {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        };
        let served = serve(config, Box::pin(shutdown)).await;
        // The text of each error has its sources.
        served.map_err(|error| anyhow::Error::msg(error.to_string()))
    })
}
