//! Vectors of what a node has: fixed point in thousandths, as Mesos keeps scalars.

pub mod named;
pub mod text;

use crate::{
    kind::{KINDS, ResourceKind},
    ports::Ports,
};
use serde::{Deserialize, Serialize};
use std::fmt;
use thiserror::Error;

/// Larger amounts are taken for mistakes.
pub const MAX_AMOUNT: f64 = 1e9;

/// The bytes of the unit in which memory and disk are counted.
pub const MIB: f64 = (1 << 20) as f64;

const THOUSAND: f64 = 1_000.0;

/// Why an amount from outside was refused.
#[derive(Clone, Debug, Error, PartialEq)]
pub enum AmountError {
    /// Below zero.
    #[error("{kind}: {value} is negative")]
    Negative {
        /// What of.
        kind: &'static str,
        /// What was given.
        value: f64,
    },
    /// NaN or infinite.
    #[error("{kind}: {value} is not a number")]
    NotFinite {
        /// What of.
        kind: &'static str,
        /// What was given.
        value: f64,
    },
    /// Above [`MAX_AMOUNT`].
    #[error("{kind}: {value} is more than {MAX_AMOUNT:e}")]
    TooLarge {
        /// What of.
        kind: &'static str,
        /// What was given.
        value: f64,
    },
    /// A port range runs backwards, or there are too many.
    #[error("ports: a range ends before it starts, or there are more than {max} ranges", max = crate::ports::MAX_RANGES)]
    Ports,
}

/// An amount of each [`ResourceKind`], in thousandths.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(into = "named::Units", try_from = "named::Units")]
pub struct Amounts(pub [u64; KINDS]);

impl Amounts {
    /// Nothing.
    pub const ZERO: Self = Self([0; KINDS]);

    /// From whole units, rounded to thousandths.
    ///
    /// # Errors
    /// Negative, not finite, or above [`MAX_AMOUNT`].
    pub fn from_units(units: [f64; KINDS]) -> Result<Self, AmountError> {
        let mut amounts = [0; KINDS];
        for ((amount, value), kind) in amounts.iter_mut().zip(units).zip(ResourceKind::FIELDS) {
            if !value.is_finite() {
                return Err(AmountError::NotFinite { kind, value });
            }
            if value < 0.0 {
                return Err(AmountError::Negative { kind, value });
            }
            if value > MAX_AMOUNT {
                return Err(AmountError::TooLarge { kind, value });
            }
            *amount = (value * THOUSAND).round() as u64;
        }
        Ok(Self(amounts))
    }

    /// One kind only, in whole units.
    ///
    /// # Errors
    /// As [`Self::from_units`].
    pub fn one(kind: ResourceKind, units: f64) -> Result<Self, AmountError> {
        let mut all = [0.0; KINDS];
        all[kind as usize] = units;
        Self::from_units(all)
    }

    /// CPUs and memory only, in thousandths.
    #[must_use]
    pub const fn of(cpus_milli: u64, memory_milli_mib: u64) -> Self {
        Self::ZERO.with(ResourceKind::Cpus, cpus_milli).with(ResourceKind::Memory, memory_milli_mib)
    }

    /// Sets the disk, in thousandths of a MiB.
    #[must_use]
    pub const fn with_disk(self, milli_mib: u64) -> Self {
        self.with(ResourceKind::Disk, milli_mib)
    }

    /// Sets the GPUs, in thousandths.
    #[must_use]
    pub const fn with_gpus(self, milli: u64) -> Self {
        self.with(ResourceKind::Gpus, milli)
    }

    const fn with(mut self, kind: ResourceKind, milli: u64) -> Self {
        self.0[kind as usize] = milli;
        self
    }

    /// In whole units.
    #[must_use]
    pub fn units(self) -> [f64; KINDS] {
        self.0.map(|thousandths| thousandths as f64 / THOUSAND)
    }

    /// Thousandths of a CPU.
    #[must_use]
    pub const fn cpus_milli(self) -> u64 {
        self.0[ResourceKind::Cpus as usize]
    }

    /// Thousandths of a MiB of memory.
    #[must_use]
    pub const fn memory_milli_mib(self) -> u64 {
        self.0[ResourceKind::Memory as usize]
    }

    /// Thousandths of a MiB of disk.
    #[must_use]
    pub const fn disk_milli_mib(self) -> u64 {
        self.0[ResourceKind::Disk as usize]
    }

    /// Thousandths of a GPU.
    #[must_use]
    pub const fn gpus_milli(self) -> u64 {
        self.0[ResourceKind::Gpus as usize]
    }

    #[must_use]
    pub const fn cpus(self) -> f64 {
        self.cpus_milli() as f64 / THOUSAND
    }

    #[must_use]
    pub const fn memory_mib(self) -> f64 {
        self.memory_milli_mib() as f64 / THOUSAND
    }

    #[must_use]
    pub const fn gpus(self) -> f64 {
        self.gpus_milli() as f64 / THOUSAND
    }

    /// Whether GPUs are whole: nobody can be given a part of one (as in Mesos).
    #[must_use]
    pub const fn has_whole_gpus(self) -> bool {
        self.gpus_milli().is_multiple_of(1_000)
    }

