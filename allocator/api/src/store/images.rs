//! The files of the store that images consist of.
//!
//! A registry names each manifest, configuration and layer by its hash, as the store does. So they are ordinary input
//! files of the job's owner, and a job's record names them all through the digest of its image.

use super::{FileStore, lock, quota::Purpose, ticket::Ticket};
use headroom_jobs::engine::Engine;
use headroom_proto::images::is_sha256;
use headroom_server::store::ObjectId;
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::SystemTime,
};
use tonic::Code;

/// Nodes accept no larger one.
const MAX_MANIFEST_BYTES: u64 = 4 << 20;
const MAX_NESTED_INDEXES: usize = 4;
/// Of the hash, `TaskSpec::image_hash` has so many.
const KEY_DIGITS: usize = 16;

/// By owner and `TaskSpec::image_hash`: whether a job that has not finished needs it.
type NamedImages = BTreeMap<(String, u64), bool>;

/// The hashes that an index or a manifest names.
#[derive(Debug, Default, PartialEq, Eq)]
struct Parts {
    manifests: Vec<String>,
    blobs: Vec<String>,
}

/// The manifests that the last sweep has needed.
#[derive(Clone, Debug, Default)]
pub(super) struct ManifestCache(Arc<Mutex<BTreeMap<ObjectId, Arc<Parts>>>>);

pub(super) fn named(engine: &Engine) -> NamedImages {
    let mut named = NamedImages::new();
    for job in engine.all_below(u64::MAX) {
        for hash in job.spec().tasks.iter().filter_map(|one| one.image_hash) {
            *named.entry((job.summary().owner.clone(), hash)).or_default() |= !job.is_finished();
        }
    }
    named
}

/// What is no manifest, such as the archive of an image, has none.
fn parts_of(manifest: &[u8]) -> Parts {
    let manifest: Value = serde_json::from_slice(manifest).unwrap_or_default();
    let hash = |descriptor: &Value| {
        let hash = descriptor["digest"].as_str()?.strip_prefix("sha256:")?;
        is_sha256(hash).then(|| hash.to_owned())
    };
    let list = |name: &str| manifest[name].as_array().into_iter().flatten();
    Parts {
        manifests: list("manifests").filter_map(hash).collect(),
        blobs: list("layers").chain([&manifest["config"]]).filter_map(hash).collect(),
    }
}

impl FileStore {
    pub(crate) fn ticket_for_image(&self, owner: &str) -> Ticket<'_> {
        self.issue_ticket(owner, Purpose::Image)
    }

    /// Whether it has all these files, which then stay for a while.
    pub(crate) fn keeps_all(&self, owner: &str, hashes: &[String]) -> bool {
        let mut index = self.index();
        hashes.iter().all(|hash| {
            ObjectId::new(owner, hash).is_ok_and(|id| index.touch(&id, SystemTime::now()))
        })
    }

    /// Those that it has, each with whether it is needed. One that it lacks is not lost, but copied again.
    pub(super) async fn files_of_images(&self, images: NamedImages) -> BTreeMap<ObjectId, bool> {
        let mut files = BTreeMap::new();
        let mut used = BTreeMap::new();
        for ((owner, hash), is_needed) in images {
            let found = match self.files_of_image(&owner, hash, &mut used).await {
                Some(found) => found,
                // Any of them may be a part of it.
                None => self.index().inputs_of(&ObjectId::key_of(&owner)).cloned().collect(),
            };
            for id in found {
                *files.entry(id).or_default() |= is_needed;
            }
        }
        *lock(&self.manifests.0) = used;
        files
    }

    /// `None`: a manifest cannot be read now.
    async fn files_of_image(
        &self,
        owner: &str,
        hash: u64,
        used: &mut BTreeMap<ObjectId, Arc<Parts>>,
    ) -> Option<BTreeSet<ObjectId>> {
        let mut files = BTreeSet::new();
        let least = ObjectId::new(owner, &format!("{:0<64}", format!("{hash:016x}"))).ok()?;
        let present = |hash: &String| {
            let id = ObjectId::new(owner, hash).ok()?;
            self.index().find(&id, hash.len())
        };
        let mut manifests = Vec::from_iter(self.index().find(&least, KEY_DIGITS));
        for _ in 0..=MAX_NESTED_INDEXES {
            for (id, bytes) in std::mem::take(&mut manifests) {
                if bytes > MAX_MANIFEST_BYTES || !files.insert(id.clone()) {
                    continue;
                }
                let parts = self.parts_in(&id).await?;
                manifests.extend(parts.manifests.iter().filter_map(present));
                files.extend(parts.blobs.iter().filter_map(present).map(|(id, _)| id));
                if self.index().contains(&id) {
                    used.insert(id, parts);
                }
            }
        }
        Some(files)
    }

    async fn parts_in(&self, id: &ObjectId) -> Option<Arc<Parts>> {
        if let Some(parts) = lock(&self.manifests.0).get(id) {
            return Some(Arc::clone(parts));
        }
        // A read would wait for the store to open, which may wait for this.
        self.medium()?;
        match self.read_whole(id).await {
            Ok(manifest) => Some(Arc::new(parts_of(&manifest))),
            Err(status) if [Code::NotFound, Code::DataLoss].contains(&status.code()) => {
                Some(Arc::default())
            }
            Err(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_hashes_are_taken_from_a_manifest() {
        let [a, b] = ["a", "b"].map(|digit| digit.repeat(64));
        let manifest = json!({
            "config": {"digest": format!("sha256:{a}")},
            "layers": [{"digest": format!("sha256:{b}")}, {"digest": "sha256:../key"}, 7],
        });
        let parts = parts_of(manifest.to_string().as_bytes());
        assert_eq!(parts, Parts { manifests: Vec::new(), blobs: vec![b, a] });
        assert_eq!(parts_of(b"a tar archive"), Parts::default());
    }
}
