//! Has nodes upload what the job engine says is due, and gives it their answers.

use super::{FileStore, quota::Purpose, ticket::Ticket};
use crate::agents::Directory;
use headroom_jobs::{
    engine::{Packed, Upload, UploadKind, UploadOrder, Uploaded},
    stored::Archive,
};
use headroom_proto::v1;
use headroom_server::store::ObjectId;
use prost::Message as _;
use std::time::Duration;
use tokio::{task::JoinSet, time::sleep};
use tonic::Status;

/// Maximum number of orders to all nodes together.
const MAX_ORDERS: usize = 64;
/// Tasks that exit within this time share an order.
const PAUSE: Duration = Duration::from_millis(200);
const MAX_PROBLEM_BYTES: usize = 512;

fn upload_out(upload: &Upload) -> v1::Upload {
    let path = |it: &headroom_jobs::engine::UploadPath| v1::UploadPath {
        path: it.path.clone(),
        glob: it.glob.clone(),
    };
    v1::Upload {
        framework_id: upload.framework.to_string(),
        task_id: upload.task_id.clone(),
        container_id: upload.container_id.clone(),
        paths: upload.paths.iter().map(path).collect(),
        version: upload.version,
        carried: upload.carried.iter().map(path).collect(),
    }
}

impl Ticket<'_> {
    /// A node can name only what it has stored with this ticket.
    fn archives(&self, upload: &Upload, files: Vec<v1::StoredFile>) -> Option<Vec<Archive>> {
        if files.len() != upload.paths.len() {
            return None;
        }
        let index = self.store.index();
        let stored = upload.paths.iter().zip(files).filter(|(_, file)| !file.id.is_empty());
        let archive = |(path, file): (&headroom_jobs::engine::UploadPath, v1::StoredFile)| {
            let id: ObjectId = file.id.parse().ok()?;
            let is_own = index.tickets.get(&self.secret)?.1.contains(&id) && index.contains(&id);
            is_own.then(|| Archive {
                path: path.name.clone(),
                id: file.id,
                bytes: file.size_bytes,
                missing: None,
            })
        };
        stored.map(archive).collect()
    }

    /// Stores the output of all tasks of a report as one file.
    async fn store_tails(&self, tails: Vec<v1::OutputTail>) -> Result<Option<Box<str>>, Status> {
        if tails.is_empty() {
            return Ok(None);
        }
        let bytes = v1::OutputTails { tails }.encode_to_vec();
        let reservation = self.store.reserve(&self.owner, bytes.len() as u64, false).await?;
        let id = self.store.put(reservation, None, tokio_stream::once(Ok(bytes))).await?;
        Ok(Some(id.to_string().into()))
    }

    async fn carry_out(
        &self,
        directory: &Directory,
        order: &UploadOrder,
    ) -> Result<Vec<Uploaded>, Status> {
        let kind = match order.kind {
            UploadKind::Output => v1::UploadKind::Output,
            UploadKind::Results => v1::UploadKind::Results,
            UploadKind::LastCheckpoint | UploadKind::Checkpoint => v1::UploadKind::Checkpoint,
        };
        let files = v1::UploadFiles {
            epoch: self.store.driver.epoch().into(),
            request_id: 0,
            kind: kind.into(),
            ticket: self.secret.clone(),
            uploads: order.uploads.iter().map(upload_out).collect(),
            is_lent: order.uploads.iter().any(|upload| upload.is_lent),
            keeps_copy: self.store.has_separate_stores(),
        };
        let mut answers = directory.upload(order.agent, files).await?.answers;
        let have_output: Vec<_> = answers.iter().map(|answer| !answer.tails.is_empty()).collect();
        let tails = answers.iter_mut().flat_map(|answer| answer.tails.drain(..)).collect();
        let tails = self.store_tails(tails).await?;
        let uploaded = |((upload, mut answer), has_output): ((&Upload, v1::UploadAnswer), bool)| {
            answer.problem.truncate(answer.problem.floor_char_boundary(MAX_PROBLEM_BYTES));
            answer.warning.truncate(answer.warning.floor_char_boundary(MAX_PROBLEM_BYTES));
            match answer.problem.is_empty() {
                false if answer.is_temporary => Uploaded::Failed(answer.problem),
                false => Uploaded::Refused(answer.problem),
                true if order.kind == UploadKind::Output => {
                    Uploaded::Output(tails.clone().filter(|_| has_output))
                }
                true if answer.is_unchanged => Uploaded::Unchanged,
                true => match self.archives(upload, answer.archives) {
                    Some(archives) => Uploaded::Archives(Packed {
                        archives,
                        version: answer.version,
                        open_files: answer.open_files,
                        warning: answer.warning,
                    }),
                    None => Uploaded::Failed(
                        "the store does not have what its node has named".to_owned(),
                    ),
                },
            }
        };
        Ok(order.uploads.iter().zip(answers).zip(have_output).map(uploaded).collect())
    }
}

impl FileStore {
    async fn collect_order(self, directory: Directory, order: UploadOrder) {
        let is_result = matches!(order.kind, UploadKind::Output | UploadKind::Results);
        let purpose = if is_result { Purpose::Result } else { Purpose::Checkpoint };
        let ticket = self.issue_ticket(&order.owner, purpose);
        let answers = ticket.carry_out(&directory, &order).await;
        let answers = answers.unwrap_or_else(|status| {
            vec![Uploaded::Failed(status.message().to_owned()); order.uploads.len()]
        });
        let noted = self.driver.change_jobs(move |jobs, core| {
            jobs.engine.uploaded(core.now, order, answers);
            Ok(())
        });
        // If its records are lost, the next term orders it again.
        let _ = noted.await;
    }

    /// Runs for as long as the allocator leads.
    pub async fn collect(self, directory: Directory) {
        let mut running = JoinSet::new();
        while self.driver.upload_due().await.is_ok() {
            sleep(PAUSE).await;
            while running.try_join_next().is_some() {}
            let (agents, most) = (directory.clone(), MAX_ORDERS - running.len());
            let taken = self.driver.change_jobs(move |jobs, core| {
                Ok(jobs.engine.take_uploads(core.now.time, most, |id| agents.is_connected(id)))
            });
            // After a failed commit, the next term has the same orders.
            for order in taken.await.unwrap_or_default() {
                running.spawn(self.clone().collect_order(directory.clone(), order));
            }
        }
    }
}
