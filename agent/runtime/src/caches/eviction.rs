//! Measures the caches, and deletes what `agent-core/cache` chooses.

use super::{ENVIRONMENTS, children, open_environments};
use crate::{containers::Layout, inputs, sandbox::usage::Usage};
use headroom_agent_core::{
    cache::{self, Bounds, Entry, Kind},
    disk_space::{Space, scan_pause},
};
use headroom_agent_fetcher::{
    cache_entry::{self, CONTENT},
    image::layer_bytes,
};
use headroom_linux::{
    removal::{remove_tree, remove_tree_gently},
    safe_path,
};
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};
use tracing::{info, warn};
use uuid::Uuid;

/// A puller locks its new layer within this time.
const LOCK_TIME: Duration = Duration::from_secs(60);
/// A task could create files as fast as they are moved.
const MAX_MOVED: usize = 100_000;

/// Keeps the caches within their bounds.
#[derive(Debug)]
pub(crate) struct CacheTrimmer {
    layout: Layout,
    bounds: Bounds,
    /// Of each user's packages.
    sizes: BTreeMap<PathBuf, Measurement>,
}

#[derive(Debug)]
struct Measurement {
    bytes: u64,
    at: Instant,
    cost: Duration,
}

impl CacheTrimmer {
    pub(crate) const fn new(layout: Layout, bounds: Bounds) -> Self {
        Self { layout, bounds, sizes: BTreeMap::new() }
    }

    pub(crate) fn trim(&mut self) {
        let mut before = std::mem::take(&mut self.sizes);
        let (paths, entries) = list(&self.layout, |path, idle| {
            let is_current = |it: &Measurement| {
                it.at.elapsed() < idle.unwrap_or_else(|| scan_pause(it.cost, false))
            };
            let size = before.remove(path).filter(is_current).unwrap_or_else(|| {
                let at = Instant::now();
                Measurement { bytes: space_of(path).bytes, at, cost: at.elapsed() }
            });
            self.sizes.entry(path.to_owned()).or_insert(size).bytes
        });
        for at in cache::expired(&entries, self.bounds) {
            self.sizes.remove(&paths[at].join(CONTENT));
            take_out(&self.layout, &paths[at], entries[at], InUse::Stays);
        }
        for dir in garbage(&self.layout) {
            // A thread that needs the space may be deleting it too. What is left goes in the next round.
            let _ = remove_tree_gently(&dir);
        }
    }
}

/// Whether packages may be deleted under running tasks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum InUse {
    Stays,
    Goes,
}

/// Deletes entries at once, until `shortfall` is made up for. Returns what that has freed.
pub fn free(layout: &Layout, shortfall: Space, in_use: InUse) -> Space {
    if shortfall == Space::default() {
        return shortfall;
    }
    let mut freed = inputs::free(layout, shortfall);
    let (paths, entries) = list(layout, |path, _| space_of(path).bytes);
    let may_go =
        |at: &usize| entries[*at].idle.is_some() || in_use == InUse::Goes && entries[*at].bytes > 0;
    let chosen = cache::eviction_order(&entries).into_iter().filter(may_go);
    let mut dirs = garbage(layout)
        .into_iter()
        .chain(chosen.filter_map(|at| take_out(layout, &paths[at], entries[at], in_use)));
    while shortfall.minus(freed) != Space::default()
        && let Some(dir) = dirs.next()
    {
        freed = freed.plus(space_of(&dir));
        let _ = remove_tree(&dir);
    }
    freed
}

fn space_of(dir: &Path) -> Space {
    Usage::of(&[dir.to_owned()], None, false)
        .by_device
        .into_values()
        .fold(Space::default(), Space::plus)
}

/// What was evicted, and the caches of earlier boots.
fn garbage(layout: &Layout) -> Vec<PathBuf> {
    let current = [layout.images(), layout.packages()];
    current
        .iter()
        .filter_map(|dir| dir.parent())
        .flat_map(children)
        .filter(|dir| !current.contains(dir))
        .collect()
}

/// `measure` gives the size of a user's packages, which have been idle for so long.
fn list(
    layout: &Layout,
    mut measure: impl FnMut(&Path, Option<Duration>) -> u64,
) -> (Vec<PathBuf>, Vec<Entry>) {
    let layers =
        children(&layout.images()).flat_map(|dir| children(&dir)).map(|path| (path, Kind::Layer));
    let packages = children(&layout.packages()).map(|path| (path, Kind::Packages));
    let describe = |(path, kind): (PathBuf, Kind)| {
        let dir = cache_entry::open(&path).ok()?;
        let mut idle = None;
        if dir.try_lock().is_ok() && dir.unlock().is_ok() {
            idle = Some(dir.metadata().ok()?.modified().ok()?.elapsed().unwrap_or_default());
        } else {
            let _ = dir.set_modified(SystemTime::now());
        }
        let entry = match (kind, layer_bytes(&dir)) {
            (Kind::Packages, _) => Entry { kind, bytes: measure(&path.join(CONTENT), idle), idle },
            (_, Some(bytes)) => Entry { kind, bytes, idle },
            (_, None) => Entry {
                kind,
                bytes: 0,
                idle: idle.map(|it| if it > LOCK_TIME { Duration::MAX } else { it }),
            },
        };
        Some((path, entry))
    };
    layers.chain(packages).filter_map(describe).unzip()
}

/// Moves an entry out of its cache in one step, or else the content of packages in use. Returns where that is now.
/// `environments`: what becomes of those that tasks run in.
fn take_out(layout: &Layout, path: &Path, entry: Entry, environments: InUse) -> Option<PathBuf> {
    let place = layout.images().with_file_name(format!("evicted-{}", Uuid::new_v4()));
    let dir = cache_entry::open(path).ok()?;
    let is_unused = dir.try_lock().is_ok() && cache_entry::is_at(&dir, path);
    if !is_unused && entry.idle.is_some() {
        return None;
    }
    let move_child =
        |child: PathBuf| fs::rename(&child, place.join(child.file_name().unwrap_or_default()));
    let moved = fs::create_dir_all(layout.images()).and_then(|()| match is_unused {
        true => fs::rename(path, &place),
        false => {
            fs::create_dir(&place)?;
            let spared = if environments == InUse::Stays { open_environments(&dir) } else { None };
            let is_idle =
                |it: &PathBuf| cache_entry::open(it).is_ok_and(|it| it.try_lock().is_ok());
            let is_spared = |it: &PathBuf| spared.is_some() && it.ends_with(ENVIRONMENTS);
            let idle = spared.iter().flat_map(|all| children(&safe_path::of(all))).filter(is_idle);
            let others = children(&path.join(CONTENT)).filter(|it| !is_spared(it));
            others.chain(idle).take(MAX_MOVED).try_for_each(move_child)
        }
    });
    match moved {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            warn!("cannot evict {}: {error}", path.display())
        }
        _ => info!(bytes = entry.bytes, "evicted {}", path.display()),
    }
    Some(place)
}
