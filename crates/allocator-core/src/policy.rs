//! Who may get what. Each function reads the state and changes nothing but its own order.

pub(crate) mod admission;
pub(crate) mod eligibility;
pub mod explain;
pub(crate) mod fair_shares;
pub(crate) mod fairness;
pub(crate) mod gang_hosts;
pub(crate) mod gang_search;
pub(crate) mod gpu_shares;
mod image_locality;
pub(crate) mod lent_memory;
pub(crate) mod limits;
pub(crate) mod overcommit;
pub mod queue;
pub(crate) mod quota_limits;
pub(crate) mod schedule;
pub(crate) mod trial_offers;
