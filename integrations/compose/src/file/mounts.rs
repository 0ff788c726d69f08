//! Volumes, folders of the host and memory that a container sees as folders.

use super::{
    error::{Error, Problem},
    fields::{Fields, Unread},
    node::{Node, Place, Value, normal},
    quantity,
    resources::{Mount, MountOptions, MountSource},
    scalar,
};
use std::path::Path;

const EXPECTED: &str = "SOURCE:TARGET, with `:ro` behind it if nothing may be written";
const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "slave", "rslave", "shared", "rshared"];

pub(super) fn read(service: &mut Fields, unread: &mut Unread) -> Result<Vec<Mount>, Error> {
    service.refuse("volumes_from", "the data would be missing; mount a named volume in both")?;
    service
        .refuse("volume_driver", "the data would be elsewhere; give a named volume a `driver`")?;
    let mut all = Vec::new();
    for item in service.list("volumes")? {
        all.push(match &item.value {
            Value::Text { text, .. } => {
                short(text, &item.place, unread).ok_or_else(|| item.wrong("volumes", EXPECTED))?
            }
            _ => long(item, unread)?,
        });
    }
    all.extend(service.texts("tmpfs")?.iter().map(|text| memory(text)));
    let mut mounts: Vec<Mount> = Vec::new();
    for mount in all {
        // A later file replaces what an earlier one mounts there.
        match mounts.iter_mut().find(|known| known.target == mount.target) {
            Some(known) => *known = mount,
            None => mounts.push(mount),
        }
    }
    Ok(mounts)
}

fn short(text: &str, place: &Place, unread: &mut Unread) -> Option<Mount> {
    let parts: Vec<_> = text.split(':').collect();
    // `C:\data:/data` is a path of Windows.
    let (source, rest) = if is_drive(text) && parts.len() > 2 {
        (&text[..parts[0].len() + 1 + parts[1].len()], &parts[2..])
    } else {
        (parts[0], &parts[1..])
    };
    let (source, target, flags) = match rest {
        [] => (MountSource::Anonymous, source, ""),
        [target] => (named(source, place), *target, ""),
        [target, flags] => (named(source, place), *target, *flags),
        _ => return None,
    };
    let (mut read_only, mut options) = (false, MountOptions::default());
    for flag in flags.split(',') {
        match flag {
            "ro" | "rw" => read_only = flag == "ro",
            "z" | "Z" => options.selinux = Some(flag.to_owned()),
            "nocopy" => options.no_copy = true,
            _ if PROPAGATIONS.contains(&flag) => options.propagation = Some(flag.to_owned()),
            // Hints for Docker Desktop, without a meaning on Linux.
            "" | "cached" | "delegated" | "consistent" => {}
            _ => {
                let why = "Docker has no such option for a mount; write ro, rw, z, Z or nocopy";
                unread.refuse(place.refusal(&format!("volumes: {flag}"), why));
            }
        }
    }
    let is_whole = parts.iter().all(|part| !part.is_empty());
    is_whole.then(|| Mount { target: clean(target), source, read_only, options })
}

fn is_drive(text: &str) -> bool {
    let mut chars = text.chars();
    chars.next().is_some_and(|c| c.is_ascii_alphabetic())
        && chars.next() == Some(':')
        && chars.next().is_some_and(|c| matches!(c, '/' | '\\'))
}

/// A path starts with one of these; all else is the name of a volume.
fn named(source: &str, place: &Place) -> MountSource {
    if source.starts_with(['.', '/', '~', '\\']) || is_drive(source) {
        MountSource::Path(place.resolve(source))
    } else {
        MountSource::Volume(source.to_owned())
    }
}

fn clean(target: &str) -> String {
    normal(Path::new(target)).display().to_string()
}

