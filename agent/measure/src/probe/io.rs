//! Block I/O and fsync calls of tasks and owners, for each device.
//!
//! Each task and owner gets an account, to which the programs charge its cgroups and those below them.
//! Opening and closing one takes system calls; reading takes none.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Once},
};

use aya::{
    Btf, Ebpf,
    maps::{HashMap, MapData},
};
use headroom_agent_cgroups::{Controller, Group, Tree};
use headroom_agent_ebpf::io_row::{
    IoClass, IoRow, Payer, ROWS_PER_ACCOUNT, TOTAL_ROWS, cgroup_key,
};
use headroom_linux::block::{Device, multipath_heads};
use nix::sys::mman::ProtFlags;

use super::{device_io::DeviceIo, error::LoadError, mapped::Mapped, object};

/// Names of the programs, and of their tracepoints.
const PROGRAMS: [&str; 2] = ["block_getrq", "block_rq_complete"];

/// Identifies an account. IDs are not reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AccountId(u64);

impl AccountId {
    /// All processes in no cgroup of an owner or task.
    pub const UNOWNED: Self = Self(0);
}

/// The inodes of a cgroup in the hierarchies of the cpu and the I/O controller, where it exists.
#[derive(Clone, Copy, Debug, Default)]
pub struct CgroupInodes {
    pub cpu: Option<u64>,
    pub io: Option<u64>,
}

impl CgroupInodes {
    #[must_use]
    pub fn of(group: &Group) -> Self {
        let inode = |controller| group.inode(controller).ok();
        // Without the cpu controller, cgroup v2 still has the cgroup.
        let unified =
            || inode(Controller::Unified).filter(|_| group.dir(Controller::Cpu).is_none());
        Self { cpu: inode(Controller::Cpu).or_else(unified), io: inode(Controller::Io) }
    }

    fn keys(self) -> impl Iterator<Item = u64> {
        let cpu = self.cpu.map(|inode| cgroup_key(inode, false));
        cpu.into_iter().chain(self.io.map(|inode| cgroup_key(inode, true)))
    }
}

struct Account {
    index: u32,
    class: IoClass,
    cgroup: CgroupInodes,
    name: String,
}

/// The counters of the attached programs.
pub struct IoProbe {
    payers: HashMap<MapData, u64, u32>,
    rows: Mapped<IoRow>,
    totals: IoTotals,
    path_heads: HashMap<MapData, u64, u32>,
    /// What `path_heads` holds.
    known_paths: BTreeMap<u64, Device>,
    accounts: BTreeMap<AccountId, Account>,
    /// The index that was freed first is used first, so that requests in flight miss the next account.
    free: VecDeque<u32>,
    last_id: u64,
    overflow_warning: Once,
    /// Whether fsync is timed on some file system.
    pub(super) has_fsync: bool,
}

/// All I/O of the node. Any thread can read it.
#[derive(Clone)]
pub struct IoTotals(Arc<Mapped<IoRow>>);

impl IoTotals {
    /// By class and device.
    pub fn read(&self) -> impl Iterator<Item = (IoClass, DeviceIo)> {
        let rows = (0..self.0.len()).filter_map(|index| used_row(&self.0, index));
        rows.map(|row| (row.key.class(), DeviceIo::of(&row)))
    }
}

impl IoProbe {
    /// Attaches the programs for block I/O. There are `slots - 1` accounts.
    pub(super) fn start(ebpf: &mut Ebpf, btf: &Btf, slots: usize) -> Result<Self, LoadError> {
        PROGRAMS.iter().try_for_each(|name| object::attach(ebpf, name, name, btf))?;
        let payers = object::take_map(ebpf, "IO_PAYERS")?;
        let writable = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: the object declares these maps with this type (agent-ebpf/src/accounts.rs).
        let (rows, totals) = unsafe {
            (
                object::map_with(ebpf, "IO_ROWS", slots * ROWS_PER_ACCOUNT as usize, writable)?,
                object::map(ebpf, "IO_TOTALS", TOTAL_ROWS as usize)?,
            )
        };
        let free = (1..slots as u32).collect();
        Ok(Self {
            payers,
            rows,
            totals: IoTotals(Arc::new(totals)),
            path_heads: object::take_map(ebpf, "PATH_HEADS")?,
            known_paths: BTreeMap::new(),
            accounts: BTreeMap::new(),
            free,
            last_id: 0,
            overflow_warning: Once::new(),
            has_fsync: false,
        })
    }

    /// Whether fsync is timed on some file system.
    #[must_use]
    pub const fn has_fsync(&self) -> bool {
        self.has_fsync
    }

    /// Has the I/O on each path of a multipath disk counted for that disk, which takes limits and has a name.
    pub fn follow_paths(&mut self) {
        let paths = multipath_heads();
        for gone in self.known_paths.keys().filter(|path| !paths.contains_key(path)) {
            let _ = self.path_heads.remove(gone);
        }
        for (path, head) in paths.iter().filter(|(path, _)| !self.known_paths.contains_key(path)) {
            if let Err(error) = self.path_heads.insert(path, head.major << 20 | head.minor, 0) {
                tracing::warn!("cannot count the I/O on a path to {}: {error}", head.name());
            }
        }
        self.known_paths = paths;
    }

