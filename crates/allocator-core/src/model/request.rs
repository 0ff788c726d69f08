//! What a task needs of one agent, before it is known which ports it gets.

use headroom_types::{
    ports::Ports,
    report::ImageKey,
    resources::{Amounts, Resources},
};
use std::{fmt, sync::Arc};

/// The resources that a framework requests for a task.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Request {
    pub amounts: Amounts,
    /// Ports that it needs by number.
    pub ports: Ports,
    /// Number of further ports; any will do. Lent resources have none.
    pub any_ports: u32,
    /// `None`: every node will do.
    pub nodes: Option<Arc<Nodes>>,
}

/// The nodes that will do for a task, by their hostnames.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Nodes {
    /// Empty: all.
    pub only: Vec<String>,
    pub except: Vec<String>,
    /// Among them, those that have this image are preferred.
    pub image: Option<ImageKey>,
    /// They must have so much free disk, as far as they report it.
    pub free_disk_mib: u64,
    pub free_inodes: u64,
    /// Their lending hours must last so long.
    pub lending_ms: u64,
    /// They must have free capacity for it: no task is preempted on its behalf.
    pub only_free: bool,
}

impl Nodes {
    #[must_use]
    pub fn include(&self, hostname: &str) -> bool {
        let has = |names: &[String]| names.iter().any(|name| name == hostname);
        (self.only.is_empty() || has(&self.only)) && !has(&self.except)
    }
}

impl From<Resources> for Request {
    fn from(Resources { amounts, ports }: Resources) -> Self {
        Self { amounts, ports, any_ports: 0, nodes: None }
    }
}

impl From<Amounts> for Request {
    fn from(amounts: Amounts) -> Self {
        Resources::from(amounts).into()
    }
}

impl Request {
    /// The request without the ports of which any will do.
    #[must_use]
    pub fn named(&self) -> Resources {
        Resources { amounts: self.amounts, ports: self.ports.clone() }
    }

    /// What the task gets where these ports are free. `None`: there are too few.
    #[must_use]
    pub fn with_ports(&self, free: &Ports) -> Option<Resources> {
        let mut resources = self.named();
        if self.any_ports > 0 {
            let more = free.minus(&self.ports).first(self.any_ports)?;
            resources.ports = resources.ports.union(&more);
        }
        Some(resources)
    }

    #[must_use]
    #[inline]
    pub fn fits_in(&self, free: &Resources) -> bool {
        self.amounts.fits_in(free.amounts)
            && (!self.needs_ports()
                || self.with_ports(&free.ports).is_some_and(|resources| resources.fits_in(free)))
    }

    #[must_use]
    pub fn needs_ports(&self) -> bool {
        self.any_ports > 0 || !self.ports.is_empty()
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.named())?;
        match self.any_ports {
            0 => {}
            1 => write!(f, ", a port")?,
            count => write!(f, ", {count} ports")?,
        }
        let Some(Nodes { only, except, free_disk_mib, .. }) = self.nodes.as_deref() else {
            return Ok(());
        };
        if *free_disk_mib > 0 {
            write!(f, ", a node with {free_disk_mib} MiB of free disk")?;
        }
        for (words, names) in [("on", only), ("not on", except)] {
            if !names.is_empty() {
                write!(f, ", {words} {}", names.join(" or "))?;
            }
        }
        Ok(())
    }
}
