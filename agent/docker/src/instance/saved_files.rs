//! The files that a service has written outside of volumes, from one container to the next.
//!
//! Docker restarts the same container. Here each start needs a new one, because Docker cannot move a container to the
//! cgroup and sandbox of another task. So an exited container is committed to an image, from which the next one starts.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the supervisor or the node, before the commit | the container stays; the sweep or the next start commits it |
//! | the commit, as on a full disk | the container stays, and the next start fails with the cause until it succeeds |
//! | the job is stopped or changed between two containers | nobody uses the image, and it expires |

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::time::Duration;

use bollard::models::{ContainerConfig, ContainerCreateBody, ContainerStateStatusEnum};
use bollard::query_parameters::{
    CommitContainerOptions, CreateContainerOptions, CreateImageOptions, ListImagesOptions,
    RemoveImageOptions,
};
use headroom_agent_runtime::containers::{
    ContainerSpec, Layout,
    docker::{Instance, owner},
    state_files::KILL_FILE,
};
use headroom_server::{clock::unix_ms, store::sha256};
use tokio::task::spawn_blocking;
use tokio_stream::StreamExt as _;

use crate::body::CONTAINER_LABEL;
use crate::error::refused;
use crate::pull::Image;
use crate::{Daemon, DockerError};

const REPOSITORY: &str = "headroom-saved-files";
/// Of a container whose files are to be saved: the tag of their image.
const TAG_LABEL: &str = "headroom.saved-files.tag";
/// Of such an image: whose it is.
const IMAGE_OWNER_LABEL: &str = "headroom.saved-files.agent";
/// Of such an image: the host name of its container. Servers such as RabbitMQ find their data by it.
const HOSTNAME_LABEL: &str = "headroom.saved-files.hostname";
/// Of such an image, and so of its containers: how many commits it consists of.
const COMMITS_LABEL: &str = "headroom.saved-files.commits";
/// Each commit adds a layer with a copy of all changed files, and Docker allows about 125 layers. After so many, the
/// layers are merged into one.
const MAX_COMMITS: u32 = 16;
/// An image that no container uses is removed at this age.
const EXPIRY: Duration = Duration::from_secs(7 * 86_400);
/// Below the agent's own directory.
const LOCKS_FOLDER: &str = "saved-files";
const SAVE: &str = "save the files of the service's last container";

fn image_name(tag: &str) -> String {
    format!("{REPOSITORY}:{tag}")
}

/// Keeps supervisors and the sweep from saving one container at once. Tags with the same beginning share a lock, so that
/// there are at most 256 files.
async fn lock(layout: &Layout, tag: &str) -> io::Result<File> {
    let folder = layout.meta().join(LOCKS_FOLDER);
    let name: String = tag.chars().filter(char::is_ascii_hexdigit).take(2).collect();
    fs::create_dir_all(&folder)?;
    let file = File::create(folder.join(name))?;
    spawn_blocking(move || file.lock().map(|()| file)).await?
}

/// Whether the container has a host name of its own. Only then is it in a network of the project.
fn has_own_hostname(body: &ContainerCreateBody) -> bool {
    let mut endpoints = body.networking_config.iter().flat_map(|it| &it.endpoints_config);
    let uts_mode = body.host_config.as_ref().and_then(|host| host.uts_mode.as_deref());
    endpoints.any(|networks| !networks.is_empty()) && uts_mode != Some("host")
}

impl Daemon {
    /// Starts a new container from the files of its instance's last one, if they were saved. Call it only while no other
    /// container of the instance runs.
    pub(crate) async fn restore_files(
        &self,
        layout: &Layout,
        tag: &str,
        body: &mut ContainerCreateBody,
    ) -> Result<(), DockerError> {
        for (docker_id, _) in self.labelled(format!("{TAG_LABEL}={tag}")).await? {
            self.save_and_remove(layout, &docker_id).await?;
        }
        let Some(image) = self.find_image(&image_name(tag)).await? else { return Ok(()) };
        if body.hostname.is_none() && has_own_hostname(body) {
            body.hostname = image.config.labels.unwrap_or_default().remove(HOSTNAME_LABEL);
        }
        body.image = Some(image.name);
        Ok(())
    }

    /// Removes any container. If that is to be restarted, its files are saved first; those of one that the agent has
    /// killed are not needed again.
    pub(crate) async fn save_and_remove(
        &self,
        layout: &Layout,
        container: &str,
    ) -> Result<(), DockerError> {
        let config = self.inspect(container).await?.and_then(|found| found.config);
        let mut labels = config.and_then(|config| config.labels).unwrap_or_default();
        let Some(tag) = labels.remove(TAG_LABEL) else { return self.remove(container).await };
        let _lock = lock(layout, &tag).await.map_err(|error| refused(SAVE, &error.to_string()))?;
        // Whoever had the lock may have removed it.
        let Some(found) = self.inspect(container).await? else { return Ok(()) };
        let status = found.state.and_then(|state| state.status);
        let own_id = labels.remove(CONTAINER_LABEL).unwrap_or_default();
        let was_killed = layout.container(&own_id).join(KILL_FILE).exists();
        let has_run = !matches!(
            status,
            Some(
                ContainerStateStatusEnum::CREATED
                    | ContainerStateStatusEnum::REMOVING
                    | ContainerStateStatusEnum::DEAD
            )
        );
        if has_run && !was_killed {
            self.save(layout, container, &tag, found.config.unwrap_or_default()).await?;
        }
        self.remove(container).await?;
        if was_killed {
            self.remove_image(&image_name(&tag)).await;
        }
        self.remove_unused_images(layout).await
    }

