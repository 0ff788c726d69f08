//! The minimum of an offer: one of several sets of amounts must be in the offer (Mesos:
//! `min_allocatable_resources`, set for a framework or for the cluster).

use headroom_types::resources::Amounts;
use thiserror::Error;

/// The least CPUs and memory of an offer to a framework that has not said what it wants. Mesos
/// needs one of both (`cpus:0.01|mem:32`), but nothing runs without the other.
pub const SMALLEST: Amounts = Amounts::of(10, 32_000);

/// Maximum number of sets per framework.
pub const MAX_SETS: usize = 64;

/// The minimum has more than [`MAX_SETS`] sets.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("a minimum has at most {MAX_SETS} sets")]
pub struct TooManySets;

/// A framework's minimum. Without sets, every offer is large enough.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Minimum(Vec<Amounts>);

impl Minimum {
    /// Creates a minimum that any of `sets` satisfies.
    ///
    /// # Errors
    /// There are more than [`MAX_SETS`] sets.
    pub fn any_of(sets: Vec<Amounts>) -> Result<Self, TooManySets> {
        if sets.len() > MAX_SETS { Err(TooManySets) } else { Ok(Self(sets)) }
    }

    /// The least amount of each kind over all sets. An offer with less is never large enough.
    #[must_use]
    pub fn least(&self) -> Amounts {
        self.0.iter().copied().reduce(Amounts::min).unwrap_or_default()
    }

    /// Whether an offer of `amounts` is large enough.
    #[must_use]
    pub fn admits(&self, amounts: Amounts) -> bool {
        self.0.is_empty() || self.0.iter().any(|set| set.fits_in(amounts))
    }
}

impl std::fmt::Display for Minimum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let sets: Vec<_> = self.0.iter().map(ToString::to_string).collect();
        write!(f, "{}", if sets.is_empty() { "anything".to_owned() } else { sets.join(", or ") })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_set_is_enough_and_no_sets_mean_no_minimum() {
        let sets = vec![Amounts::of(1_000, 0), Amounts::of(100, 64_000)];
        let minimum = Minimum::any_of(sets).unwrap();
        assert!(minimum.admits(Amounts::of(1_000, 0)));
        assert!(minimum.admits(Amounts::of(100, 64_000)));
        assert!(!minimum.admits(Amounts::of(999, 63_000)));
        assert_eq!(minimum.least(), Amounts::of(100, 0));
        assert!(Minimum::default().admits(Amounts::ZERO));
        assert_eq!(minimum.to_string(), "1 CPU, or 0.1 CPUs, 64 MiB of memory");
        assert!(Minimum::any_of(vec![Amounts::ZERO; MAX_SETS + 1]).is_err());
    }
}
