//! Secrets and configs that come with the task, copied into its container before that starts.

use std::io;

use bollard::query_parameters::UploadToContainerOptions;
use headroom_proto::v1::DockerFile;

use super::error::refused;
use super::{Daemon, DockerError};

impl Daemon {
    pub(super) async fn copy_files(
        &self,
        container: &str,
        files: &[DockerFile],
    ) -> Result<(), DockerError> {
        if files.is_empty() {
            return Ok(());
        }
        let what = "copy the secrets and configs into the container";
        let archive = archive(files).map_err(|error| refused(what, &error.to_string()))?;
        let options = UploadToContainerOptions { path: "/".into(), ..Default::default() };
        let body = bollard::body_full(archive.into());
        self.slowly(what, self.slow.upload_to_container(container, Some(options), body)).await
    }
}

fn archive(files: &[DockerFile]) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for file in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(file.content.len() as u64);
        header.set_mode(file.mode);
        header.set_uid(file.uid.into());
        header.set_gid(file.gid.into());
        header.set_mtime(headroom_server::clock::unix_ms() / 1_000);
        archive.append_data(&mut header, file.path.trim_start_matches('/'), &file.content[..])?;
    }
    archive.into_inner()
}
