//! Names the user whose files fill the store's disk, for `headroom status`.

use super::{FileStore, index::Medium, quota::Purpose};
use headroom_allocator_service::access::rights::Rights;
use headroom_server::store::ObjectId;
use headroom_types::names::shell_word;
use std::collections::BTreeSet;

impl FileStore {
    /// A warning if one user's files take more of the disk than it has left for results.
    pub(crate) async fn largest_holder_warning(&self, rights: &Rights) -> Option<String> {
        if self.medium() != Some(Medium::Directory) {
            return None;
        }
        let (owner_key, held_bytes) = self.index().quota.largest_holder()?;
        if held_bytes < self.free_bytes(Purpose::Result) {
            return None;
        }
        // The store knows only the hashes of names.
        let name = self.driver.peek_jobs(move |_, jobs| {
            let all = jobs.engine.all_below(u64::MAX);
            let owners: BTreeSet<_> = all.map(|job| &job.summary().owner).collect();
            owners.into_iter().find(|owner| ObjectId::key_of(owner) == owner_key).cloned()
        });
        let name = name.await.ok()?;
        let amounts = format!(
            "{} MiB of the store, and its disk has {} MiB left",
            held_bytes.div_ceil(1 << 20),
            self.free_bytes(Purpose::Input) >> 20
        );
        Some(match name {
            Some(name) if rights.may_see_user(&name) => format!(
                "{name} holds {amounts}; `headroom job list --all --owner {}` lists the jobs to cancel or delete",
                shell_word(&name)
            ),
            Some(_) => format!("another user holds {amounts}; an operator sees who"),
            None => {
                format!("uploads that no job uses hold {amounts}; they are deleted after an hour")
            }
        })
    }
}
