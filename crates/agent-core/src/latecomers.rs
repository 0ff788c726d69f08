//! Which lent tasks yield their CPUs to the other ones.
//!
//! What a lent task leaves idle is lent again. When it needs its CPUs back, those that came later get almost none, and
//! move if that lasts.

/// A latecomer weighs so much of its request.
pub const WEIGHT: f64 = 0.01;

/// How many of the lent tasks have requests that the node has CPUs for. `requests_milli`: the oldest first.
#[must_use]
pub fn count_in_time(requests_milli: impl IntoIterator<Item = u64>, capacity_milli: u64) -> usize {
    let mut earlier_milli = 0;
    let starts_within = |request_milli: &u64| {
        let is_within = earlier_milli < capacity_milli;
        earlier_milli += request_milli;
        is_within
    };
    requests_milli.into_iter().take_while(starts_within).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tasks_behind_a_full_node_are_late() {
        assert_eq!(count_in_time([1_000, 1_000], 2_000), 2);
        assert_eq!(count_in_time([2_000, 100, 100], 2_000), 1);
        assert_eq!(count_in_time([1_500, 1_000, 100], 2_000), 2);
    }
}
