//! Runs this node's part of a step for an `srun` anywhere in the job: another `srun`, whose streams go over a connection.

use super::{
    connection::{Accepted, CHUNK_BYTES, Connection, Message},
    environment::{localize, replace_unusable_paths},
    exec,
    job_dir::{self, Allocation, JobDir},
    step_list::KILL_TASKS,
};
use crate::{environment::Environment, spec::Bytes};
use headroom_client::exit_code;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{
    ffi::OsStr,
    io,
    os::unix::{ffi::OsStrExt as _, process::ExitStatusExt as _},
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    process::{Child, ChildStdin},
    sync::{mpsc, watch},
    time::timeout,
};

/// The rest of a line is awaited for so long, so that the lines of several nodes stay whole.
const LINE_TIMEOUT: Duration = Duration::from_millis(200);
/// For `srun` to take the end of a step's output, and close its connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

static OPEN_RELAYS: AtomicUsize = AtomicUsize::new(0);

/// Whether the output of a task passes through this process. If it exited, the task's next write would fail.
pub(super) fn is_relaying() -> bool {
    OPEN_RELAYS.load(Ordering::Relaxed) > 0
}

pub(super) async fn serve(mut accepted: Accepted, job: Arc<Allocation>, dir: Arc<JobDir>) {
    while let Some((message, mut connection)) = accepted.recv().await {
        let Message::Step { arguments, environment, directory } = message else { continue };
        let mut environment: Environment =
            environment.iter().map(|(name, value)| (name.get(), value.get())).collect();
        replace_unusable_paths(&mut environment);
        localize(&mut environment, &job, &dir);
        let mut command =
            exec::command(dir.0.join(job_dir::BIN).join("srun"), &job.spec.limits, "srun: error");
        command
            .args(arguments.iter().map(Bytes::get))
            .env_clear()
            .envs(environment)
            .current_dir(directory.get());
        let child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let failure = format!(
            "srun: error: {}: cannot start the step in {}",
            job.node,
            directory.get().display()
        );
        OPEN_RELAYS.fetch_add(1, Ordering::Relaxed);
        tokio::spawn(async move {
            let code = async { relay(child?, &mut connection).await }.await;
            if let Err(error) = &code {
                connection
                    .send(Message::Output(1, Bytes::of(format!("{failure}: {error}\n"))))
                    .await;
            }
            connection.send(Message::Exit(code.unwrap_or(exec::NOT_STARTED))).await;
            let closed = async { while connection.incoming.recv().await.is_some() {} };
            let _ = timeout(CLOSE_TIMEOUT, closed).await;
            OPEN_RELAYS.fetch_sub(1, Ordering::Relaxed);
        });
    }
}

async fn relay(
    mut child: Child,
    Connection { outgoing, incoming }: &mut Connection,
) -> io::Result<u8> {
    let (Some(pid), Some(stdin), Some(stdout), Some(stderr)) =
        (child.id(), child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        return Err(io::ErrorKind::BrokenPipe.into());
    };
    let (input, chunks) = mpsc::channel(1);
    let feeder = tokio::spawn(feed(stdin, chunks, outgoing.clone()));
    let has_exited = watch::Sender::new(false);
    let send = |signal| {
        _ = kill(
            Pid::from_raw(pid as i32),
            if signal == Signal::SIGKILL { KILL_TASKS } else { signal },
        )
    };
    let wait = async {
        let status = loop {
            tokio::select! {
                status = child.wait() => break status,
                message = incoming.recv() => match message {
                    Some(Message::Signal(number)) => Signal::try_from(number).into_iter().for_each(send),
                    Some(Message::Input(data)) => _ = input.try_send(data),
                    _ => {
                        send(Signal::SIGKILL);
                        break child.wait().await;
                    }
                },
            }
        };
        has_exited.send_replace(true);
        status
    };
    let (status, (), ()) = tokio::join!(
        wait,
        copy((0, stdout), outgoing, has_exited.subscribe()),
        copy((1, stderr), outgoing, has_exited.subscribe())
    );
    feeder.abort();
    status.map(|it| {
        it.code().map_or_else(
            || exit_code::of_signal(it.signal().unwrap_or_default()),
            exit_code::of_exit,
        )
    })
}

async fn feed(
    mut stdin: ChildStdin,
    mut chunks: mpsc::Receiver<Bytes>,
    outgoing: mpsc::Sender<Message>,
) {
    while let Some(data) =
        chunks.recv().await.map(|data| data.get()).filter(|data| !data.is_empty())
    {
        // Tasks that have closed their input must not hold up those on other nodes.
        let _ = stdin.write_all(data.as_bytes()).await;
        let _ = outgoing.send(Message::InputTaken).await;
    }
}

async fn copy(
    (stream, mut from): (usize, impl AsyncRead + Unpin),
    to: &mpsc::Sender<Message>,
    mut has_exited: watch::Receiver<bool>,
) {
    let (mut held, mut chunk) = (Vec::new(), vec![0; CHUNK_BYTES]);
    loop {
        let is_last = *has_exited.borrow();
        let read = match is_last || !held.is_empty() {
            true => timeout(LINE_TIMEOUT, from.read(&mut chunk)).await.ok(),
            false => tokio::select! {
                read = from.read(&mut chunk) => Some(read),
                _ = has_exited.changed() => None,
            },
        };
        let length = read.map(Result::unwrap_or_default);
        held.extend(&chunk[..length.unwrap_or(0)]);
        let end = match held.iter().rposition(|byte| *byte == b'\n') {
            Some(at) => at + 1,
            None if length > Some(0) && held.len() < CHUNK_BYTES => 0,
            None => held.len(),
        };
        if end > 0 {
            let data = Bytes::of(OsStr::from_bytes(held.drain(..end).as_slice()));
            let _ = to.send(Message::Output(stream, data)).await;
        }
        // A process that cannot be killed may keep the pipe open for ever.
        if length.map_or(is_last, |length| length == 0) {
            return;
        }
    }
}
