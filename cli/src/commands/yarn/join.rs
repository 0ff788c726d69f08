//! The flags of `headroom yarn up --join`, and the files that they send to the nodes.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::slice;
use std::sync::OnceLock;

use clap::{ArgGroup, Args};
use headroom_hadoop::{Join, NodeFiles, Store, Team, YarnError};
use headroom_proto::v1::{SandboxImage, Uri};

use crate::client::Client;
use crate::commands::run::image;
use crate::failure::Failure;
use crate::inputs::{self, store::store, upload::Upload};

#[derive(Debug, Args)]
#[command(next_help_heading = "Joining your team's YARN")]
#[command(group(ArgGroup::new("software").args(["image", "archives"]).multiple(true).requires("join")))]
pub(super) struct JoinArgs {
    /// Run lent NodeManagers on many nodes, for the ResourceManager of this configuration folder
    #[arg(long, value_name = "DIR", requires = "software")]
    join: Option<PathBuf>,
    /// An image with Java, Hadoop and bash, or ./FILE.tar from `docker save`
    ///
    /// The nodes pull it with your `docker login`. A registry without TLS needs http:// before its name.
    #[arg(long, value_name = "IMAGE", value_parser = image::reference)]
    image: Option<String>,
    /// A .tar, .tar.gz or folder with Hadoop or Java, which is sent to the nodes; can be repeated
    #[arg(long = "archive", value_name = "PATH")]
    archives: Vec<PathBuf>,
    /// Accept that whoever reaches YARN can run programs as you on the lent nodes
    #[arg(long, requires = "join")]
    allow_unauthenticated: bool,
    /// Run at most N NodeManagers
    #[arg(long, value_name = "N", default_value_t = 100, requires = "join")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    max_node_managers: u16,
}

/// The user's image and archives.
pub(super) struct Software<'a> {
    client: &'a Client,
    image: Option<&'a str>,
    image_archive: Option<Upload>,
    archives: Vec<Upload>,
    /// It is packed only once, because a packed folder lasts as long as this process.
    configuration: OnceLock<Upload>,
}

impl JoinArgs {
    /// None: YARN runs on this machine.
    pub(super) fn prepare<'a>(
        &'a self,
        client: &'a Client,
    ) -> Result<Option<Join<Software<'a>>>, Failure> {
        let Some(folder) = &self.join else { return Ok(None) };
        let team = Team::read(folder).map_err(YarnError::from)?;
        if !self.allow_unauthenticated {
            return Err(YarnError::Unauthenticated.into());
        }
        let image = self.image.as_deref();
        let store = Software {
            client,
            image,
            image_archive: image.map(image::archive).transpose()?.flatten(),
            archives: inputs::of_flags(&self.archives, &[])?.0,
            configuration: OnceLock::new(),
        };
        Ok(Some(Join { team, max_node_managers: self.max_node_managers.into(), store }))
    }
}

impl Store for Software<'_> {
    async fn put(&self, folder: &Path) -> Result<NodeFiles, Box<dyn Error + Send + Sync>> {
        let configuration = match self.configuration.get() {
            Some(packed) => packed,
            None => {
                let packed = Upload::of(folder)?;
                self.configuration.get_or_init(|| packed)
            }
        };
        let archives = store(&self.archives, self.client).await?;
        let mut software: Vec<_> = archives.iter().map(|uri| uri.value.clone()).collect();
        let unpacked = |uri| Uri { extract: Some(true), executable: false, ..uri };
        let mut uris: Vec<_> = archives.into_iter().map(unpacked).collect();
        uris.extend(store(slice::from_ref(configuration), self.client).await?);
        let mut image = self
            .image
            .map(|it| SandboxImage { replaces_entrypoint: true, ..image::sandbox_image(it) });
        if let Some(image) = &mut image
            && let Some(stored) = store(self.image_archive.as_slice(), self.client).await?.pop()
        {
            image.reference = stored.value;
        }
        software.extend(image.iter().map(|image| image.reference.clone()));
        Ok(NodeFiles { image, uris, software })
    }
}
