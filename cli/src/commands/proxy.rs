//! `headroom proxy`: lets programs that speak only http reach a closed cluster.
//!
//! It listens on loopback beside them, serves its own user alone, and passes their requests on to the
//! leader, encrypted and with a key.

mod connection;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;

use clap::Args;
use headroom_client::Allocators;
use headroom_server::callers::Callers;
use headroom_server::connections::{Incoming, Listener, Table, no_more};
use headroom_server::descriptors;
use tokio::net::{TcpListener, lookup_host};
use tokio_stream::StreamExt as _;

use crate::failure::Failure;
use crate::render::output::Output;
use crate::sign_in;
use crate::signals::Signals;
use connection::Passage;

/// Descriptors that are no connections. Each client needs two.
const RESERVED: usize = 32;

/// Run a local proxy, so that plain HTTP clients can reach a closed cluster
///
/// It listens on this machine, serves only the user that started it, and follows the leading allocator. Frameworks
/// take its address as their Mesos master.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom proxy &                              with your own rights, after `headroom join`
  python3 framework.py 127.0.0.1:5050
  headroom proxy --address node1 --credential spark.json --ca cluster.pem
                                                with those of a framework")]
pub(crate) struct ProxyArgs {
    /// Loopback address to listen on
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:5050")]
    listen: SocketAddr,
    /// Authenticate as a framework, with the file that `headroom token create` printed
    #[arg(long, value_name = "FILE")]
    credential: Option<PathBuf>,
    /// The cluster's certificate, as `headroom ca` prints it [default: that of HEADROOM_CA, or of the
    /// cluster that you have joined]
    #[arg(long, value_name = "FILE", requires = "credential")]
    ca: Option<PathBuf>,
}

pub(crate) async fn proxy(
    args: &ProxyArgs,
    allocators: &Allocators,
    output: Output,
) -> Result<(), Failure> {
    if !args.listen.ip().is_loopback() {
        let fault =
            "the proxy passes your rights on, so it listens only on this machine: 127.0.0.1:PORT";
        return Err(Failure::Usage(fault.to_owned()));
    }
    let allocators = match &args.credential {
        Some(file) => sign_in::with_credential(allocators, file, args.ca.as_deref())?,
        None => allocators.clone(),
    };
    let (socket, own) = listen(args.listen, &allocators).await?;
    // Where the system refuses, there are fewer clients.
    let _ = descriptors::raise();
    let listener = Listener { socket, callers: Callers::of(own) };
    let table = Table::new(|| (descriptors::bound().saturating_sub(RESERVED) / 2).max(1));
    let incoming = Incoming::new(vec![listener], no_more(), None, table, Arc::new(|| true));
    let (mut signals, _third_signal) = Signals::listen()?;
    let reported = serde_json::json!({ "address": own.to_string() });
    output.either(&reported, || format!("http://{own} leads to {allocators}; Ctrl-C stops it"))?;
    let serving = async {
        let mut incoming = pin!(incoming);
        while let Some(Ok(connection)) = incoming.next().await {
            tokio::spawn(connection::serve(connection, Passage::new(allocators.clone(), own)));
        }
    };
    tokio::select! {
        () = serving => {}
        _ = signals.next() => {}
    }
    Ok(())
}

async fn listen(
    at: SocketAddr,
    allocators: &Allocators,
) -> Result<(TcpListener, SocketAddr), Failure> {
    let failed =
        |source| Failure::Io { action: "cannot listen at the address of --listen", source };
    let socket = TcpListener::bind(at).await.map_err(failed)?;
    let own = socket.local_addr().map_err(failed)?;
    if leads_to(allocators, own).await {
        let fault =
            format!("{own} is this proxy itself; name the cluster's allocators: --address HOST");
        return Err(Failure::Usage(fault));
    }
    Ok((socket, own))
}

/// Whether the way to the allocators ends at `own`. It does if the variable for the proxy's clients is
/// set for the proxy, too.
async fn leads_to(allocators: &Allocators, own: SocketAddr) -> bool {
    let found = lookup_host(allocators.place()).await;
    found.is_ok_and(|mut found| found.any(|place| place == own))
}