    /// Without the part of a GPU that only a share can use.
    #[must_use]
    pub fn with_whole_gpus(self) -> Self {
        self.with_gpus(self.gpus_milli() / 1_000 * 1_000)
    }

    /// Whether one offer can be for both: a share of a GPU is the only one in its offer.
    #[must_use]
    pub const fn can_join(self, other: Self) -> bool {
        self.has_whole_gpus() && other.has_whole_gpus()
            || self.gpus_milli() == 0
            || other.gpus_milli() == 0
    }

    /// Whether every amount is zero.
    #[must_use]
    pub fn is_zero(self) -> bool {
        self == Self::ZERO
    }

    /// Whether each amount is at most `other`'s.
    #[must_use]
    #[inline]
    pub fn fits_in(self, other: Self) -> bool {
        self.0.iter().zip(other.0).all(|(a, b)| *a <= b)
    }

    /// Sum, kind by kind.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at].saturating_add(other.0[at])))
    }

    /// Difference, no less than zero in each kind.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at].saturating_sub(other.0[at])))
    }

    /// So many of it.
    #[must_use]
    pub fn times(self, count: usize) -> Self {
        Self(self.0.map(|amount| amount.saturating_mul(count as u64)))
    }

    /// How often it fits in `whole`. 0 if it is nothing.
    #[must_use]
    pub fn times_in(self, whole: Self) -> usize {
        let kinds = self.0.into_iter().zip(whole.0);
        kinds.filter_map(|(part, whole)| whole.checked_div(part)).min().unwrap_or(0) as usize
    }

    /// The smaller, kind by kind.
    #[must_use]
    pub fn min(self, other: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at].min(other.0[at])))
    }

    /// The larger, kind by kind.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at].max(other.0[at])))
    }
}

impl fmt::Display for Amounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut first = true;
        for (amount, kind) in self.units().into_iter().zip(ResourceKind::LABELS) {
            if amount > 0.0 {
                write!(
                    f,
                    "{}{}",
                    if first { "" } else { ", " },
                    ResourceKind::quantity(amount, kind)
                )?;
                first = false;
            }
        }
        if first { write!(f, "nothing") } else { Ok(()) }
    }
}

/// Amounts and ports.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Resources {
    /// What can be divided.
    #[serde(flatten)]
    pub amounts: Amounts,
    /// What is named.
    #[serde(default, skip_serializing_if = "Ports::is_empty")]
    pub ports: Ports,
}

impl From<Amounts> for Resources {
    fn from(amounts: Amounts) -> Self {
        Self { amounts, ports: Ports::default() }
    }
}

impl Resources {
    /// Takes these amounts out, and all ports.
    pub fn take_some(&mut self, amounts: Amounts) -> Self {
        self.amounts = self.amounts.minus(amounts);
        Self { amounts, ports: std::mem::take(&mut self.ports) }
    }

    /// Whether there is nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.amounts.is_zero() && self.ports.is_empty()
    }

    /// Whether all of it is in `other`.
    #[must_use]
    pub fn fits_in(&self, other: &Self) -> bool {
        self.amounts.fits_in(other.amounts) && other.ports.contains(&self.ports)
    }

    /// Both together; `None` if a port is in both.
    #[must_use]
    pub fn checked_plus(&self, other: &Self) -> Option<Self> {
        (!self.ports.intersects(&other.ports)).then(|| self.plus(other))
    }

    /// Both together, each port once.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        Self { amounts: self.amounts.plus(other.amounts), ports: self.ports.union(&other.ports) }
    }

    /// What is left without `other`, no less than nothing.
    #[must_use]
    pub fn minus(&self, other: &Self) -> Self {
        Self { amounts: self.amounts.minus(other.amounts), ports: self.ports.minus(&other.ports) }
    }
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.amounts)?;
        if self.ports.is_empty() { Ok(()) } else { write!(f, ", {}", self.ports) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_amounts_are_refused_by_name() {
        let of = |cpus| Amounts::one(ResourceKind::Cpus, cpus).map_err(|e| e.to_string());
        assert_eq!(of(0.1).unwrap().cpus_milli(), 100);
        assert_eq!(of(-1.0).unwrap_err(), "cpus: -1 is negative");
        assert_eq!(of(f64::NAN).unwrap_err(), "cpus: NaN is not a number");
        assert_eq!(of(f64::INFINITY).unwrap_err(), "cpus: inf is not a number");
        assert_eq!(of(2e9).unwrap_err(), "cpus: 2000000000 is more than 1e9");
    }

    #[test]
    fn arithmetic_stays_at_or_above_zero() {
        let (a, b) = (Amounts::of(1_000, 5), Amounts::of(400, 7));
        assert_eq!(a.minus(b), Amounts::of(600, 0));
        assert_eq!(a.plus(b).minus(b), a);
        assert_eq!(Amounts::ZERO.to_string(), "nothing");
        assert_eq!(Amounts::of(1_500, 64_000).to_string(), "1.5 CPUs, 64 MiB of memory");
    }
}
