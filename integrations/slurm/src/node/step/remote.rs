//! Starts a node's part of a step through that node's runner, and carries its streams.

use super::layout::{PART_VARIABLE, Part};
use crate::{
    error::note,
    node::{
        connection::{CHUNK_BYTES, Connection, Message},
        job_dir::Allocation,
    },
    spec::Bytes,
};
use std::{
    env,
    ffi::{OsStr, OsString},
    fs::File,
    io::{self, Read as _, Write as _},
    os::unix::ffi::OsStrExt as _,
    path::Path,
    sync::Arc,
    thread,
};
use tokio::{
    sync::{Mutex, mpsc},
    task::spawn_blocking,
};

/// An option of `srun` without effect, which a node of 0.13 sends.
pub(crate) const CONTAINER_FLAG: &str = "headroom-container";

pub(super) async fn start(
    job: &Allocation,
    part: &Part,
    arguments: &[OsString],
    directory: &Path,
) -> io::Result<Connection> {
    let variables =
        env::vars_os().chain([(PART_VARIABLE.into(), serde_json::to_string(part)?.into())]);
    let step = Message::Step {
        arguments: arguments.iter().map(Bytes::of).collect(),
        environment: variables.map(|(name, value)| (Bytes::of(name), Bytes::of(value))).collect(),
        directory: Bytes::of(directory),
    };
    Connection::open(job, part.layout.shares[part.position].node, step).await
}

/// Returns the part's exit code. The lock on `outputs` keeps the lines of several nodes apart in a pipe.
pub(super) async fn relay(
    node: String,
    mut connection: Connection,
    mut input: mpsc::Receiver<Bytes>,
    outputs: Arc<Mutex<[File; 2]>>,
) -> u8 {
    let mut may_send = true;
    loop {
        let message = tokio::select! {
            message = connection.incoming.recv() => message,
            data = input.recv(), if may_send => {
                may_send = false;
                connection.send(Message::Input(data.unwrap_or_default())).await;
                continue;
            }
        };
        match message {
            Some(Message::Output(stream @ 0..2, data)) => {
                let mut outputs = Arc::clone(&outputs).lock_owned().await;
                let written =
                    spawn_blocking(move || outputs[stream].write_all(data.get().as_bytes())).await;
                if let Ok(Err(error)) = written {
                    note(&format!("srun: error: cannot write the output of {node}: {error}"));
                    return 1;
                }
            }
            Some(Message::InputTaken) => may_send = true,
            Some(Message::Exit(code)) => return code,
            _ => {
                note(&format!(
                    "srun: error: the tasks on {node} are gone: they were preempted or killed, or the node has failed"
                ));
                return 1;
            }
        }
    }
}

/// Every node gets all input.
pub(super) fn send_input(mut nodes: Vec<mpsc::Sender<Bytes>>) {
    thread::spawn(move || {
        let mut chunk = vec![0; CHUNK_BYTES];
        while !nodes.is_empty()
            && let Ok(length @ 1..) = io::stdin().read(&mut chunk)
        {
            let data = Bytes::of(OsStr::from_bytes(&chunk[..length]));
            nodes.retain(|node| node.blocking_send(data.clone()).is_ok());
        }
    });
}
