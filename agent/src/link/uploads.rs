//! Carries out the allocator's orders to upload files. The agent keeps no list of them: an order ends with its stream.

use crate::{
    cgroup::{Class, ContainerCgroup, Tree, in_idle_io_class},
    link::{logs, uploader},
    meter::{self, Metered, Workload},
    runtime::containers::Layout,
    tasks,
};
use headroom_allocator_core::resources::Amounts;
use headroom_client::Allocators;
use headroom_proto::v1::{self as wire, agent_message::Message as Up};
use prost::Message as _;
use std::{
    fs, io,
    process::Stdio,
    sync::atomic::{AtomicU64, Ordering},
};
use tokio::{io::AsyncWriteExt as _, process::Command, sync::mpsc, task::spawn_blocking};
use tracing::warn;

/// The IDs of uploaders' cgroups begin so.
const CGROUP_PREFIX: &str = "upload-";
/// It also bounds the page cache that reading takes from others.
const MEMORY_LIMIT_BYTES: u64 = 256 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Uploads {
    pub(crate) layout: Layout,
    pub(crate) tree: Option<Tree>,
    pub(crate) meter: mpsc::Sender<meter::Message>,
    pub(crate) tasks: mpsc::Sender<tasks::Message>,
}

/// An uploader's cgroup. It is cleared when this is dropped.
struct Confinement<'a> {
    cgroup: ContainerCgroup,
    /// The meter's, if it knows the uploader.
    metered: Option<(&'a mpsc::Sender<meter::Message>, u64)>,
}

impl Drop for Confinement<'_> {
    fn drop(&mut self) {
        self.metered.inspect(|(meter, handle)| _ = meter.try_send(meter::Message::Remove(*handle)));
        let cgroup = self.cgroup.clone();
        spawn_blocking(move || cgroup.clear().inspect_err(|error| warn!("{error}")));
    }
}

/// Kills the uploaders, and removes their cgroups.
pub(crate) fn clear_all(tree: &Tree) {
    for class in Class::ALL {
        for id in
            tree.ids(class).unwrap_or_default().iter().filter(|id| id.starts_with(CGROUP_PREFIX))
        {
            let _ = tree.open_existing(class, id).and_then(|cgroup| cgroup.clear());
        }
    }
}

impl Uploads {
    pub(super) async fn answer(
        self,
        order: wire::UploadFiles,
        allocators: Allocators,
        up: mpsc::Sender<wire::AgentMessage>,
    ) {
        let mut chunk = wire::FileChunk { request_id: order.request_id, ..Default::default() };
        let report = tokio::select! {
            report = self.report(order, &allocators) => report,
            () = up.closed() => return,
        };
        match report {
            Ok(report) => chunk.data = report.encode_to_vec(),
            Err(error) => chunk.error = format!("the upload has failed: {error}"),
        }
        let _ = up.send(wire::AgentMessage { message: Some(Up::FileChunk(chunk)) }).await;
    }

    async fn report(
        &self,
        order: wire::UploadFiles,
        allocators: &Allocators,
    ) -> io::Result<wire::UploadReport> {
        if order.kind() == wire::UploadKind::Output {
            let layout = self.layout.clone();
            return Ok(spawn_blocking(move || {
                in_idle_io_class(|| logs::tails(&layout, &order.uploads))
            })
            .await?);
        }
        let report = self.run_uploader(&order, allocators).await?;
        let answered = order.uploads.into_iter().zip(&report.answers);
        for (upload, answer) in answered.filter(|(upload, _)| upload.container_id.is_empty()) {
            if answer.problem.is_empty()
                && answer.archives.iter().any(|archive| !archive.id.is_empty())
            {
                let saved = tasks::Message::Checkpointed {
                    framework: upload.framework_id,
                    task: upload.task_id,
                };
                let _ = self.tasks.try_send(saved);
            }
        }
        Ok(report)
    }

    async fn run_uploader(
        &self,
        order: &wire::UploadFiles,
        allocators: &Allocators,
    ) -> io::Result<wire::UploadReport> {
        let leader = allocators.leader().await.map_err(io::Error::other)?;
        // The same program, though its file was replaced since.
        let mut command = Command::new("/proc/self/exe");
        command
            .arg0("headroom-uploader")
            .arg(uploader::SUBCOMMAND)
            .current_dir("/")
            .kill_on_drop(true);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let (pid, mut stdin) =
            child.id().zip(child.stdin.take()).ok_or(io::ErrorKind::BrokenPipe)?;
        let _confinement =
            self.tree.as_ref().map(|tree| self.confine(tree, pid, order.is_lent)).transpose()?;
        let (state_dir, is_alone) = (self.layout.state().to_owned(), allocators.is_one());
        let line = serde_json::to_string(&uploader::Order {
            state_dir,
            leader,
            is_alone,
            files: order.encode_to_vec(),
        })? + "\n";
        stdin.write_all(line.as_bytes()).await?;
        let output = child.wait_with_output().await?;
        match String::from_utf8_lossy(&output.stderr).lines().last() {
            _ if output.status.success() => Ok(wire::UploadReport::decode(&*output.stdout)?),
            Some(problem) => Err(io::Error::other(problem.to_owned())),
            None => Err(io::Error::other(format!("its process has exited with {}", output.status))),
        }
    }

    fn confine(&self, tree: &Tree, pid: u32, is_lent: bool) -> io::Result<Confinement<'_>> {
        /// The handles of tasks count upwards.
        static NEXT_HANDLE: AtomicU64 = AtomicU64::new(u64::MAX);
        let class = if is_lent { Class::Revocable } else { Class::Guaranteed };
        let name = format!("{CGROUP_PREFIX}{}", uuid::Uuid::new_v4());
        let cgroup = tree.container(class, &name).map_err(io::Error::other)?;
        let mut confinement = Confinement { cgroup: cgroup.clone(), metered: None };
        // A node may lack these controllers.
        let _ = (cgroup.set_memory_limit(MEMORY_LIMIT_BYTES), cgroup.set_cpu_weight(1.0));
        cgroup.procs_files().iter().try_for_each(|file| fs::write(file, pid.to_string()))?;
        if is_lent {
            cgroup.force_idle_io_class();
            let handle = NEXT_HANDLE.fetch_sub(1, Ordering::Relaxed);
            let metered = Metered {
                handle,
                class,
                cgroup: Some(cgroup),
                name,
                request: Amounts::ZERO,
                workload: Workload::Upload,
            };
            self.meter
                .try_send(meter::Message::Add(Box::new(metered)))
                .map_err(|_| io::Error::other("the meter is overloaded"))?;
            confinement.metered = Some((&self.meter, handle));
        }
        Ok(confinement)
    }
}
