//! Launch orders that the agent has received and not carried out yet.
//!
//! The link stores each order before it reports it as received, and the task manager removes it when the
//! task has started. An agent whose process dies in between finds the order here and carries it out. So a
//! task that the allocator reports as accepted starts, and tasks of a group start all or none.
//!
//! Only the process may die: the files are not synced, and those of an earlier boot are removed. A reboot
//! ends all tasks of the node, and the allocator repeats unconfirmed orders.

use crate::tasks::message::Message;
use headroom_agent_runtime::containers::Layout;
use headroom_agent_state::checkpoint;
use headroom_linux::boot::boot_id;
use headroom_proto::v1 as wire;
use prost::Message as _;
use std::{
    fs, io,
    path::{Path, PathBuf},
};
use tracing::{error, warn};

const LAUNCH: &str = "launch-";
const GROUP: &str = "group-";

/// The files of the orders.
#[derive(Clone, Debug)]
pub struct OrderJournal {
    /// None: without a boot's id an order could be carried out again after a reboot.
    dir: Option<PathBuf>,
}

impl OrderJournal {
    /// Opens the journal and removes the orders of earlier boots.
    #[must_use]
    pub fn open(layout: &Layout) -> Self {
        let orders = layout.meta().join("orders");
        let dir = boot_id().map(|boot| orders.join(boot)).and_then(|dir| {
            remove_others(&orders, &dir)?;
            fs::create_dir_all(&dir)?;
            Ok(dir)
        });
        if let Err(error) = &dir {
            let path = orders.display();
            warn!("cannot store orders in {path}, so a crash of the agent can lose some: {error}");
        }
        Self { dir: dir.ok() }
    }

    /// Stores an order. Returns whether it will survive the agent's process.
    pub(crate) fn store(&self, launch: &wire::Launch) -> bool {
        self.write(LAUNCH, launch.handle, launch)
    }

    /// Stores the order of a task group.
    pub(crate) fn store_group(&self, order: &wire::LaunchGroup) -> bool {
        self.write(GROUP, first(order), order)
    }

    fn write(&self, kind: &str, handle: u64, order: &impl prost::Message) -> bool {
        let Some(dir) = &self.dir else { return false };
        let file = dir.join(format!("{kind}{handle}"));
        let stored = checkpoint::save_bytes_volatile(&file, &order.encode_to_vec());
        if let Err(error) = &stored {
            warn!("cannot store an order, so a crash of the agent can lose it: {error}");
        }
        stored.is_ok()
    }

    /// The launch is started or refused.
    pub(crate) fn finish(&self, handle: u64) {
        self.remove(LAUNCH, handle);
    }

    /// All launches of the group that begins with `first` are started or refused.
    pub(crate) fn finish_group(&self, first: u64) {
        self.remove(GROUP, first);
    }

    fn remove(&self, kind: &str, handle: u64) {
        let dir = self.dir.iter();
        dir.for_each(|dir| _ = fs::remove_file(dir.join(format!("{kind}{handle}"))));
    }

    /// The orders that an earlier process did not finish, by the time of their arrival.
    pub(crate) fn unfinished(&self) -> Vec<Message> {
        let entries = self.dir.iter().filter_map(|dir| fs::read_dir(dir).ok()).flatten().flatten();
        let mut orders: Vec<_> = entries.filter_map(|entry| read(&entry.path())).collect();
        // The allocator's numbers ascend.
        orders.sort_by_key(|(handle, _)| *handle);
        orders.into_iter().map(|(_, order)| order).collect()
    }
}

pub(crate) fn first(order: &wire::LaunchGroup) -> u64 {
    order.launches.first().map_or(0, |launch| launch.handle)
}

fn remove_others(orders: &Path, current: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(orders) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let path = entry?.path();
        if path.is_dir() && path != current {
            fs::remove_dir_all(path)?;
        } else if path.is_file() {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Reads an order and its first handle. A half-written file is removed: its order was never reported as stored.
fn read(path: &Path) -> Option<(u64, Message)> {
    let name = path.file_name()?.to_str()?;
    let read = || -> Result<_, String> {
        let bytes = fs::read(path).map_err(|error| error.to_string())?;
        if name.starts_with(LAUNCH) && path.extension().is_none() {
            let launch = wire::Launch::decode(&*bytes).map_err(|error| error.to_string())?;
            return Ok((launch.handle, Message::Launch(Box::new(launch))));
        }
        if name.starts_with(GROUP) && path.extension().is_none() {
            let order = wire::LaunchGroup::decode(&*bytes).map_err(|error| error.to_string())?;
            return Ok((first(&order), Message::LaunchGroup(order)));
        }
        Err("it is no order".to_owned())
    };
    read()
        .inspect_err(|error| {
            error!("removed {}: {error}", path.display());
            let _ = fs::remove_file(path);
        })
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn handles(journal: &OrderJournal) -> Vec<u64> {
        let orders = journal.unfinished().into_iter();
        let handle = |order| match order {
            Message::Launch(launch) => launch.handle,
            Message::LaunchGroup(order) => first(&order),
            other => panic!("not an order: {other:?}"),
        };
        orders.map(handle).collect()
    }

    #[test]
    fn unfinished_orders_are_found_again_in_their_order() {
        let state = tempfile::tempdir().expect("a directory");
        let layout = Layout::new(state.path());
        let journal = OrderJournal::open(&layout);
        let launch = |handle| wire::Launch { handle, ..wire::Launch::default() };
        let group = wire::LaunchGroup { launches: vec![launch(11), launch(12)] };
        assert!([10, 9, 13].iter().all(|handle| journal.store(&launch(*handle))));
        assert!(journal.store_group(&group));
        journal.finish(9);
        let journal = OrderJournal::open(&layout);
        assert_eq!(handles(&journal), [10, 11, 13]);
        journal.finish_group(11);
        assert_eq!(handles(&journal), [10, 13]);
    }

    #[test]
    fn orders_of_an_earlier_boot_are_removed() {
        let state = tempfile::tempdir().expect("a directory");
        let layout = Layout::new(state.path());
        let earlier = layout.meta().join("orders/an-earlier-boot");
        fs::create_dir_all(&earlier).expect("made");
        let launch = wire::Launch { handle: 7, ..wire::Launch::default() };
        fs::write(earlier.join("launch-7"), launch.encode_to_vec()).expect("written");
        assert!(handles(&OrderJournal::open(&layout)).is_empty());
        assert!(!earlier.exists());
    }
}
