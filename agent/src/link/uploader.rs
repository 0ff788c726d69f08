//! The helper that sends results and checkpoints from sandboxes to the store, and writes its report to standard output.
//! If it or the agent crashes, the allocator gets no answer and repeats the order.

mod checkpoint;

use crate::link::{connection, freezes, helper, logs};
use checkpoint::{Checkpoint, RunningTask, Snapshot};
use headroom_agent_runtime::containers::{Layout, free_and_floor};
use headroom_archive::{CopyLimits, Listing, PackError, Selection};
use headroom_client::Allocators;
use headroom_linux::log_line;
use headroom_proto::v1::{self as wire, inputs_client::InputsClient};
use headroom_server::{
    store::{Hasher, ObjectId, StoreError},
    transfer::{self, Chunks, Sender},
};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use std::{
    io::{self, Write as _},
    path::PathBuf,
    process::ExitCode,
    sync::Arc,
    time::{Duration, Instant},
};
use thiserror::Error;
use tokio::{
    sync::Semaphore,
    task::{JoinError, JoinHandle, block_in_place},
};
use tonic::{Code, transport::Channel};

/// No further upload of an order begins after this time, so that those which are done get recorded.
const ORDER_TIME: Duration = Duration::from_secs(10);
/// Before a larger file is read, the store is asked whether it has space.
const SMALL_BYTES: u64 = 1 << 20;
/// Of a problem or warning, so that the report for a whole order fits into one message.
const MAX_NOTE_BYTES: usize = 1_024;
/// So many small archives are sent at once. One with many files or bytes takes several of these slots, which keeps the
/// process within its memory limit.
const MAX_PARALLEL_UPLOADS: u32 = 32;
const FILES_PER_SLOT: usize = 4_000;
const BYTES_PER_SLOT: u64 = 2 << 20;
/// However large they are, two archives can be sent at once.
const MAX_SLOTS_FOR_BYTES: u64 = 14;

/// One line of JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) state_dir: PathBuf,
    /// Its `host:port`. So no uploader needs a session with ZooKeeper.
    pub(crate) leader: String,
    /// Whether the cluster has one allocator, at whose address a stranger could listen.
    pub(crate) is_alone: bool,
    pub(crate) floor_bytes: Option<u64>,
    /// An encoded `UploadFiles`.
    pub(crate) files: Vec<u8>,
}

