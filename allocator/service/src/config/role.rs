//! `[roles.<name>]` of the configuration file.

use headroom_allocator_core::quota::{Quota, limit};
use headroom_types::resources::{Amounts, named::Units};
use serde::Deserialize;

/// Allowed weights of roles.
pub const WEIGHT_RANGE: (f64, f64) = (0.001, 1e6);

/// `[roles.<name>]`
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RoleConfig {
    /// A role with weight 2 gets twice the share of a role with weight 1: 0.001 to 1,000,000.
    pub weight: f64,
    /// Whether frameworks of the role can receive lent resources without asking for them.
    pub opportunistic: bool,
    /// Whether tasks of the role can request a part of a GPU.
    pub gpu_shares: bool,
    /// Quota guarantee: the allocator keeps this much available for the role (`{ cpus = 8, mem =
    /// 32768 }`, memory and disk in MiB).
    pub guarantee: Option<Amounts>,
    /// Quota limit of the role and its subroles (`{ cpus = 20 }`). Unset amounts are unlimited.
    pub limit: Option<Units>,
}

impl Default for RoleConfig {
    fn default() -> Self {
        Self { weight: 1.0, opportunistic: false, gpu_shares: false, guarantee: None, limit: None }
    }
}

impl RoleConfig {
    /// The role's quota, if it is configured.
    ///
    /// # Errors
    /// An amount is invalid, or the guarantee exceeds the limit.
    pub fn quota(&self) -> Result<Option<Quota>, String> {
        if self.guarantee.is_none() && self.limit.is_none() {
            return Ok(None);
        }
        let limit =
            limit(self.limit.unwrap_or_default().0).map_err(|problem| problem.to_string())?;
        let guarantee = self.guarantee.unwrap_or_default();
        if !guarantee.fits_in(limit) {
            return Err("the guarantee exceeds the limit".to_owned());
        }
        Ok(Some(Quota { guarantee, limit }))
    }
}

/// Converts a weight to thousandths.
///
/// # Errors
/// The weight is outside of [`WEIGHT_RANGE`].
pub fn weight_milli(weight: f64) -> Result<u64, String> {
    let (least, most) = WEIGHT_RANGE;
    if !(least..=most).contains(&weight) {
        return Err(format!("{weight} is not between {least} and {most}"));
    }
    Ok((weight * 1_000.0).round() as u64)
}
