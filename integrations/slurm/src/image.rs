//! The options of NVIDIA's plugin Pyxis. With those of `sbatch`, the whole job runs in an image, with its script and its
//! steps. With those of a step, only its tasks do (`node/container`).

use crate::{
    cluster::{Cluster, login},
    directories::Needs,
    error::Error,
    syntax::options::Options,
};
use headroom_proto::{
    images::{Reference, is_path},
    v1::{ImageMount, PutFileRequest, SandboxImage},
};
use headroom_server::{
    registry_login,
    store::sha256,
    transfer::{self, Chunks, Sender},
};
use std::{fs::File, path::Path};

const ENROOT_ENDINGS: [&str; 3] = [".sqsh", ".sqfs", ".squashfs"];
/// Enroot's flags for what every mount is here.
const USUAL_FLAGS: [&str; 8] =
    ["rw", "bind", "rbind", "private", "rprivate", "nosuid", "nodev", "x-create=auto"];

/// The reference or the path of an archive. Empty: none.
pub(crate) fn of(options: &Options) -> Result<String, Error> {
    mounts(options)?;
    options.get("container-image").map_or(Ok(String::new()), reference)
}

/// Pyxis writes `[docker://][USER@][REGISTRY#]IMAGE[:TAG]`.
fn reference(text: &str) -> Result<String, Error> {
    if ENROOT_ENDINGS.iter().any(|ending| text.ends_with(ending)) {
        return Err(Error::Usage(format!(
            "{text} is a file of Enroot; name the image that it was imported from, such as nvcr.io#nvidia/pytorch:24.11-py3"
        )));
    }
    if is_path(text) {
        return Ok(text.to_owned());
    }
    let name = text.strip_prefix("docker://").unwrap_or(text);
    let name = match name.split_once('#') {
        // The user's name is in the login.
        Some((registry, image)) => {
            format!("{}/{image}", registry.rsplit('@').next().unwrap_or(registry))
        }
        None => name.to_owned(),
    };
    name.parse::<Reference>().map(|_| name).map_err(|error| Error::Usage(error.to_string()))
}

pub(crate) fn mounts(options: &Options) -> Result<Vec<ImageMount>, Error> {
    options.list("container-mounts").into_iter().map(mount).collect()
}

/// `SOURCE[:TARGET][:FLAG+FLAG]`. The source may be relative.
fn mount(text: &str) -> Result<ImageMount, Error> {
    let invalid = |problem: &str| Error::Usage(format!("--container-mounts={text}: {problem}"));
    let (source, target, flags) = match text.split(':').collect::<Vec<_>>()[..] {
        [source] => (source, None, "rw"),
        [source, target] if target.starts_with('/') => (source, Some(target), "rw"),
        [source, flags] => (source, None, flags),
        [source, target, flags] => (source, Some(target), flags),
        _ => return Err(invalid("write SOURCE, SOURCE:TARGET or SOURCE:TARGET:ro")),
    };
    if let Some(flag) = flags.split('+').find(|flag| *flag != "ro" && !USUAL_FLAGS.contains(flag)) {
        return Err(invalid(&format!(
            "{flag:?} is neither an absolute path nor one of the flags ro and rw"
        )));
    }
    let source = match source.starts_with('/') && !source.contains("..") {
        true => source.to_owned(),
        false => {
            let found = Path::new(source).canonicalize();
            found.map_err(|error| invalid(&error.to_string()))?.display().to_string()
        }
    };
    let mount = ImageMount {
        target: target.map_or_else(|| source.clone(), str::to_owned),
        source,
        read_only: flags.split('+').any(|flag| flag == "ro"),
    };
    mount.check().map(|()| mount).map_err(|error| invalid(&error.to_string()))
}

/// For a whole job. Sends an archive to the store.
pub(crate) async fn describe(
    cluster: &Cluster,
    image: &str,
    needs: &Needs,
    options: &Options,
) -> Result<SandboxImage, Error> {
    // Its runner needs the home for its files, and is not the entrypoint's argument.
    if let Some(name) =
        ["no-container-mount-home", "container-entrypoint"].into_iter().find(|it| options.has(it))
    {
        return Err(Error::Usage(format!(
            "--{name} works only for a step; give it and --container-image to an srun inside a batch script"
        )));
    }
    let mounts = mounts(options)?;
    let own = needs.home.iter().chain([&needs.directory]).chain(&needs.output_dirs).cloned();
    let (reference, login) = match is_path(image) {
        true => (store(cluster, image).await?, String::new()),
        false => (image.to_owned(), registry_login::for_image(image).unwrap_or_default()),
    };
    Ok(SandboxImage {
        reference,
        login,
        directories: own.collect(),
        mounts,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_and_mounts_are_read_as_people_write_them() {
        for text in [
            "nvcr.io#nvidia/a:1",
            "docker://nvcr.io#nvidia/a:1",
            "ann@nvcr.io#nvidia/a:1",
            "nvcr.io/nvidia/a:1",
        ] {
            assert_eq!(reference(text).expect(text), "nvcr.io/nvidia/a:1");
        }
        assert!(reference("./a.sqfs").is_err_and(|error| error.to_string().contains("Enroot")));
        let here = Path::new(".").canonicalize().unwrap().display().to_string();
        for (text, expected) in [
            ("/fsx", ("/fsx", "/fsx", false)),
            ("/ds:ro", ("/ds", "/ds", true)),
            ("/a/:/b:ro+rprivate", ("/a/", "/b", true)),
            (".:/workspace", (&here, "/workspace", false)),
        ] {
            let ImageMount { source, target, read_only } = mount(text).expect(text);
            assert_eq!((&*source, &*target, read_only), expected);
        }
        for text in ["/a:b", "/a:/", "/a:/b:noexec", "/a:/b/../c", "absent:/b", "/a:/b:ro:x"] {
            assert!(mount(text).is_err(), "{text}");
        }
    }
}
