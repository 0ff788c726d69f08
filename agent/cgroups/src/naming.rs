//! The names of the agent's cgroups, relative to the mount points.
//!
//! | cgroup | parent `P` | parent `P.slice` |
//! |---|---|---|
//! | guaranteed container | `P/guaranteed/ID` | `P.slice/P-guaranteed.slice/P-guaranteed-ID.slice` |
//! | lent container | `P-revocable/ID` | `P_revocable.slice/P_revocable-ID.slice` |
//! | supervisors | `P/supervisors` | `P.slice/P-supervisors.scope` |
//!
//! In the name of a slice a dash means nesting (systemd.slice(5)), so `P-revocable.slice` would be inside `P.slice`,
//! where its idle class would yield to guaranteed tasks only.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use cgroups_rs::systemd::{SCOPE_SUFFIX, SLICE_SUFFIX};

use super::{Class, Hierarchy, Mode};

/// The default parent cgroup.
pub const DEFAULT_PARENT: &str = "headroom";
const GUARANTEED: &str = "guaranteed";
const REVOCABLE: &str = "revocable";
const SUPERVISORS: &str = "supervisors";
/// Ends the name of the empty slice that keeps the controllers of its siblings enabled. No id is escaped to this.
const ANCHOR: &str = "-keep.controllers.slice";
/// Exists if systemd is the init system (sd_booted(3)).
const SYSTEMD_RUNTIME: &str = "/run/systemd/system";

/// How the cgroups below one parent are named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Naming {
    /// Plain directories; the parent's path.
    Directories(String),
    /// Slices of systemd; the parent's name without `.slice`.
    Slices(String),
}

/// Whether systemd manages this host's cgroups, all on cgroup v2. Docker then defaults to its `systemd` driver.
#[must_use]
pub(super) fn is_managed_by_systemd(hierarchy: &Hierarchy) -> bool {
    hierarchy.mode() == Mode::V2 && Path::new(SYSTEMD_RUNTIME).is_dir()
}

/// The parent that the setting `cgroup_parent` stands for on this host.
#[must_use]
pub(super) fn effective_parent(hierarchy: &Hierarchy, configured: &str) -> String {
    match configured {
        DEFAULT_PARENT if is_managed_by_systemd(hierarchy) => format!("{configured}{SLICE_SUFFIX}"),
        _ => configured.to_owned(),
    }
}

/// Whether an agent with this `cgroup_parent` has systemd create its cgroups on this host.
#[must_use]
pub fn uses_slices(hierarchy: &Hierarchy, configured: &str) -> bool {
    let naming = Naming::of(hierarchy, &effective_parent(hierarchy, configured));
    is_managed_by_systemd(hierarchy) && naming.is_slices()
}

impl Naming {
    pub(super) fn of(hierarchy: &Hierarchy, parent: &str) -> Naming {
        let is_word = |stem: &&str| {
            stem.starts_with(|c: char| c.is_ascii_alphanumeric())
                && stem.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        };
        match parent.strip_suffix(SLICE_SUFFIX).filter(is_word) {
            Some(stem) if hierarchy.mode() == Mode::V2 => Naming::Slices(stem.to_owned()),
            _ => Naming::Directories(parent.to_owned()),
        }
    }

    pub(super) fn is_slices(&self) -> bool {
        matches!(self, Naming::Slices(_))
    }

    /// The cgroup of all containers of a class.
    pub(super) fn class(&self, class: Class) -> String {
        match (self, class) {
            (Naming::Directories(parent), Class::Guaranteed) => format!("{parent}/{GUARANTEED}"),
            (Naming::Directories(parent), Class::Revocable) => format!("{parent}-{REVOCABLE}"),
            (Naming::Slices(stem), Class::Guaranteed) => {
                format!("{stem}{SLICE_SUFFIX}/{stem}-{GUARANTEED}{SLICE_SUFFIX}")
            }
            (Naming::Slices(stem), Class::Revocable) => format!("{stem}_{REVOCABLE}{SLICE_SUFFIX}"),
        }
    }

    pub(super) fn supervisors(&self) -> String {
        match self {
            Naming::Directories(parent) => format!("{parent}/{SUPERVISORS}"),
            Naming::Slices(stem) => {
                format!("{stem}{SLICE_SUFFIX}/{stem}-{SUPERVISORS}{SCOPE_SUFFIX}")
            }
        }
    }

