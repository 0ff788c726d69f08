//! `--container-image`, as NVIDIA's plugin Pyxis has it. The whole job runs in the image, with its script and its steps.

use crate::{
    cluster::{Cluster, login},
    directories::Needs,
    error::Error,
    syntax::options::Options,
};
use headroom_proto::{
    images::{Reference, is_path},
    v1::{PutFileRequest, SandboxImage},
};
use headroom_server::{
    registry_login,
    store::sha256,
    transfer::{self, Chunks, Sender},
};
use std::fs::File;

/// The reference or the path of an archive. Empty: none.
pub(crate) fn of(options: &Options) -> Result<String, Error> {
    let is_moved = |mount: &&str| {
        mount.split(':').skip(1).any(|it| it != "rw" && Some(it) != mount.split(':').next())
    };
    if let Some(mount) = options.list("container-mounts").into_iter().find(is_moved) {
        return Err(Error::Usage(format!(
            "--container-mounts={mount}: a directory has the same path and mode in the image as on the node"
        )));
    }
    match options.get("container-image") {
        None => Ok(String::new()),
        Some(path) if path.ends_with(".sqsh") => Err(Error::Usage(format!(
            "{path} is a file of Enroot; name the image, or an archive of `docker save`"
        ))),
        Some(path) if is_path(path) => Ok(path.to_owned()),
        Some(name) => {
            let name = name.replacen('#', "/", 1);
            name.parse::<Reference>().map(|_| name).map_err(|error| Error::Usage(error.to_string()))
        }
    }
}

/// Sends an archive to the store.
pub(crate) async fn describe(
    cluster: &Cluster,
    image: &str,
    needs: &Needs,
    options: &Options,
) -> Result<SandboxImage, Error> {
    let mounts = options.list("container-mounts").into_iter().filter_map(|it| it.split(':').next());
    let own = needs.home.iter().chain([&needs.directory]).chain(&needs.output_dirs).cloned();
    let (reference, login) = match is_path(image) {
        true => (store(cluster, image).await?, String::new()),
        false => (image.to_owned(), registry_login::for_image(image).unwrap_or_default()),
    };
    let directories = own.chain(mounts.map(str::to_owned)).collect();
    Ok(SandboxImage {
        reference,
        login,
        directories,
        replaces_entrypoint: true,
        ..SandboxImage::default()
    })
}

async fn store(cluster: &Cluster, path: &str) -> Result<String, Error> {
    let measured = File::open(path).and_then(|file| Ok((file.metadata()?.len(), sha256(file)?)));
    let (size_bytes, sha256) =
        measured.map_err(Error::io(format!("cannot read the image {path}")))?;
    let header = PutFileRequest { size_bytes, sha256, login: login(), ..Default::default() };
    let open = || Ok(Chunks::of_file(&header.sha256, File::open(path)?));
    let stored = transfer::put(&cluster.inputs().await?, (Sender::User, &header), &open).await;
    stored.map_err(|error| Error::Failed(format!("cannot send the image {path}: {error}")))
}