/// `/run:size=16m,mode=755`
fn memory(text: &str) -> Mount {
    let (target, options) = text.split_once(':').unwrap_or((text, ""));
    let tmpfs: Vec<_> = options.split(',').filter(|it| !it.is_empty()).map(str::to_owned).collect();
    let size = tmpfs.iter().find_map(|option| option.strip_prefix("size="));
    Mount {
        target: clean(target),
        source: MountSource::Memory { bytes: size.and_then(quantity::bytes) },
        read_only: tmpfs.iter().any(|option| option == "ro"),
        options: MountOptions { tmpfs, ..MountOptions::default() },
    }
}

fn long(node: Node, unread: &mut Unread) -> Result<Mount, Error> {
    const TYPES: &str = "volume, bind with a `source`, or tmpfs";
    let (place, no_target) = (node.place.clone(), node.wrong("volumes", "`target` too"));
    let mut fields = Fields::new(node, "volumes.")?;
    let kind = fields.text("type")?.unwrap_or_else(|| "volume".to_owned());
    let (read_only, mut options) = (fields.flag("read_only")?, MountOptions::default());
    let source = match (kind.as_str(), fields.word("source")?) {
        ("bind", Some(source)) => {
            bind(&mut fields, &mut options, unread)?;
            MountSource::Path(place.resolve(&source))
        }
        ("volume", Some(source)) => {
            volume(&mut fields, &mut options, unread)?;
            MountSource::Volume(source)
        }
        ("volume", None) if read_only => {
            return Err(place.refusal("volumes.read_only", "give the volume a name"));
        }
        ("volume", None) => MountSource::Anonymous,
        ("tmpfs", _) => {
            options.tmpfs.extend(read_only.then(|| "ro".to_owned()));
            MountSource::Memory { bytes: tmpfs(&mut fields, &mut options, unread)? }
        }
        _ => {
            let (key, value) = ("type".to_owned(), format!("{kind:?}"));
            return Err(place.error(Problem::Value { key, value, expected: TYPES }));
        }
    };
    let target = clean(&fields.text("target")?.ok_or(no_target)?);
    fields.skip(&["consistency"]);
    fields.close(unread);
    Ok(Mount { target, source, read_only, options })
}

fn bind(mount: &mut Fields, options: &mut MountOptions, unread: &mut Unread) -> Result<(), Error> {
    let Some(mut fields) = mount.below("bind", "volumes.bind.")? else { return Ok(()) };
    let among = |words: &[&str], text: &str| words.contains(&text).then(|| text.to_owned());
    options.selinux = fields.parsed("selinux", "z or Z", |text| among(&["z", "Z"], text))?;
    let expected = "rprivate, rslave or rshared";
    options.propagation = fields.parsed("propagation", expected, |it| among(&PROPAGATIONS, it))?;
    let creates = fields.parsed("create_host_path", "true or false", scalar::boolean)?;
    options.must_exist = creates == Some(false);
    fields.skip_if("recursive", |mode| mode == "enabled");
    fields.refuse("recursive", "mounts below the path would be exposed; mount each by itself")?;
    fields.close(unread);
    Ok(())
}

fn volume(
    mount: &mut Fields,
    options: &mut MountOptions,
    unread: &mut Unread,
) -> Result<(), Error> {
    let Some(mut fields) = mount.below("volume", "volumes.volume.")? else { return Ok(()) };
    (options.no_copy, options.subpath) = (fields.flag("nocopy")?, fields.word("subpath")?);
    fields.close(unread);
    Ok(())
}

/// Returns its size.
fn tmpfs(
    mount: &mut Fields,
    options: &mut MountOptions,
    unread: &mut Unread,
) -> Result<Option<u64>, Error> {
    let Some(mut fields) = mount.below("tmpfs", "volumes.tmpfs.")? else { return Ok(None) };
    let bytes = fields.parsed("size", "a size, such as 64m", quantity::bytes)?;
    options.tmpfs.extend(bytes.map(|bytes| format!("size={bytes}")));
    options.tmpfs.extend(fields.mode("mode")?.map(|mode| format!("mode={mode:o}")));
    fields.close(unread);
    Ok(bytes)
}
