//! The helper that sends results and checkpoints from sandboxes to the store, and writes its report to standard output.
//! If it or the agent crashes, the allocator gets no answer and repeats the order.

use crate::{
    link::{downloads, helper, logs},
    runtime::containers::Layout,
    sandbox::snapshot::{Purpose, Snapshot, SnapshotError},
};
use headroom_client::Allocators;
use headroom_proto::v1::{self as wire, inputs_client::InputsClient};
use headroom_server::{
    store::{Hasher, ObjectId, StoreError},
    transfer::{self, Chunks, Sender},
};
use nix::sys::signal::{SigHandler, Signal, signal};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use std::{
    io::{self, Write as _},
    os::fd::OwnedFd,
    path::PathBuf,
    process::ExitCode,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};
use thiserror::Error;
use tokio::task::block_in_place;
use tonic::{Code, transport::Channel};

/// No further upload of an order begins after this time, so that those which are done get recorded.
const ORDER_TIME: Duration = Duration::from_secs(10);
/// Before a larger file is read, the store is asked whether it has space.
const SMALL_BYTES: u64 = 1 << 20;
/// A checkpoint of several files is taken for whole if none has changed for so long.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// A task that never pauses so long has its files taken at a moment when it has none of them open for writing.
const QUIET_TIMEOUT: Duration = Duration::from_secs(3);
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// One line of JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) state_dir: PathBuf,
    /// Its `host:port`. So no uploader needs a session with ZooKeeper.
    pub(crate) leader: String,
    /// Whether the cluster has one allocator, at whose address a stranger could listen.
    pub(crate) is_alone: bool,
    /// An encoded `UploadFiles`.
    pub(crate) files: Vec<u8>,
}

#[derive(Debug, Error)]
enum UploadError {
    #[error("its sandbox was deleted")]
    NoSandbox,
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl UploadError {
    fn is_temporary(&self) -> bool {
        match self {
            Self::NoSandbox => false,
            Self::Snapshot(error) => error.is_temporary(),
            Self::Store(error) => {
                !matches!(error, StoreError::Call(status) if status.code() == Code::OutOfRange)
            }
        }
    }
}

/// Whether this process is one.
#[must_use]
pub fn is_uploader() -> bool {
    std::env::args_os().nth(1).is_some_and(|word| word == helper::UPLOADER)
}

/// Its `main`.
#[must_use]
pub fn run() -> ExitCode {
    let report = carry_out().and_then(|report| io::stdout().write_all(&report.encode_to_vec()));
    report
        .inspect_err(|error| eprintln!("{error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn carry_out() -> io::Result<wire::UploadReport> {
    let Order { state_dir, leader, is_alone, files } = helper::read_order()?;
    let order = wire::UploadFiles::decode(&*files)?;
    // SAFETY: no handler is installed. The signal says that a task has opened a file on which this process has a lease.
    unsafe { signal(Signal::SIGIO, SigHandler::SigIgn) }?;
    helper::exit_with_agent()?;
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let layout = Layout::new(state_dir);
    let leader: Allocators = leader.parse().map_err(io::Error::other)?;
    let report = runtime.block_on(async {
        let allocators = downloads::allocators(&layout, Some(&leader))?;
        let store = InputsClient::new(downloads::connect(&allocators, is_alone).await?);
        Ok::<_, StoreError>(Uploader { layout, store, order: &order }.answer_all().await)
    });
    runtime.shutdown_background();
    report.map_err(io::Error::other)
}

/// Waits for a moment at which a running task does not write its checkpoint.
fn quiet_snapshot(sandbox: &OwnedFd, path: &str) -> Result<Snapshot, SnapshotError> {
    let (began, take) = (Instant::now(), || {
        Snapshot::take(sandbox, (path, ""), Purpose::Checkpoint { is_running: true })
    });
    loop {
        let taken = take().and_then(|first| {
            let is_quiet = first.age() >= QUIET_TIME || began.elapsed() >= QUIET_TIMEOUT;
            let version = first.version();
            drop(first);
            let second = Some(take()?).filter(|second| is_quiet && second.version() == version);
            second.ok_or_else(|| SnapshotError::Busy(path.into()))
        });
        match taken {
            Err(SnapshotError::Busy(_)) if began.elapsed() < BUSY_TIMEOUT => {
                thread::sleep(POLL_INTERVAL)
            }
            taken => return taken,
        }
    }
}

struct Uploader<'a> {
    layout: Layout,
    store: InputsClient<Channel>,
    order: &'a wire::UploadFiles,
}

impl Uploader<'_> {
    async fn answer_all(self) -> wire::UploadReport {
        let (began, mut answers) = (Instant::now(), Vec::new());
        for upload in self.order.uploads.iter().take_while(|_| began.elapsed() < ORDER_TIME) {
            answers.push(self.answer(upload).await.unwrap_or_else(|error| wire::UploadAnswer {
                problem: error.to_string(),
                is_temporary: error.is_temporary(),
                ..wire::UploadAnswer::default()
            }));
        }
        wire::UploadReport { answers }
    }

    async fn answer(&self, upload: &wire::Upload) -> Result<wire::UploadAnswer, UploadError> {
        let sandbox = logs::sandbox_of(&self.layout, upload)
            .and_then(|(path, _)| self.layout.open_sandbox(&path).ok());
        let (sandbox, mut answer) =
            (sandbox.ok_or(UploadError::NoSandbox)?, wire::UploadAnswer::default());
        for wire::UploadPath { path, glob } in &upload.paths {
            let snapshot = block_in_place(|| match self.order.kind() {
                wire::UploadKind::Checkpoint if upload.container_id.is_empty() => {
                    quiet_snapshot(&sandbox, path)
                }
                wire::UploadKind::Checkpoint => {
                    Snapshot::take(&sandbox, (path, ""), Purpose::Checkpoint { is_running: false })
                }
                _ => Snapshot::take(&sandbox, (path, glob), Purpose::Result),
            })?;
            answer.version = snapshot.version();
            answer.is_unchanged = answer.version == upload.version;
            let is_sent = !(snapshot.is_empty() || answer.is_unchanged);
            answer.archives.push(if is_sent {
                self.send(Arc::new(snapshot)).await?
            } else {
                wire::StoredFile::default()
            });
        }
        Ok(answer)
    }

    /// Packs the files twice, for their hash and for the store. So no copy needs space on the node.
    async fn send(&self, snapshot: Arc<Snapshot>) -> Result<wire::StoredFile, StoreError> {
        let mut header = wire::PutFileRequest {
            ticket: self.order.ticket.clone(),
            size_bytes: snapshot.least_bytes(),
            ..Default::default()
        };
        if header.size_bytes > SMALL_BYTES {
            transfer::put(&self.store, (Sender::Node, &header), || {
                Err(io::ErrorKind::Unsupported.into())
            })
            .await?;
        }
        let mut hasher = Hasher::default();
        block_in_place(|| snapshot.pack(&mut hasher)).map_err(StoreError::Read)?;
        header.sha256 = hasher.sha256();
        header.size_bytes = hasher.bytes;
        let open = || {
            let snapshot = Arc::clone(&snapshot);
            Ok(Chunks::of((&header.sha256, Some(header.size_bytes)), move |to| snapshot.pack(to)))
        };
        let uri = transfer::put(&self.store, (Sender::Node, &header), open).await?;
        let id = ObjectId::of_uri(&uri).unwrap_or(Err(StoreError::Id(uri)))?;
        Ok(wire::StoredFile {
            id: id.to_string(),
            size_bytes: header.size_bytes,
            output: String::new(),
        })
    }
}
