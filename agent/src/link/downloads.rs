//! Downloads input files from the allocator when supervisors ask for them, each only once. It passes their requests
//! for images on, and those of uploaders for freezes.

mod parts;

use crate::link::{
    connection::{allocators, connect},
    freezes,
    pulls::Pulls,
};
use headroom_agent_core::{
    disk_space::MIN_FREE_BYTES,
    failure::{FailureCause, StartFailure},
    full_disk,
};
use headroom_agent_runtime::{
    containers::{Layout, SupervisorSpec, state_files::SPEC_FILE},
    inputs::{DONE, IMAGE_OF, RETRY, checksum, with_socket},
};
use headroom_agent_state::checkpoint;
use headroom_client::discovery::Allocators;
use headroom_linux::priority::in_idle_io_class;
use headroom_server::{
    store::{ObjectId, STALL_TIMEOUT, StoreError},
    transfer::{Content, with_fallback},
};
use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::net,
    sync::{Arc, Weak},
    thread,
    time::{Instant, SystemTime},
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{UnixListener, UnixStream},
    sync::Mutex,
    task::spawn_blocking,
    time::sleep,
};
use tonic::Code;

/// That for another image than the container's has a login.
const MAX_REQUEST_BYTES: u64 = 256 << 10;

pub(crate) struct Downloads {
    layout: Layout,
    pulls: Arc<Pulls>,
    /// Those of the agent's settings.
    allocators: Option<Allocators>,
    /// Whoever downloads a file holds its lock.
    locks: Mutex<BTreeMap<ObjectId, Weak<Mutex<()>>>>,
}

impl Downloads {
    pub(crate) fn new(layout: Layout, allocators: Option<Allocators>, pulls: Arc<Pulls>) -> Self {
        Self { layout, pulls, allocators, locks: Mutex::default() }
    }

    pub(crate) fn listen(&self) -> io::Result<net::UnixListener> {
        let listener = with_socket(&self.layout, |path| {
            let _ = fs::remove_file(path);
            net::UnixListener::bind(path)
        })?;
        listener.set_nonblocking(true).map(|()| listener)
    }

    /// Each starting task has at most one connection.
    pub(crate) async fn serve(self, listener: net::UnixListener) {
        let (downloads, Ok(listener)) = (Arc::new(self), UnixListener::from_std(listener)) else {
            return;
        };
        tokio::spawn(Arc::clone(&downloads.pulls).follow_cache());
        loop {
            match listener.accept().await {
                Ok((supervisor, _)) => _ = tokio::spawn(Arc::clone(&downloads).answer(supervisor)),
                Err(_) => sleep(RETRY).await,
            }
        }
    }

    async fn answer(self: Arc<Self>, mut supervisor: UnixStream) -> io::Result<()> {
        let mut uri = String::new();
        BufReader::new((&mut supervisor).take(MAX_REQUEST_BYTES)).read_line(&mut uri).await?;
        if let Some(container) = uri.trim_end().strip_prefix(freezes::FREEZE).map(str::to_owned) {
            let uploader = supervisor.into_std()?;
            // No download may delay the thaw. The uploaders' slots bound these threads.
            let serve = move || freezes::serve(&self.layout, &container, &uploader);
            return thread::Builder::new().name("headroom-freeze".into()).spawn(serve).map(drop);
        }
        let done = match uri.trim_end().strip_prefix(IMAGE_OF) {
            None => self.get(uri.trim_end()).await.map(|()| String::new()),
            Some(container) => tokio::select! {
                pulled = self.pull(container) => pulled,
                // Its task was killed.
                closed = supervisor.read_u8() => return closed.map(drop),
            },
        };
        let answer = done.map_or_else(|it| it.encode(), |notice| format!("{DONE}{notice}"));
        supervisor.write_all(answer.as_bytes()).await
    }

    async fn pull(self: &Arc<Self>, request: &str) -> Result<String, StartFailure> {
        let (container, image) = request.split_once(' ').unwrap_or((request, ""));
        let launch =
            checkpoint::load::<SupervisorSpec>(&self.layout.container(container).join(SPEC_FILE));
        let mut spec = launch
            .map_err(|error| error.to_string())?
            .ok_or_else(|| "its container is gone".to_owned())?
            .spec;
        if !image.is_empty() {
            spec.image = serde_json::from_str(image).map_err(|error| error.to_string())?;
        }
        let id = spec.image.as_ref().and_then(|image| ObjectId::of_uri(&image.reference)?.ok());
        let downloads = Arc::clone(self);
        let archive = async move {
            let Some(id) = id else { return Ok(None) };
            downloads.get(&id.uri()).await.map(|()| Some(id.path_in(&downloads.layout.inputs())))
        };
        self.pulls.get(spec, archive).await
    }

    async fn get(&self, uri: &str) -> Result<(), StartFailure> {
        let id = ObjectId::of_uri(uri).ok_or_else(|| "it is not an input file".to_owned())?;
        let id = id.map_err(|error| failure_of(&error))?;
        let lock = {
            let mut locks = self.locks.lock().await;
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(&id).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(id.clone(), Arc::downgrade(&lock));
            lock
        };
        let _held = lock.lock().await;
        if !self.read_cached(&id, checksum::verify).await {
            self.download_with_retries(&id).await?;
            self.read_cached(&id, checksum::create).await;
        }
        Ok(())
    }

    async fn read_cached<T: Default + Send + 'static>(
        &self,
        id: &ObjectId,
        read: fn(&Layout, &ObjectId, SystemTime) -> T,
    ) -> T {
        let layout = self.layout.clone();
        let id = id.clone();
        let read = move || in_idle_io_class(|| read(&layout, &id, SystemTime::now()));
        spawn_blocking(read).await.unwrap_or_default()
    }

    /// It tries for long enough to survive a restart or failover of the allocator.
    async fn download_with_retries(&self, id: &ObjectId) -> Result<(), StartFailure> {
        let mut first_failure = None;
        loop {
            match with_fallback(|direct| self.download(id, direct)).await {
                Err(StoreError::Call(status))
                    if ![Code::NotFound, Code::DataLoss].contains(&status.code())
                        && first_failure.get_or_insert_with(Instant::now).elapsed()
                            < STALL_TIMEOUT =>
                {
                    sleep(RETRY).await;
                }
                result => return result.map_err(|error| failure_of(&error)),
            }
        }
    }

    async fn download(&self, id: &ObjectId, direct: bool) -> Result<(), StoreError> {
        let allocators = allocators(&self.layout, self.allocators.as_ref())?;
        let (channel, dir) = (connect(&allocators, true).await?, self.layout.inputs());
        match Content::get(channel.clone(), id, direct).await? {
            Content::File(chunks) => chunks.save(id, &dir, MIN_FREE_BYTES).await,
            Content::Parts(parts) => parts::join(channel, parts, id, &dir).await,
        }
    }
}

fn failure_of(error: &StoreError) -> StartFailure {
    let cause = match error {
        StoreError::Call(status) if status.code() != Code::NotFound => {
            Some(FailureCause::InputUnavailable)
        }
        _ => full_disk::cause(error),
    };
    StartFailure { cause, message: error.to_string() }
}
