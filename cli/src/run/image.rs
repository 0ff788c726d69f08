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
        let reference = self.reference.clone()?;
        let login = (!is_path(&reference))
            .then(|| registry_login::for_image(&reference))
            .flatten()
            .unwrap_or_default();
        Some(
            SandboxImage {
                reference,
                login,
                replaces_entrypoint: self.no_entrypoint,
                mounts: self.mounts.clone(),
                ..SandboxImage::default()
            }
            .into(),
        )
    }

    pub(super) fn archive(&self) -> Result<Option<Upload>, Failure> {
        let Some(path) = self.reference.as_deref().filter(|text| is_path(text)) else {
            return Ok(None);
        };
        let upload = Upload::of(Path::new(path));
        upload
            .map(Some)
            .map_err(|error| Failure::Usage(format!("cannot send the image {path}: {error}")))
    }
}

fn reference(text: &str) -> Result<String, String> {
    if !is_path(text) {
        text.parse::<Reference>().map_err(|error| error.to_string())?;
    } else if Path::new(text).is_dir() {
        return Err(format!(
            "it is a directory; pack an OCI layout with `tar -cf image.tar -C {text} .`"
        ));
    }
    Ok(text.to_owned())
}
