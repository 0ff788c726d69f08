//! Which ports of a node are reserved for its owners, and for how long.

use headroom_types::time::Time;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::RangeInclusive,
    time::Duration,
};

/// How long a port stays reserved after its last use. Only the time in which an agent runs counts.
const MAX_MEMORY: Duration = Duration::from_secs(90 * 86_400);
/// Most ports in the ephemeral range are never used again. They stay as long as they were used, and at least this long.
const MIN_MEMORY: Duration = Duration::from_secs(600);
/// An owner that has had an ephemeral port for so long is taken for a service, which gets as long to restart.
const SERVICE_TIME: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Port {
    Tcp(u16),
    Udp(u16),
}

impl Port {
    #[must_use]
    pub const fn number(self) -> u16 {
        let (Self::Tcp(number) | Self::Udp(number)) = self;
        number
    }
}

impl fmt::Display for Port {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(number) => write!(formatter, "{number}"),
            Self::Udp(number) => write!(formatter, "{number}/udp"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reservation {
    None,
    /// A lent task cannot ask for the port, but may get it from a bind to port 0. Programs do not expect that call to
    /// fail, and a busy server leaves thousands of ephemeral ports behind.
    ByNumber,
    /// A lent task does not get the port in either way.
    Full,
}

#[derive(Clone, Copy, Debug)]
struct Usage {
    since: Time,
    reserved_until: Time,
    /// Until when a service may still be restarting.
    service_until: Option<Time>,
}

/// The number of ports bounds it.
#[derive(Clone, Debug)]
pub struct OwnerPorts {
    /// By the operator.
    listed: BTreeSet<Port>,
    used: BTreeMap<Port, Usage>,
    ephemeral: RangeInclusive<u16>,
}

impl OwnerPorts {
    /// `saved`: what [`Self::save`] has returned to an earlier agent.
    pub fn new(
        now: Time,
        listed: impl Iterator<Item = u16>,
        ephemeral: RangeInclusive<u16>,
        saved: &[(Port, u64)],
    ) -> Self {
        let usage = |left_s| {
            let left = Duration::from_secs(left_s).min(MAX_MEMORY);
            Usage { since: now, reserved_until: now + left, service_until: None }
        };
        Self {
            listed: listed.flat_map(|number| [Port::Tcp(number), Port::Udp(number)]).collect(),
            used: saved.iter().map(|(port, left_s)| (*port, usage(*left_s))).collect(),
            ephemeral,
        }
    }

    #[must_use]
    pub fn is_ephemeral(&self, port: Port) -> bool {
        self.ephemeral.contains(&port.number())
    }

    /// An owner has bound the port, or still has it. Returns whether its reservation has changed.
    pub fn note_use(&mut self, now: Time, port: Port) -> bool {
        let before = self.reservation(port);
        let min_memory = if self.is_ephemeral(port) { MIN_MEMORY } else { MAX_MEMORY };
        let first = Usage { since: now, reserved_until: now, service_until: None };
        let usage = self.used.entry(port).or_insert(first);
        let age = now.since(usage.since);
        usage.reserved_until = usage.reserved_until.max(now + age.clamp(min_memory, MAX_MEMORY));
        usage.service_until = (age >= SERVICE_TIME).then_some(now + SERVICE_TIME);
        self.reservation(port) != before
    }

    /// Returns the ports whose reservation may have changed.
    pub fn expire(&mut self, now: Time) -> Vec<Port> {
        let mut changed = self.release(|usage| usage.reserved_until <= now);
        for (port, usage) in &mut self.used {
            changed.extend(usage.service_until.take_if(|until| *until <= now).map(|_| *port));
        }
        changed
    }

    /// Releases all ports that the operator has not listed, and returns them.
    pub fn forget(&mut self) -> Vec<Port> {
        self.release(|_| true)
    }

    fn release(&mut self, is_over: impl Fn(&Usage) -> bool) -> Vec<Port> {
        let over = self.used.extract_if(.., |_, usage| is_over(usage));
        over.map(|(port, _)| port).filter(|port| !self.listed.contains(port)).collect()
    }

    #[must_use]
    pub fn reservation(&self, port: Port) -> Reservation {
        match self.used.get(&port) {
            _ if self.listed.contains(&port) => Reservation::Full,
            None => Reservation::None,
            Some(Usage { service_until: None, .. }) if self.is_ephemeral(port) => {
                Reservation::ByNumber
            }
            Some(_) => Reservation::Full,
        }
    }

    #[must_use]
    pub fn reserved(&self) -> BTreeSet<Port> {
        self.listed.iter().chain(self.used.keys()).copied().collect()
    }

    /// The used ports, each with the seconds for which it stays reserved.
    #[must_use]
    pub fn save(&self, now: Time) -> Vec<(Port, u64)> {
        let left_s = |usage: &Usage| usage.reserved_until.since(now).as_secs();
        self.used.iter().map(|(port, usage)| (*port, left_s(usage))).collect()
    }
}

/// The numbers of ports as at most `max` ranges. If there are more, the last one covers the gaps between them too.
pub fn ranges(ports: impl Iterator<Item = Port>, max: usize) -> Vec<(u16, u16)> {
    let mut ranges: Vec<(u16, u16)> = Vec::new();
    for number in ports.map(Port::number).collect::<BTreeSet<_>>() {
        let is_full = ranges.len() >= max;
        match ranges.last_mut() {
            Some((_, last)) if is_full || *last + 1 == number => *last = number,
            _ => ranges.push((number, number)),
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(days: u64) -> Time {
        Time::from_millis(days * 86_400_000)
    }

    #[test]
    fn a_service_keeps_its_port_across_restarts_and_a_passing_one_expires() {
        let new = |saved| OwnerPorts::new(day(0), [5_432].into_iter(), 32_768..=60_999, saved);
        let redis = Port::Tcp(6_379);
        let grpc = Port::Tcp(50_051);
        let passing = Port::Tcp(40_000);
        let mut ports = new(&[]);
        for port in [redis, grpc, passing] {
            assert!(ports.note_use(day(0), port));
        }
        assert!(!ports.note_use(day(0), redis));
        ports.note_use(day(0), Port::Tcp(5_432));
        ports.note_use(day(7), grpc);
        assert_eq!(ports.expire(day(7)), [passing]);
        let saved = ports.save(day(10));
        let mut ports = new(&saved);
        assert_eq!(ports.expire(day(3)), []);
        assert_eq!(ports.expire(day(79)), [grpc]);
        assert_eq!(ports.expire(day(80)), [redis]);
        assert_eq!(ports.reserved(), [Port::Tcp(5_432), Port::Udp(5_432)].into());
    }

    #[test]
    fn the_kernels_choice_is_refused_only_while_a_service_may_restart() {
        let mut ports = OwnerPorts::new(day(0), [45_000].into_iter(), 32_768..=60_999, &[]);
        let grpc = Port::Tcp(50_051);
        assert_eq!(ports.reservation(Port::Udp(45_000)), Reservation::Full);
        assert_eq!(ports.reservation(grpc), Reservation::None);
        ports.note_use(day(0), grpc);
        assert_eq!(ports.reservation(grpc), Reservation::ByNumber);
        assert!(ports.note_use(day(7), grpc));
        assert_eq!(ports.expire(day(7) + SERVICE_TIME / 2), []);
        assert_eq!(ports.reservation(grpc), Reservation::Full);
        assert_eq!(ports.expire(day(7) + SERVICE_TIME), [grpc]);
        assert_eq!(ports.reservation(grpc), Reservation::ByNumber);
    }

    #[test]
    fn more_ranges_than_a_report_takes_still_cover_every_port() {
        let ports = [Port::Udp(1), Port::Tcp(2), Port::Tcp(4), Port::Tcp(6), Port::Tcp(u16::MAX)];
        assert_eq!(ranges(ports.into_iter(), 2), [(1, 2), (4, u16::MAX)]);
    }
}
