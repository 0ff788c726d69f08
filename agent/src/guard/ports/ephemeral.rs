//! Keeps the kernel from choosing a listed port for a connection or for port 0, which no hook of a cgroup can do.
//!
//! The setting holds for the whole machine until it reboots. So the agent notes what it has added, and takes only that back.

use headroom_agent_state::checkpoint::{self, CheckpointError};
use headroom_linux::boot::boot_id;
use headroom_types::ports::Ports;
use serde::{Deserialize, Serialize};
use std::{fs, io, ops::RangeInclusive, path::Path};
use thiserror::Error;

const RESERVED: &str = "/proc/sys/net/ipv4/ip_local_reserved_ports";
const FILE: &str = "added_reserved_ports.json";

#[derive(Debug, Error)]
pub(crate) enum ReserveError {
    #[error("owner_ports has {0} of the kernel's {1} ephemeral ports; list at most half of them")]
    TooMany(u32, usize),
    #[error("cannot change {RESERVED}: {0}")]
    Setting(#[from] io::Error),
    #[error(transparent)]
    State(#[from] CheckpointError),
}

#[derive(Serialize, Deserialize)]
struct Added {
    boot_id: String,
    ranges: Vec<(u16, u16)>,
}

/// The ports that the kernel chooses from.
pub(super) fn range() -> RangeInclusive<u16> {
    let text = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let mut ends = text.split_whitespace().filter_map(|port| port.parse().ok());
    ends.next().unwrap_or(32_768)..=ends.next().unwrap_or(60_999)
}

/// Replaces the ports that the agent with the files in `meta` has reserved before.
pub(crate) fn reserve(meta: &Path, listed: &[RangeInclusive<u16>]) -> Result<(), ReserveError> {
    let all = range();
    let file = meta.join(FILE);
    let clamped = listed.iter().map(|it| (*it.start().max(all.start()), *it.end().min(all.end())));
    let wanted = ports_of(clamped);
    if wanted.is_empty() && !file.exists() {
        return Ok(());
    }
    // The owners' own connections need the others.
    if wanted.count() as usize > all.len() / 2 {
        return Err(ReserveError::TooMany(wanted.count(), all.len()));
    }
    let boot_id = boot_id()?;
    let before = checkpoint::load::<Added>(&file)?.filter(|it| it.boot_id == boot_id);
    let before = ports_of(before.into_iter().flat_map(|it| it.ranges));
    let of_others = parse(&fs::read_to_string(RESERVED)?).minus(&before);
    let added = wanted.minus(&of_others);
    checkpoint::save(&file, &Added { boot_id, ranges: added.ranges().to_vec() })?;
    let reserved = of_others.union(&added);
    let texts = reserved.ranges().iter().map(|(first, last)| format!("{first}-{last}"));
    Ok(fs::write(RESERVED, Vec::from_iter(texts).join(",") + "\n")?)
}

fn parse(text: &str) -> Ports {
    ports_of(text.trim().split(',').filter_map(|item| {
        let (first, last) = item.split_once('-').unwrap_or((item, item));
        first.parse().ok().zip(last.parse().ok())
    }))
}

/// Leaves out empty ranges.
fn ports_of(ranges: impl Iterator<Item = (u16, u16)>) -> Ports {
    let each = ranges.filter_map(|range| Ports::from_ranges(&[range]));
    each.fold(Ports::default(), |all, one| all.union(&one))
}