    /// The cgroup of a container. `ids`: its id, after that of the container around it.
    pub(super) fn container(&self, class: Class, ids: &[&str]) -> String {
        ids.iter().fold(self.class(class), |above, id| match self {
            Naming::Directories(_) => format!("{above}/{id}"),
            Naming::Slices(_) => format!("{above}/{}-{}{SLICE_SUFFIX}", stem(&above), escape(id)),
        })
    }

    /// The id of the container whose directory in the cgroup of `class` has this name.
    pub(super) fn id(&self, class: Class, directory: &str) -> Option<String> {
        match self {
            Naming::Directories(_) => Some(directory.to_owned()),
            Naming::Slices(_) => {
                let rest = directory.strip_prefix(stem(&self.class(class)))?.strip_prefix('-')?;
                unescape(rest.strip_suffix(SLICE_SUFFIX)?)
            }
        }
    }
}

/// The supervisors' directory, from the directory of a class on cgroup v1.
pub(super) fn supervisors_beside(class: &Path) -> Option<PathBuf> {
    let name = class.file_name()?.to_str()?;
    let parent = match name.strip_suffix(REVOCABLE).and_then(|rest| rest.strip_suffix('-')) {
        Some(parent) => class.with_file_name(parent),
        None => class.parent()?.to_owned(),
    };
    Some(parent.join(SUPERVISORS))
}

/// The systemd unit whose cgroup has this name.
pub(super) fn unit(cgroup: &str) -> &str {
    cgroup.rsplit('/').next().unwrap_or(cgroup)
}

/// The unit of the anchor in a slice; also the name of its directory there.
pub(super) fn anchor(slice: &str) -> String {
    format!("{}{ANCHOR}", stem(slice))
}

pub(super) fn is_anchor(dir: &Path) -> bool {
    dir.to_str().is_some_and(|dir| dir.ends_with(ANCHOR))
}

/// The unit of a slice without `.slice`.
pub(super) fn stem(slice: &str) -> &str {
    unit(slice).strip_suffix(SLICE_SUFFIX).unwrap_or(unit(slice))
}

/// Dashes become underscores, which keeps UUIDs readable. Other characters get systemd's `\xNN`.
fn escape(id: &str) -> String {
    id.bytes().fold(String::with_capacity(id.len()), |mut name, byte| {
        match byte {
            b'-' => name.push('_'),
            _ if byte.is_ascii_alphanumeric() => name.push(byte.into()),
            _ => _ = write!(name, "\\x{byte:02x}"),
        }
        name
    })
}

/// `None`: no id is escaped to this.
fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split("\\x");
    let mut id = parts.next()?.replace('_', "-").into_bytes();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        id.push(u8::from_str_radix(code, 16).ok()?);
        id.extend(rest.replace('_', "-").bytes());
    }
    String::from_utf8(id).ok().filter(|id| escape(id) == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cgroups_rs::systemd::utils::expand_slice;
    use proptest::prelude::*;

    #[test]
    fn the_lent_slice_is_at_the_top() {
        let slices = Naming::Slices("headroom".into());
        assert_eq!(
            slices.container(Class::Revocable, &["a-b"]),
            "headroom_revocable.slice/headroom_revocable-a_b.slice"
        );
        let guaranteed = slices.class(Class::Guaranteed);
        assert_eq!(guaranteed, "headroom.slice/headroom-guaranteed.slice");
        assert_eq!(slices.id(Class::Guaranteed, &anchor(&guaranteed)), None);
        assert_eq!(slices.id(Class::Guaranteed, "docker-1.scope"), None);
    }

    proptest! {
        #[test]
        fn a_container_is_where_systemd_puts_its_slice(outer in "\\PC{1,9}", id in "[-_a.:\\\\x5ä]{1,9}") {
            let slices = Naming::Slices("my_tasks".into());
            for class in Class::ALL {
                let inner = slices.container(class, &[&outer, &id]);
                prop_assert_eq!(&expand_slice(unit(&inner)).unwrap(), &inner);
                let alone = slices.container(class, &[&id]);
                prop_assert_eq!(slices.id(class, unit(&alone)), Some(id.clone()));
            }
        }
    }
}
