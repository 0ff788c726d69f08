//! Maintenance: when machines are to be unavailable, and which are down.

use crate::model::node::Node;
use headroom_types::names::MAX_NAME_BYTES;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::Ipv4Addr,
    ptr,
};

pub use crate::model::node::Unavailability;

/// Machines in the schedule: at most.
pub const MAX_MACHINES: usize = 100_000;
/// In one record, which stays below [`crate::model::record::MAX_RECORD_BYTES`].
const MACHINES_A_RECORD: usize = 150;

/// A machine by its name, its IPv4 address, or both. It is the machine of every agent that has all
/// that is given.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MachineId {
    /// In small letters; empty: any.
    pub hostname: String,
    /// Empty: any.
    pub ip: String,
}

impl MachineId {
    /// With the name in small letters.
    #[must_use]
    pub fn new(hostname: &str, ip: &str) -> Self {
        Self { hostname: hostname.to_lowercase(), ip: ip.to_owned() }
    }

    fn fault(&self) -> Option<String> {
        if self.hostname.is_empty() && self.ip.is_empty() {
            return Some("both 'hostname' and 'ip' of a machine are empty".to_owned());
        }
        if self.hostname.len() > MAX_NAME_BYTES {
            return Some(format!("a machine's name has more than {MAX_NAME_BYTES} bytes"));
        }
        let wrong = !self.ip.is_empty() && self.ip.parse::<Ipv4Addr>().is_err();
        wrong.then(|| format!("{:?} is no IPv4 address of a machine", self.ip))
    }
}

impl fmt::Display for MachineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.hostname.as_str(), self.ip.as_str()) {
            ("", ip) => f.write_str(ip),
            (hostname, "") => f.write_str(hostname),
            (hostname, ip) => write!(f, "{hostname} ({ip})"),
        }
    }
}

/// Machines that are unavailable at the same time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window {
    /// At least one.
    pub machines: Vec<MachineId>,
    /// When.
    pub unavailability: Unavailability,
}

/// The schedule, and which of its machines are down.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Maintenance {
    pub(crate) windows: Vec<Window>,
    pub(crate) down: BTreeSet<MachineId>,
    /// The windows by machine.
    index: BTreeMap<MachineId, Unavailability>,
}

impl Maintenance {
    /// What was made durable, or a schedule with nothing down.
    #[must_use]
    pub fn new(windows: Vec<Window>, down: BTreeSet<MachineId>) -> Self {
        let of = |window: &Window| {
            let unavailability = window.unavailability;
            window.machines.clone().into_iter().map(move |machine| (machine, unavailability))
        };
        let index = windows.iter().flat_map(of).collect();
        Self { windows, down, index }
    }

    /// The schedule in parts that fit into one record each.
    pub(crate) fn parts(&self) -> Vec<Self> {
        let windows = self.windows.iter();
        let machines =
            windows.flat_map(|window| window.machines.iter().map(move |of| (window, of)));
        let machines: Vec<_> = machines.collect();
        let part = |machines: &[(&Window, &MachineId)]| {
            let windows = machines.chunk_by(|one, other| ptr::eq(one.0, other.0));
            let windows = windows.filter_map(|of| {
                let unavailability = of.first()?.0.unavailability;
                let machines = of.iter().map(|(_, machine)| (*machine).clone()).collect();
                Some(Window { machines, unavailability })
            });
            let down = machines.iter().filter(|(_, machine)| self.down.contains(*machine));
            Self::new(windows.collect(), down.map(|(_, machine)| (*machine).clone()).collect())
        };
        machines.chunks(MACHINES_A_RECORD).map(part).collect()
    }

    /// The number of these parts.
    pub(crate) fn part_count(&self) -> usize {
        self.index.len().div_ceil(MACHINES_A_RECORD)
    }

    /// Adds the next part. A window that was cut is one again.
    pub(crate) fn append(&mut self, part: Self) {
        let mut windows = part.windows.into_iter().peekable();
        if let Some(last) = self.windows.last_mut()
            && let Some(rest) = windows.next_if(|next| next.unavailability == last.unavailability)
        {
            last.machines.extend(rest.machines);
        }
        self.windows.extend(windows);
        self.down.extend(part.down);
        self.index.extend(part.index);
    }

    /// The schedule.
    #[must_use]
    pub fn windows(&self) -> &[Window] {
        &self.windows
    }

    /// Those of the schedule that are down.
    #[must_use]
    pub const fn down(&self) -> &BTreeSet<MachineId> {
        &self.down
    }

    /// The machine of the schedule that an agent's node is.
    #[must_use]
    pub fn machine(&self, node: &Node) -> Option<&MachineId> {
        if self.index.is_empty() {
            return None;
        }
        let (hostname, ip) = (node.hostname.as_str(), node.ip.as_str());
        let names = [(hostname, ip), (hostname, ""), ("", ip)];
        names.iter().find_map(|(hostname, ip)| {
            self.index.get_key_value(&MachineId::new(hostname, ip)).map(|(machine, _)| machine)
        })
    }

    pub(crate) fn unavailability(&self, node: &Node) -> Option<Unavailability> {
        self.machine(node).and_then(|machine| self.index.get(machine).copied())
    }

    pub(crate) fn schedule_fault(&self) -> Option<String> {
        let mut seen = BTreeSet::new();
        for window in &self.windows {
            if window.machines.is_empty() {
                return Some("the list of machines in a maintenance window is empty".to_owned());
            }
            if window.unavailability.duration_ns.is_some_and(|duration| duration < 0) {
                return Some("the duration of an unavailability is negative".to_owned());
            }
            for machine in &window.machines {
                if let Some(fault) = machine.fault() {
                    return Some(fault);
                }
                if !seen.insert(machine) {
                    return Some(format!(
                        "machine {machine} appears more than once in the schedule"
                    ));
                }
            }
        }
        let removed = self.down.iter().find(|machine| !seen.contains(machine));
        removed.map(|machine| {
            format!("machine {machine} is down and cannot be removed from the schedule")
        })
    }

    /// Checks machines that are all to be in the schedule, and `down` or not.
    pub(crate) fn machines_fault(&self, machines: &[MachineId], down: bool) -> Option<String> {
        if machines.is_empty() {
            return Some("the list of machines is empty".to_owned());
        }
        let mut seen = BTreeSet::new();
        for machine in machines {
            if let Some(fault) = machine.fault() {
                return Some(fault);
            }
            if !seen.insert(machine) {
                return Some(format!("machine {machine} is named more than once"));
            }
            if !self.index.contains_key(machine) {
                return Some(format!("machine {machine} is not part of a maintenance schedule"));
            }
            match (down, self.down.contains(machine)) {
                (true, false) => {
                    return Some(format!("machine {machine} is not down and cannot be brought up"));
                }
                (false, true) => return Some(format!("machine {machine} is down already")),
                _ => {}
            }
        }
        None
    }
}
