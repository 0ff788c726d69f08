//! Fixes the digests of a job's images when it is submitted, so that all its tasks and attempts run the same.

use super::JobService;
use crate::images::{Audience, Need};
use headroom_allocator_core::command::FrameworkInfo;
use headroom_proto::{images::sha256_in, v1};
use std::collections::BTreeMap;
use tonic::Status;

fn tagged(one: &v1::JobTask) -> Option<&v1::SandboxImage> {
    one.task.as_ref()?.image().filter(|image| sha256_in(&image.reference).is_none())
}

pub(super) fn has_tags(job: &v1::Job) -> bool {
    job.tasks.iter().any(|one| tagged(one).is_some())
}

/// Returns whether that changes anything.
pub(super) fn replace_login(job: &mut v1::Job, login: &str) -> bool {
    let mut is_changed = false;
    for image in job.tasks.iter_mut().filter_map(|one| one.task.as_mut()?.image_mut()) {
        is_changed |= image.login != login;
        login.clone_into(&mut image.login);
    }
    is_changed
}

impl JobService {
    pub(super) async fn pin_images(
        &self,
        info: &FrameworkInfo,
        job: &mut v1::Job,
    ) -> Result<(), Status> {
        let mut pinned = BTreeMap::new();
        for one in &mut job.tasks {
            let Some(image) = tagged(one).cloned() else { continue };
            let tag = image.reference.clone();
            if !pinned.contains_key(&tag) {
                let audience = Audience::of_task(info, one);
                let mut need = Need { owner: info.person().to_owned(), image, audience };
                self.images.pin(&mut need).await.map_err(|failure| self.refusal(&tag, &failure))?;
                pinned.insert(tag.clone(), need.image.reference);
            }
            if let Some(image) = one.task.as_mut().and_then(v1::TaskInfo::image_mut) {
                image.reference.clone_from(&pinned[&tag]);
            }
        }
        Ok(())
    }

    fn refusal(&self, tag: &str, failure: &v1::ResolvedImage) -> Status {
        // After a restart of the allocator, the client's next try finds them.
        if self.directory.streams().is_empty() {
            return Status::unavailable(format!(
                "cannot find the image {tag}: no node is connected that could ask its registry"
            ));
        }
        Status::invalid_argument(format!("cannot find the image {tag}: {}", failure.problem))
    }
}
