//! The files on the nodes and in the store.

use super::{Run, TRUE_OFFSET_MS};
use crate::Planted;
use headroom_jobs::{
    engine::{MissingFiles, Packed, Upload, UploadKind, UploadOrder, Uploaded},
    stored::Archive,
};
use headroom_sim::seed::Seed;
use headroom_types::ids::TaskHandle;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Sandbox {
    pub(super) job: u64,
    /// The steps of work in its checkpoint directory.
    pub(super) done: u64,
    pub(super) result: Option<String>,
    pub(super) input: Option<BTreeSet<String>>,
}

#[derive(Debug, Default)]
pub(super) struct Store {
    pub(super) sandboxes: BTreeMap<TaskHandle, Sandbox>,
    pub(super) files: BTreeSet<String>,
    /// Those that no record has named any more.
    pub(super) deleted: BTreeSet<String>,
    /// Those that a fault has ever destroyed.
    pub(super) lost: BTreeSet<String>,
    /// Those that were stored while the wall clock was wrong, and so may stay for longer.
    pub(super) misdated: BTreeSet<String>,
    pub(super) is_full: bool,
    /// Each with the epoch of its leader.
    orders: Vec<(u32, UploadOrder)>,
}

impl Store {
    pub(super) fn lose_one(&mut self, seed: &mut Seed) {
        if let Some(id) = self.files.iter().nth(seed.below(self.files.len() + 1)).cloned() {
            self.files.remove(&id);
            self.lost.insert(id);
        }
    }

    fn answer(&mut self, kind: UploadKind, upload: &Upload) -> Uploaded {
        let sandbox = self.sandboxes.get(&upload.handle);
        let id = match kind {
            UploadKind::Output => return Uploaded::Output(None),
            UploadKind::Results => sandbox.and_then(|it| it.result.clone()),
            _ => sandbox.map(|it| format!("{}:{}", upload.task_id, it.done)),
        };
        self.files.extend(id.clone());
        let archive =
            id.map(|id| Archive { path: upload.paths[0].name.clone(), id, ..Archive::default() });
        Uploaded::Archives(Packed { archives: Vec::from_iter(archive), ..Packed::default() })
    }
}

impl Run<'_> {
    pub(super) fn upload(&mut self) {
        let Self { world, store, .. } = self;
        for order in world.finished_uploads(&mut store.orders) {
            let is_skipped = world.leader.planted == Some(Planted::LastCheckpointSkipped)
                && order.kind == UploadKind::LastCheckpoint;
            let has_failed = store.is_full || !world.is_linked(order.agent);
            let answer = |upload| match (has_failed, is_skipped) {
                (true, _) => Uploaded::Failed("no space".into()),
                (_, true) => Uploaded::Unchanged,
                _ => store.answer(order.kind, upload),
            };
            // A node may run out of time.
            let answered = 1 + world.seed.below(order.uploads.len());
            let answers = order.uploads.iter().take(answered).map(answer).collect();
            if world.leader.setup.clock_offset_ms != TRUE_OFFSET_MS {
                store.misdated.extend(
                    order
                        .uploads
                        .iter()
                        .filter_map(|it| store.sandboxes.get(&it.handle)?.result.clone()),
                );
            }
            world.answer_upload(order, answers);
        }
    }

    /// Deletes what no record names, and reports what is missing.
    pub(super) fn sweep(&mut self) {
        let named = BTreeSet::from_iter(self.world.leader.jobs.engine.named_files().uploaded);
        self.store.deleted.extend(self.store.files.extract_if(.., |id| !named.contains(id)));
        let missing = MissingFiles { ids: &named - &self.store.files, may_return: false };
        let _ = self.world.leader.change(|jobs, core| {
            jobs.engine.set_missing(core.now, &missing);
            Ok(())
        });
    }
}
