//! The resource limits that a job takes over from its submitter: `--propagate`.

use crate::error::{Error, invalid};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const RESOURCES: [(&str, Resource); 10] = [
    ("AS", Resource::RLIMIT_AS),
    ("CORE", Resource::RLIMIT_CORE),
    ("CPU", Resource::RLIMIT_CPU),
    ("DATA", Resource::RLIMIT_DATA),
    ("FSIZE", Resource::RLIMIT_FSIZE),
    ("MEMLOCK", Resource::RLIMIT_MEMLOCK),
    ("NOFILE", Resource::RLIMIT_NOFILE),
    ("NPROC", Resource::RLIMIT_NPROC),
    ("RSS", Resource::RLIMIT_RSS),
    ("STACK", Resource::RLIMIT_STACK),
];

/// Soft limits, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Limits(BTreeMap<String, u64>);

impl Limits {
    /// Those that `names` selects. Without a name, all.
    pub(crate) fn of_this_process(names: &[&str]) -> Result<Self, Error> {
        let known = RESOURCES.iter().map(|(name, _)| *name).chain(["ALL", "NONE"]);
        if let Some(unknown) =
            names.iter().find(|name| !known.clone().any(|it| it.eq_ignore_ascii_case(name)))
        {
            return Err(invalid("propagate", unknown));
        }
        let has = |wanted| names.iter().any(|name| name.eq_ignore_ascii_case(wanted));
        let selected =
            RESOURCES.into_iter().filter(|(name, _)| names.is_empty() || has("ALL") || has(name));
        Ok(Self(
            selected
                .filter_map(|(name, resource)| Some((name.to_owned(), getrlimit(resource).ok()?.0)))
                .collect(),
        ))
    }

    /// Sets them for this process, as far as its hard limits allow.
    pub(crate) fn apply(&self) -> nix::Result<()> {
        for (name, resource) in RESOURCES {
            if let Some(soft) = self.0.get(name) {
                let (_, hard) = getrlimit(resource)?;
                setrlimit(resource, hard.min(*soft), hard)?;
            }
        }
        Ok(())
    }
}
