//! Joins the results of a job's tasks to one tar archive, each below its directory.

use headroom_agent_core::disk_space::MIN_FREE_BYTES;
use headroom_proto::v1::InputPart;
use headroom_server::{
    store::{ObjectId, PartialFile, StoreError, check_space},
    transfer::Content,
};
use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};
use tar::{Builder, EntryType, Header};
use tonic::transport::Channel;

pub(super) async fn join(
    channel: Channel,
    parts: Vec<InputPart>,
    id: &ObjectId,
    dir: &Path,
    direct: bool,
) -> Result<(), StoreError> {
    let unwritable = |source| StoreError::Write { path: dir.to_owned(), source };
    let file = PartialFile::create(dir).await?;
    let mut joined = Builder::new(file.writer().await?);
    for InputPart { directory, id: part } in parts {
        if part.is_empty() {
            add_directory(&mut joined, &directory).map_err(unwritable)?;
            continue;
        }
        let (chunks, dir) =
            (Content::get(channel.clone(), &part.parse()?, direct).await?.file()?, dir.to_owned());
        let added = chunks.read_with(move |from| {
            add(&mut joined, from, (directory.as_ref(), &dir)).map(|()| joined)
        });
        joined = added.await?.map_err(unwritable)?;
    }
    joined.finish().map_err(unwritable)?;
    file.commit(id).await
}

fn add_directory(joined: &mut Builder<File>, path: &str) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Directory);
    header.set_mode(0o755);
    header.set_size(0);
    joined.append_data(&mut header, path, io::empty())
}

fn add(
    joined: &mut Builder<File>,
    part: &mut dyn Read,
    (directory, cache): (&Path, &Path),
) -> io::Result<()> {
    for entry in tar::Archive::new(part).entries()? {
        let mut entry = entry?;
        check_space(cache, entry.size(), MIN_FREE_BYTES)?;
        let (mut header, path) = (entry.header().clone(), directory.join(entry.path()?));
        match entry.link_name()?.map(PathBuf::from) {
            Some(target) => joined.append_link(&mut header, path, target)?,
            None => joined.append_data(&mut header, path, &mut entry)?,
        }
    }
    Ok(())
}