    async fn save(
        &self,
        layout: &Layout,
        container: &str,
        tag: &str,
        mut config: ContainerConfig,
    ) -> Result<(), DockerError> {
        let owner = owner(layout.state());
        let labels = config.labels.get_or_insert_default();
        let commits: u32 = labels.get(COMMITS_LABEL).and_then(|it| it.parse().ok()).unwrap_or(0);
        let is_full = commits >= MAX_COMMITS;
        let commits = if is_full { 1 } else { commits + 1 };
        labels.insert(COMMITS_LABEL.to_owned(), commits.to_string());
        labels.insert(IMAGE_OWNER_LABEL.to_owned(), owner.clone());
        labels.extend(config.hostname.take().map(|name| (HOSTNAME_LABEL.to_owned(), name)));
        if !is_full {
            return self.commit(container, tag, config).await;
        }
        // An imported image lacks the configuration, and only a commit can add all of that.
        let merged_tag = format!("{tag}-merged");
        let helper = format!("{REPOSITORY}-{tag}");
        self.remove(&helper).await?;
        self.import(container, &merged_tag, &owner).await?;
        let options = CreateContainerOptions { name: Some(helper.clone()), ..Default::default() };
        let body = ContainerCreateBody {
            image: Some(image_name(&merged_tag)),
            cmd: Some(vec!["never-started".to_owned()]),
            ..ContainerCreateBody::default()
        };
        self.slowly(SAVE, self.slow.create_container(Some(options), body)).await?;
        let committed = self.commit(&helper, tag, config).await;
        self.remove(&helper).await?;
        self.remove_image(&image_name(&merged_tag)).await;
        committed
    }

    async fn commit(
        &self,
        container: &str,
        tag: &str,
        config: ContainerConfig,
    ) -> Result<(), DockerError> {
        let options = CommitContainerOptions {
            container: Some(container.to_owned()),
            repo: Some(REPOSITORY.to_owned()),
            tag: Some(tag.to_owned()),
            ..CommitContainerOptions::default()
        };
        self.slowly(SAVE, self.slow.commit_container(options, config)).await.map(drop)
    }

    /// Makes an image of one layer from all files of a container.
    async fn import(&self, container: &str, tag: &str, owner: &str) -> Result<(), DockerError> {
        let archive = self.slow.export_container(container).map(|it| it.map_err(io::Error::other));
        let options = CreateImageOptions {
            from_src: Some("-".to_owned()),
            repo: Some(REPOSITORY.to_owned()),
            tag: Some(tag.to_owned()),
            changes: vec![format!("LABEL {IMAGE_OWNER_LABEL}={owner:?}")],
            ..CreateImageOptions::default()
        };
        let body = bollard::body_try_stream(archive);
        let mut progress = self.slow.create_image(Some(options), Some(body), None);
        while self.slowly(SAVE, async { progress.next().await.transpose() }).await?.is_some() {}
        Ok(())
    }

    /// Removes the agent's images of saved files that have lost their tag or have expired.
    pub(crate) async fn remove_unused_images(&self, layout: &Layout) -> Result<(), DockerError> {
        let label = format!("{IMAGE_OWNER_LABEL}={}", owner(layout.state()));
        let filters = Some(HashMap::from([("label".to_owned(), vec![label])]));
        let options = ListImagesOptions { all: true, filters, ..ListImagesOptions::default() };
        let mut images =
            self.quickly("list its images", self.quick.list_images(Some(options))).await?;
        let now_s = unix_ms() / 1_000;
        // Docker keeps an image while another one is based on it, so the children go first.
        while let Some(at) =
            images.iter().position(|image| images.iter().all(|other| other.parent_id != image.id))
        {
            let image = &images[at];
            let has_tag = image.repo_tags.iter().any(|tag| !tag.starts_with("<none>"));
            let age = Duration::from_secs(now_s.saturating_sub(image.created.unsigned_abs()));
            let is_removed = (!has_tag || age > EXPIRY) && self.remove_image(&image.id).await;
            let mut kept_parent = images.swap_remove(at).parent_id;
            while !is_removed && let Some(at) = images.iter().position(|it| it.id == kept_parent) {
                kept_parent = images.swap_remove(at).parent_id;
            }
        }
        Ok(())
    }

    /// Returns whether Docker has done that: it keeps an image that a container uses. The service's own image stays also
    /// if it has no tag, because a failed change goes back to it.
    async fn remove_image(&self, name: &str) -> bool {
        let options = RemoveImageOptions { noprune: true, ..RemoveImageOptions::default() };
        let request = self.slow.remove_image(name, Some(options), None);
        self.slowly("remove an image", request).await.is_ok()
    }
}

/// Marks a new container whose files are to be saved, and returns the tag of their image. `None`: it is never restarted.
pub(crate) fn mark(
    layout: &Layout,
    instance: &Instance,
    spec: &ContainerSpec,
    image: &Image,
    body: &mut ContainerCreateBody,
) -> Result<Option<String>, DockerError> {
    if instance.saved_files_key.is_empty() {
        return Ok(None);
    }
    let owner = owner(layout.state());
    let identity = [&owner, &spec.framework, &spec.task, &instance.saved_files_key, &image.id];
    let tag = sha256(identity.map(String::as_str).join("\n").as_bytes())
        .map_err(|error| refused(SAVE, &error.to_string()))?;
    body.labels.get_or_insert_default().insert(TAG_LABEL.to_owned(), tag.clone());
    Ok(Some(tag))
}
