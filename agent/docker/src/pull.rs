//! Which image a container runs, and when that is pulled.

use bollard::auth::DockerCredentials;
use bollard::models::ImageConfig;
use headroom_agent_runtime::containers::docker::DockerSpec;
use headroom_linux::log_line;

use super::daemon::found;
use super::error::refused;
use super::{Daemon, DockerError};

/// Words of registries that want a login. Docker Hub says the same of a misspelt name.
const DENIALS: [&str; 4] = ["unauthorized", "denied", "authentication", "no basic auth"];

/// An image that the node has.
#[derive(Debug)]
pub(super) struct Image {
    /// What to call it at Docker.
    pub(super) name: String,
    pub(super) id: String,
    pub(super) config: ImageConfig,
    architecture: String,
}

impl Image {
    /// `platform`: such as `linux/arm64`. Without an architecture any image will do.
    fn is_for(&self, platform: &str) -> bool {
        platform.split('/').nth(1).is_none_or(|asked| match asked {
            "x86_64" | "x86-64" => self.architecture == "amd64",
            "aarch64" => self.architecture == "arm64",
            "armhf" | "armel" => self.architecture == "arm",
            "i386" => self.architecture == "386",
            _ => self.architecture == asked,
        })
    }
}

impl Daemon {
    pub(super) async fn find_image(&self, name: &str) -> Result<Option<Image>, DockerError> {
        let request = found(self.quick.inspect_image(name));
        let found = self.quickly(&format!("look up the image {name}"), request).await?;
        Ok(found.map(|found| Image {
            name: name.to_owned(),
            id: found.id.unwrap_or_default(),
            config: found.config.unwrap_or_default(),
            architecture: found.architecture.unwrap_or_default(),
        }))
    }

    /// Finds or pulls the image. `login`: the credentials for its registry; the error is a sentence.
    pub(super) async fn have_image(
        &self,
        docker: &DockerSpec,
        login: impl FnOnce(&str) -> Result<Option<DockerCredentials>, String>,
    ) -> Result<Image, DockerError> {
        let name = docker.tagged();
        let what = format!("pull the image {name}");
        let platform = docker.options.as_ref().map_or("", |options| &options.platform);
        let mut present = self.find_image(&name).await?.filter(|image| image.is_for(platform));
        if let Some(id) = &docker.image_id {
            let pinned = match present.take_if(|image| image.id == *id) {
                Some(image) => Some(image),
                None => self.find_image(id).await?,
            };
            if let Some(image) = pinned {
                return Ok(image);
            }
        }
        if let Some(image) = present.take_if(|_| !docker.force_pull || docker.never_pull) {
            return Ok(image);
        }
        if docker.never_pull {
            return Err(refused(&what, "the node lacks it, and its pull policy forbids that"));
        }
        let login = login(&name).map_err(|why| refused(&what, &why))?;
        let has_login = login.is_some();
        match (self.pull(&name, platform, login).await, present) {
            (Ok(()), _) => {}
            // A service must come back also while its registry is away.
            (Err(error), Some(image)) if docker.instance.is_some() => {
                log_line!("{error}; it runs the image that the node has");
                return Ok(image);
            }
            (Err(error), _) => return Err(if has_login { error } else { with_login_hint(error) }),
        }
        self.find_image(&name).await?.ok_or_else(|| refused(&what, "somebody has removed it"))
    }
}

fn with_login_hint(error: DockerError) -> DockerError {
    match error {
        DockerError::Refused { what, words } if DENIALS.iter().any(|it| words.contains(it)) => {
            let hint = "if the image is private, name a file of `docker login` in the agent's setting \
                `docker_config`";
            refused(&what, &format!("{words}; {hint}"))
        }
        other => other,
    }
}