    /// Counts the agent's cgroups in the totals of their class, also before a task has an account.
    pub fn classify_tree(&mut self, tree: &Tree) {
        for tree in tree.with_predecessors() {
            self.classify(CgroupInodes::of(&tree.revocable()), IoClass::Lent);
            self.classify(CgroupInodes::of(&tree.guaranteed()), IoClass::Owned);
            self.classify(CgroupInodes::of(&tree.root()), IoClass::Background);
        }
    }

    /// Counts a cgroup and those below it in the totals of `class`, unless they have an account.
    pub fn classify(&mut self, cgroup: CgroupInodes, class: IoClass) {
        self.assign(cgroup, Payer::new(class, 0));
    }

    fn assign(&mut self, cgroup: CgroupInodes, payer: Payer) {
        for key in cgroup.keys() {
            if let Err(error) = self.payers.insert(key, payer.0, 0) {
                tracing::warn!("cannot count the block I/O of a cgroup: {error}");
            }
        }
    }

    /// Begins to count a cgroup and those below it. `None`: all accounts are in use.
    pub fn open(&mut self, cgroup: CgroupInodes, class: IoClass, name: &str) -> Option<AccountId> {
        let Some(index) = self.free.pop_front() else {
            self.overflow_warning.call_once(|| {
                tracing::warn!(
                    "the node has more tasks and owners than `ebpf_slots`, so some have no block \
                     latency and fsync time; raise it in the agent's configuration"
                );
            });
            return None;
        };
        // SAFETY: `rows` was mapped writable, and zeros are a free row.
        rows_of(index).for_each(|row| unsafe { self.rows.clear(row) });
        self.assign(cgroup, Payer::new(class, index));
        self.last_id += 1;
        let id = AccountId(self.last_id);
        self.accounts.insert(id, Account { index, class, cgroup, name: name.to_owned() });
        Some(id)
    }

    /// Frees an account. Its I/O stays in the totals.
    pub fn close(&mut self, id: AccountId) {
        let Some(account) = self.accounts.remove(&id) else { return };
        for key in account.cgroup.keys() {
            // A newer account may have taken over the cgroup.
            if self.payers.get(&key, 0).is_ok_and(|payer| Payer(payer).account() == account.index) {
                let _ = self.payers.remove(&key);
            }
        }
        self.free.push_back(account.index);
    }

    /// Changes the name of an account: those of containers and users are looked up later.
    pub fn rename(&mut self, id: AccountId, name: &str) {
        if let Some(account) = self.accounts.get_mut(&id) {
            name.clone_into(&mut account.name);
        }
    }

    /// The name of the owner or task, for people. `None`: the account is closed.
    #[must_use]
    pub fn name(&self, id: AccountId) -> Option<&str> {
        match id {
            AccountId::UNOWNED => Some("processes outside services"),
            _ => self.accounts.get(&id).map(|account| account.name.as_str()),
        }
    }

    /// The devices that an account has used.
    pub fn account(&self, id: AccountId) -> impl Iterator<Item = DeviceIo> {
        self.accounts.get(&id).into_iter().flat_map(|account| self.read(account))
    }

    /// All I/O of the node, by class and device.
    pub fn totals(&self) -> impl Iterator<Item = (IoClass, DeviceIo)> {
        self.totals.read()
    }

    /// As [`Self::totals`], for another thread.
    #[must_use]
    pub fn shared_totals(&self) -> IoTotals {
        self.totals.clone()
    }

    /// The names of all owners and guaranteed tasks that have an account.
    pub fn owner_names(&self) -> impl Iterator<Item = &str> {
        let owned = self.accounts.values().filter(|account| account.class == IoClass::Owned);
        owned.map(|account| account.name.as_str()).chain(self.name(AccountId::UNOWNED))
    }

    /// The I/O of each owner and guaranteed task, and of [`AccountId::UNOWNED`], by device.
    pub fn owners(&self) -> impl Iterator<Item = (AccountId, DeviceIo)> {
        let owned = self.accounts.iter().filter(|(_, account)| account.class == IoClass::Owned);
        let owned = owned.flat_map(|(id, account)| self.read(account).map(|io| (*id, io)));
        let unowned = self.totals().filter(|(class, _)| *class == IoClass::Unowned);
        owned.chain(unowned.map(|(_, io)| (AccountId::UNOWNED, io)))
    }

    fn read(&self, account: &Account) -> impl Iterator<Item = DeviceIo> {
        let rows = rows_of(account.index).map_while(|index| used_row(&self.rows, index));
        rows.map(|row| DeviceIo::of(&row))
    }
}

fn rows_of(account: u32) -> std::ops::Range<usize> {
    let first = account as usize * ROWS_PER_ACCOUNT as usize;
    first..first + ROWS_PER_ACCOUNT as usize
}

/// Reads only the key of a free row.
fn used_row(rows: &Mapped<IoRow>, index: usize) -> Option<IoRow> {
    // SAFETY: the row is in the mapping.
    let key = unsafe { (&raw const (*rows.row(index)?).key).read_volatile() };
    if key.0 == 0 { None } else { rows.copy(index) }
}