#[derive(Debug, Error)]
enum UploadError {
    #[error("its sandbox was deleted")]
    NoSandbox,
    #[error("its checkpoint directory was deleted")]
    NoCheckpoint,
    #[error("its node has deleted it after the first upload, because the disk was full")]
    NoResult,
    #[error("the upload has failed: {0}")]
    Panic(#[from] JoinError),
    #[error(transparent)]
    Pack(#[from] PackError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl UploadError {
    fn is_temporary(&self) -> bool {
        match self {
            Self::NoSandbox | Self::NoCheckpoint | Self::NoResult => false,
            Self::Panic(_) => true,
            Self::Pack(error) => error.is_temporary(),
            Self::Store(error) => {
                !matches!(error, StoreError::Call(status) if status.code() == Code::OutOfRange)
            }
        }
    }
}

/// Whether this process is one.
#[must_use]
pub fn is_uploader() -> bool {
    helper::Helper::Uploader.is_this_process()
}

/// Its `main`.
#[must_use]
pub fn run() -> ExitCode {
    let report = carry_out().and_then(|report| io::stdout().write_all(&report.encode_to_vec()));
    report
        .inspect_err(|error| log_line!("{error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn carry_out() -> io::Result<wire::UploadReport> {
    let Order { state_dir, leader, is_alone, floor_bytes, files } = helper::read_order()?;
    let order = wire::UploadFiles::decode(&*files)?;
    headroom_linux::file::ignore_lease_breaks()?;
    let layout = Layout::new(state_dir);
    helper::exit_with_agent(thaw_tasks(layout.clone(), &order))?;
    let floor_bytes =
        free_and_floor(layout.state(), floor_bytes).map_or(0, |(_, floor)| floor.bytes);
    let limits = CopyLimits { directory: layout.meta(), floor_bytes };
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let leader: Allocators = leader.parse().map_err(io::Error::other)?;
    let report = runtime.block_on(async {
        let allocators = connection::allocators(&layout, Some(&leader))?;
        let store = InputsClient::new(connection::connect(&allocators, is_alone).await?);
        let slots = Arc::new(Semaphore::new(MAX_PARALLEL_UPLOADS as usize));
        let uploader = Arc::new(Uploader { layout, limits, store, order, slots });
        Ok::<_, StoreError>(uploader.answer_all().await)
    });
    runtime.shutdown_background();
    report.map_err(io::Error::other)
}

/// What has to be done if the agent dies, which may have frozen tasks for this process.
fn thaw_tasks(layout: Layout, order: &wire::UploadFiles) -> impl FnOnce() + use<> {
    let running = order.uploads.iter().filter(|upload| upload.container_id.is_empty());
    let sandboxes: Vec<_> = running.filter_map(|it| logs::sandbox_of(&layout, it)).collect();
    move || sandboxes.iter().for_each(|(_, container)| freezes::thaw_directly(&layout, container))
}

fn selection_in(path: &wire::UploadPath) -> Selection {
    Selection { path: path.path.clone(), glob: path.glob.clone() }
}

fn slots_for(listing: &Listing) -> u32 {
    let for_files = (listing.len() / FILES_PER_SLOT) as u32;
    let for_bytes = (listing.estimated_bytes() / BYTES_PER_SLOT).min(MAX_SLOTS_FOR_BYTES) as u32;
    (1 + for_files + for_bytes).min(MAX_PARALLEL_UPLOADS)
}

/// What has become of one path of an upload.
#[derive(Default)]
struct Sent {
    archive: wire::StoredFile,
    version: u64,
    is_unchanged: bool,
    open_files: usize,
    warning: Option<String>,
}

type Transfer = JoinHandle<Result<Sent, UploadError>>;

async fn answer_of(
    transfers: Result<Vec<Transfer>, UploadError>,
) -> Result<wire::UploadAnswer, UploadError> {
    let mut answer = wire::UploadAnswer::default();
    let mut warnings = Vec::new();
    for transfer in transfers? {
        let sent = transfer.await??;
        answer.archives.push(sent.archive);
        answer.version = sent.version;
        answer.is_unchanged = sent.is_unchanged;
        answer.open_files += sent.open_files as u32;
        warnings.extend(sent.warning);
    }
    answer.warning = shortened(warnings.join("; "));
    Ok(answer)
}

fn shortened(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(MAX_NOTE_BYTES));
    text
}

struct Uploader {
    layout: Layout,
    limits: CopyLimits,
    store: InputsClient<Channel>,
    order: wire::UploadFiles,
    slots: Arc<Semaphore>,
}

impl Uploader {
    /// Starts the uploads in their order, because a report answers the first ones.
    async fn answer_all(self: Arc<Self>) -> wire::UploadReport {
        let began = Instant::now();
        let mut started = Vec::new();
        for upload in self.order.uploads.iter().take_while(|_| began.elapsed() < ORDER_TIME) {
            started.push(self.start(upload).await);
        }
        let mut answers = Vec::new();
        for transfers in started {
            answers.push(answer_of(transfers).await.unwrap_or_else(|error| wire::UploadAnswer {
                problem: shortened(error.to_string()),
                is_temporary: error.is_temporary(),
                ..wire::UploadAnswer::default()
            }));
        }
        wire::UploadReport { answers }
    }

    /// It runs on the main thread, so listing files holds up no transfer.
    async fn start(self: &Arc<Self>, upload: &wire::Upload) -> Result<Vec<Transfer>, UploadError> {
        let (sandbox, container) =
            logs::sandbox_of(&self.layout, upload).ok_or(UploadError::NoSandbox)?;
        let root = self.layout.archive_root(&sandbox).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => UploadError::NoSandbox,
            _ => StoreError::Read(error).into(),
        })?;
        let mut transfers = Vec::new();
        for path in &upload.paths {
            let uploader = Arc::clone(self);
            if self.order.kind() != wire::UploadKind::Checkpoint {
                let listing = Listing::of_result(&root, &selection_in(path))?;
                if listing.is_empty() && self.layout.has_stored_results(&container) {
                    return Err(UploadError::NoResult);
                }
                transfers
                    .push(self.spawn(slots_for(&listing), uploader.send_result(listing)).await);
                continue;
            }
            let running = upload.container_id.is_empty().then(|| RunningTask {
                layout: self.layout.clone(),
                container: container.clone(),
                limits: self.limits.clone(),
            });
            let checkpoint = Checkpoint {
                root: root.clone(),
                directory: path.path.clone(),
                carried: upload.carried.iter().map(selection_in).collect(),
                running,
            };
            let listing = checkpoint.list()?;
            if listing.is_empty() && self.layout.unsaved_checkpoint(&container).is_none() {
                return Err(UploadError::NoCheckpoint);
            }
            let transfer = uploader.send_checkpoint(checkpoint, upload.version);
            transfers.push(self.spawn(slots_for(&listing), transfer).await);
        }
        Ok(transfers)
    }

    /// Waits until so many slots are free.
    async fn spawn(
        &self,
        slots: u32,
        transfer: impl Future<Output = Result<Sent, UploadError>> + Send + 'static,
    ) -> Transfer {
        let permit = Arc::clone(&self.slots).acquire_many_owned(slots).await;
        tokio::spawn(async move {
            let _held = permit;
            transfer.await
        })
    }

    async fn send_result(self: Arc<Self>, listing: Listing) -> Result<Sent, UploadError> {
        let mut sent = Sent { warning: listing.warning(), ..Sent::default() };
        if !listing.is_empty() {
            sent.archive = self.send(Arc::new(listing)).await?;
        }
        Ok(sent)
    }

    async fn send_checkpoint(
        self: Arc<Self>,
        checkpoint: Checkpoint,
        stored_version: u64,
    ) -> Result<Sent, UploadError> {
        let Snapshot { listing, open_files } = block_in_place(|| checkpoint.snapshot())?;
        let version = listing.version(open_files);
        // An open file may have changed through `mmap`.
        let is_unchanged = version == stored_version && open_files == 0;
        let warning = listing.warning();
        let mut sent = Sent { version, is_unchanged, open_files, warning, ..Sent::default() };
        // The first entry is the directory itself.
        if listing.len() > 1 && !is_unchanged {
            sent.archive = self.send(Arc::new(listing)).await?;
        }
        Ok(sent)
    }

    /// Packs the files twice, for their hash and for the store. So no copy needs space on the node.
    async fn send(&self, listing: Arc<Listing>) -> Result<wire::StoredFile, StoreError> {
        let mut header = wire::PutFileRequest {
            ticket: self.order.ticket.clone(),
            size_bytes: listing.estimated_bytes(),
            ..Default::default()
        };
        if header.size_bytes > SMALL_BYTES {
            transfer::put(&self.store, (Sender::Node, &header), || {
                Err(io::ErrorKind::Unsupported.into())
            })
            .await?;
        }
        let mut hasher = Hasher::default();
        block_in_place(|| listing.pack(&mut hasher)).map_err(StoreError::Read)?;
        header.sha256 = hasher.sha256();
        header.size_bytes = hasher.bytes;
        let open = || {
            let listing = Arc::clone(&listing);
            Ok(Chunks::of((&header.sha256, Some(header.size_bytes)), move |to| listing.pack(to)))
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
