//! Carries out the allocator's orders to upload files. The agent keeps no list of them: an order ends with its stream.

use crate::{
    link::{
        helper::{Helper, Helpers},
        logs, uploader,
    },
    tasks,
};
use headroom_agent_cgroups::Class;
use headroom_agent_runtime::containers::Layout;
use headroom_client::Allocators;
use headroom_linux::priority::in_idle_io_class;
use headroom_proto::v1::{self as wire, agent_message::Message as Up};
use prost::Message as _;
use std::{io, time::Duration};
use tokio::{sync::mpsc, task::spawn_blocking, time::sleep};
use tracing::warn;

/// A stored checkpoint or result stays on its node for at least so long. If the answer is lost, the allocator asks again.
const RELEASE_DELAY: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(crate) struct Uploads {
    pub(crate) layout: Layout,
    pub(crate) helpers: Helpers,
    pub(crate) tasks: mpsc::Sender<tasks::Message>,
    /// The operator's floor of free space, if it is not the default.
    pub(crate) floor_bytes: Option<u64>,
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
            report = self.report(&order, &allocators) => report,
            () = up.closed() => return,
        };
        match &report {
            Ok(report) => chunk.data = report.encode_to_vec(),
            Err(error) => chunk.error = format!("the upload has failed: {error}"),
        }
        let _ = up.send(wire::AgentMessage { message: Some(Up::FileChunk(chunk)) }).await;
        let is_result = order.kind() == wire::UploadKind::Results;
        if (is_result || order.kind() == wire::UploadKind::Checkpoint)
            && let Ok(report) = report
        {
            // It must not keep the stream open.
            let link = up.downgrade();
            drop(up);
            sleep(RELEASE_DELAY).await;
            if link.upgrade().is_some_and(|up| !up.is_closed()) {
                let release =
                    if is_result { Self::release_results } else { Self::release_checkpoints };
                spawn_blocking(move || release(&self, &order, &report));
            }
        }
    }

    fn release_results(&self, order: &wire::UploadFiles, report: &wire::UploadReport) {
        for (upload, answer) in order.uploads.iter().zip(&report.answers) {
            let Some((_, id)) = logs::sandbox_of(&self.layout, upload) else { continue };
            if answer.problem.is_empty() && answer.warning.is_empty() && !order.keeps_copy {
                self.layout.mark_stored(&id, answer.archives.len());
            } else {
                self.layout.note_results_wanted(&id);
            }
        }
    }

    fn release_checkpoints(&self, order: &wire::UploadFiles, report: &wire::UploadReport) {
        for (upload, answer) in order.uploads.iter().zip(&report.answers) {
            if !upload.container_id.is_empty()
                && !answer.is_temporary
                && let Some((sandbox, id)) = logs::sandbox_of(&self.layout, upload)
                && let Err(error) =
                    self.layout.release_checkpoint(&sandbox, &id, answer.problem.is_empty())
            {
                warn!("cannot empty {}: {error}", sandbox.display());
            }
        }
    }

    async fn report(
        &self,
        order: &wire::UploadFiles,
        allocators: &Allocators,
    ) -> io::Result<wire::UploadReport> {
        if order.kind() == wire::UploadKind::Output {
            let layout = self.layout.clone();
            let uploads = order.uploads.clone();
            return Ok(
                spawn_blocking(move || in_idle_io_class(|| logs::tails(&layout, &uploads))).await?
            );
        }
        let report = self.run_uploader(order, allocators).await?;
        let answered = order.uploads.iter().zip(&report.answers);
        for (upload, answer) in answered.filter(|(upload, _)| upload.container_id.is_empty()) {
            if answer.problem.is_empty()
                && answer.archives.iter().any(|archive| !archive.id.is_empty())
            {
                let saved = tasks::Message::Checkpointed {
                    framework: upload.framework_id.clone(),
                    task: upload.task_id.clone(),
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
        let (state_dir, is_alone) = (self.layout.state().to_owned(), allocators.is_one());
        let class = if order.is_lent { Class::Revocable } else { Class::Guaranteed };
        let order = uploader::Order {
            state_dir,
            leader,
            is_alone,
            floor_bytes: self.floor_bytes,
            files: order.encode_to_vec(),
        };
        let (child, _running) = self.helpers.start(Helper::Uploader, class, &order, None).await?;
        let output = child.wait_with_output().await?;
        match String::from_utf8_lossy(&output.stderr).lines().last() {
            _ if output.status.success() => Ok(wire::UploadReport::decode(&*output.stdout)?),
            Some(problem) => Err(io::Error::other(problem.to_owned())),
            None => Err(io::Error::other(format!("its process has exited with {}", output.status))),
        }
    }
}
