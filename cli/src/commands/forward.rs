//! `headroom forward`: a port of this machine that leads to a port of a task. Each connection is a call of `Exec`.

use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

use clap::Args;
use headroom_proto::v1::{exec_input::Input, exec_start::Action};
use nix::libc;
use nix::sys::socket::{setsockopt, sockopt::Linger};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::client::Client;
use crate::exec_stream::{ExecStream, PIECE_BYTES, Piece};
use crate::failure::Failure;
use crate::render::output::{self, Output};
use crate::signals::Signals;
use crate::{commands::exec, render::table};

/// Further ones wait in the kernel. A node serves one user not many more.
const MAX_CONNECTIONS: usize = 32;

/// Reach a server in a task, such as Jupyter or TensorBoard, from this machine
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  headroom forward lab 8888           then open http://127.0.0.1:8888
  headroom forward train 7000:6006    port 7000 here leads to 6006 there
  headroom forward train 0:6006       any free port here

It runs until Ctrl-C, and follows the task if that starts again on another node.")]
pub(crate) struct ForwardArgs {
    /// Framework ID, if several frameworks have a task of that name
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    /// The address to listen on; whoever reaches it reaches the task's server
    #[arg(long, value_name = "IP", default_value_t = Ipv4Addr::LOCALHOST.into())]
    bind: IpAddr,
    /// Task ID, JOB/SERVICE, or a service of the Compose project in this directory
    #[arg(value_name = "TASK")]
    task: String,
    /// The port in the task, and the one here if that differs
    #[arg(value_name = "[LOCAL:]PORT")]
    ports: Ports,
}

#[derive(Clone, Copy, Debug)]
struct Ports {
    local: u16,
    remote: u16,
}

impl FromStr for Ports {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (local, remote) = text.split_once(':').unwrap_or((text, text));
        match (if local.is_empty() { Ok(0) } else { local.parse() }, remote.parse()) {
            (Ok(local), Ok(remote @ 1..)) => Ok(Self { local, remote }),
            _ => Err("write a port such as 8888, or two such as 9000:8888"),
        }
    }
}

pub(crate) async fn forward(
    args: &ForwardArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let Ports { local, remote } = args.ports;
    let (mut signals, _) = Signals::listen()?;
    // A refusal ends the command. The server itself may start later.
    drop(open(args, client).await?);
    let taken = |error| Failure::Call {
        action: "cannot listen",
        message: format!("port {local}: {error}; `0:{remote}` takes a free one"),
    };
    let listener = TcpListener::bind((args.bind, local)).await.map_err(taken)?;
    let address = listener.local_addr().map_err(taken)?;
    let record = json!({ "address": address.to_string(), "task_id": args.task, "port": remote });
    output
        .either(&record, || format!("http://{address} leads to port {remote} of {}", args.task))?;
    tokio::select! {
        () = serve(&listener, args, client) => {}
        _ = signals.next() => {}
    }
    Ok(())
}

async fn open(args: &ForwardArgs, client: &Client) -> Result<ExecStream, Failure> {
    let (task, framework) = exec::target(&args.task, args.framework.as_deref(), client).await?;
    ExecStream::open(client, (&task, &framework), Action::Connect(args.ports.remote.into())).await
}

async fn serve(listener: &TcpListener, args: &ForwardArgs, client: &Client) {
    let mut connections = JoinSet::new();
    let mut last_problem = None;
    let mut has_been_full = false;
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => {
                let Ok((socket, _)) = accepted else { continue };
                let args = args.clone();
                let client = client.clone();
                connections.spawn(async move { forward_connection(socket, &args, &client).await });
                if connections.len() == MAX_CONNECTIONS && !has_been_full {
                    has_been_full = true;
                    output::note(format_args!(
                        "headroom: {MAX_CONNECTIONS} connections are open; further ones wait until one is closed"
                    ));
                }
            }
            Some(Ok(done)) = connections.join_next() => {
                let problem = done.err().map(|failure| table::clean(&failure.to_string()));
                // A browser tries many times.
                if problem != last_problem && let Some(new) = &problem {
                    output::note(format_args!("headroom: {new}"));
                }
                last_problem = problem;
            }
        }
    }
}

async fn forward_connection(
    mut socket: TcpStream,
    args: &ForwardArgs,
    client: &Client,
) -> Result<(), Failure> {
    let _ = socket.set_nodelay(true);
    // Until the server has closed it, closing resets the connection: half of a download must not look whole.
    let _ = socket.set_zero_linger();
    // The streams of one HTTP/2 connection share a window, which a reader that has stopped would fill.
    let client = Client::connect(client.address()).await?;
    relay(&mut socket, open(args, &client).await?).await?;
    let _ = setsockopt(&socket, Linger, &libc::linger { l_onoff: 0, l_linger: 0 });
    Ok(())
}

async fn relay(socket: &mut TcpStream, mut stream: ExecStream) -> Result<(), Failure> {
    let input = stream.input();
    let (mut reader, mut writer) = socket.split();
    let send = async {
        let mut piece = vec![0; PIECE_BYTES];
        while let length @ 1.. = reader.read(&mut piece).await? {
            input.send(Input::Data(piece[..length].to_vec())).await;
        }
        input.send(Input::Closed(true)).await;
        std::future::pending::<std::io::Result<()>>().await
    };
    let receive = async {
        let mut errors = Vec::new();
        loop {
            match stream.next().await? {
                Piece::Stdout(data) if writer.write_all(&data).await.is_ok() => {}
                Piece::Stderr(data) => errors = data,
                Piece::Stdout(_) | Piece::ExitCode(0) => return Ok(()),
                Piece::ExitCode(_) => {
                    let text = String::from_utf8_lossy(&errors);
                    let text = text.trim().trim_start_matches("headroom: ");
                    let message =
                        if text.is_empty() { "the task has exited" } else { text }.to_owned();
                    return Err(Failure::Call { action: "cannot forward", message });
                }
            }
        }
    };
    tokio::select! {
        done = receive => done,
        _ = send => Ok(()),
    }
}
