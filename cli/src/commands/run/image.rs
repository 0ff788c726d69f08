//! The flags that give a task an image as its root directory, without Docker.

use clap::Args;
use headroom_proto::{
    images::{Reference, is_path},
    v1::{Container, ImageMount, SandboxImage},
};
use headroom_server::registry_login;
use std::path::Path;

use crate::{failure::Failure, inputs::upload::Upload};

#[derive(Debug, Args)]
#[command(next_help_heading = "Images")]
pub(super) struct ImageArgs {
    /// Run in this image, without Docker: python:3.12, or ./FILE.tar from `docker save`
    ///
    /// The nodes pull it with your `docker login`. A registry without TLS needs http:// before its name. Without
    /// COMMAND, the image's default command runs.
    #[arg(long = "image", value_name = "IMAGE", value_parser = reference, conflicts_with_all = ["DockerArgs", "here"])]
    pub(super) reference: Option<String>,

    /// Run COMMAND by itself, not as the arguments of the image's entrypoint
    #[arg(long, requires = "reference")]
    no_entrypoint: bool,

    /// Show a file or directory of the node in the image; can be repeated
    ///
    /// The task has no more rights there than without an image.
    #[arg(long = "mount", value_name = "SOURCE[:TARGET][:ro]", requires = "reference")]
    mounts: Vec<ImageMount>,
}

impl ImageArgs {
    /// An archive gets its reference when it is stored.
    pub(super) fn container(&self) -> Option<Container> {
        let image = sandbox_image(self.reference.as_deref()?);
        Some(
            SandboxImage {
                replaces_entrypoint: self.no_entrypoint,
                mounts: self.mounts.clone(),
                ..image
            }
            .into(),
        )
    }

    pub(super) fn archive(&self) -> Result<Option<Upload>, Failure> {
        self.reference.as_deref().map_or(Ok(None), archive)
    }
}

/// The image that the user has typed, with their login at its registry.
pub(crate) fn sandbox_image(reference: &str) -> SandboxImage {
    let login = if is_path(reference) { None } else { registry_login::for_image(reference) };
    SandboxImage {
        reference: reference.to_owned(),
        login: login.unwrap_or_default(),
        ..SandboxImage::default()
    }
}

/// None: the image is at a registry.
pub(crate) fn archive(reference: &str) -> Result<Option<Upload>, Failure> {
    if !is_path(reference) {
        return Ok(None);
    }
    let upload = Upload::of(Path::new(reference));
    upload
        .map(Some)
        .map_err(|error| Failure::Usage(format!("cannot send the image {reference}: {error}")))
}

pub(crate) fn reference(text: &str) -> Result<String, String> {
    if !is_path(text) {
        text.parse::<Reference>().map_err(|error| error.to_string())?;
    } else if Path::new(text).is_dir() {
        return Err(format!(
            "it is a directory; pack an OCI layout with `tar -cf image.tar -C {text} .`"
        ));
    }
    Ok(text.to_owned())
}
