//! Quota: the guarantee and the limit of a role. [`crate::model::roles::consumption`] counts what they are for.
//!
//! A limit bounds a role with all roles under it. Reserved resources count for both, even if idle (as
//! in Mesos: allocated plus reserved). Lent resources count for neither: they can be reclaimed at any
//! time.

use headroom_types::{
    kind::KINDS,
    resources::{AmountError, Amounts},
};

/// No limit.
pub const UNLIMITED: Amounts = Amounts([u64::MAX; KINDS]);

/// A role's quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    /// What it gets before others get their fair share.
    pub guarantee: Amounts,
    /// What it never passes.
    pub limit: Amounts,
}

/// A limit from whole units. A kind without an amount is unlimited.
///
/// # Errors
/// An amount is invalid.
pub fn limit(units: [Option<f64>; KINDS]) -> Result<Amounts, AmountError> {
    let mut limit = Amounts::from_units(units.map(Option::unwrap_or_default))?;
    for (amount, units) in limit.0.iter_mut().zip(units) {
        if units.is_none() {
            *amount = u64::MAX;
        }
    }
    Ok(limit)
}

/// A limit in whole units; `None` for kinds without one.
#[must_use]
pub fn limit_units(limit: Amounts) -> [Option<f64>; KINDS] {
    limit.0.map(|milli| (milli != u64::MAX).then(|| milli as f64 / 1_000.0))
}

impl Default for Quota {
    fn default() -> Self {
        Self { guarantee: Amounts::ZERO, limit: UNLIMITED }
    }
}
