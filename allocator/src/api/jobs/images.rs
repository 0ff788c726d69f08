//! Fixes the digests of a job's images when it is submitted, so that all its tasks and attempts run the same.
//!
//! A node asks the registry. It has to reach that anyway, which neither the client nor the allocator has to.

use crate::api::agents::Directory;
use headroom_proto::{
    images::{is_sha256, sha256_in},
    v1,
};
use std::collections::{BTreeMap, btree_map::Entry};
use tonic::Status;

/// A client waits for so many nodes that do not reach the registry.
const MAX_ASKED_NODES: usize = 2;

fn tagged(job: &mut v1::Job) -> impl Iterator<Item = &mut v1::SandboxImage> {
    let images = job.tasks.iter_mut().filter_map(|one| one.task.as_mut()?.image_mut());
    images.filter(|image| sha256_in(&image.reference).is_none())
}

pub(super) fn has_tags(job: &mut v1::Job) -> bool {
    tagged(job).next().is_some()
}

pub(super) async fn pin(directory: &Directory, job: &mut v1::Job) -> Result<(), Status> {
    let mut known = BTreeMap::new();
    for image in tagged(job) {
        let hash = match known.entry(image.reference.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(resolve(directory, image).await?),
        };
        image.reference = format!("{}@sha256:{hash}", image.reference);
    }
    Ok(())
}

async fn resolve(directory: &Directory, image: &v1::SandboxImage) -> Result<String, Status> {
    let failed = |problem| format!("cannot find the image {}: {problem}", image.reference);
    let agents = directory.image_nodes(MAX_ASKED_NODES);
    // After a restart of the allocator, the client's next try finds them.
    let agents = agents.ok_or_else(|| {
        Status::unavailable(failed("no node is connected that could ask its registry"))
    })?;
    let mut problem =
        "no node runs images; that needs an agent of this release, as root, on Linux 5.12"
            .to_owned();
    for agent in agents {
        match directory.resolve_image(agent, image.clone()).await {
            Ok(answer) if is_sha256(&answer.sha256) => return Ok(answer.sha256),
            Ok(answer) if answer.is_temporary => problem = answer.problem,
            Ok(answer) => {
                problem = answer.problem;
                break;
            }
            Err(error) => problem = error.to_string(),
        }
    }
    Err(Status::invalid_argument(failed(&problem)))
}
