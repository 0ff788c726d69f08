//! Bars that show what is used beside what is reserved.

use headroom_proto::v1::{AgentState, Resources};

/// The marks of the parts: used, reserved but idle, free.
const MARKS: [&str; 3] = ["█", "▒", "·"];

/// How much of something is used, reserved, and there.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Amount {
    /// `None`: not measured.
    pub(crate) used: Option<f64>,
    pub(crate) reserved: f64,
    pub(crate) total: f64,
}

impl Amount {
    pub(crate) fn plus(self, other: Self) -> Self {
        let used = match (self.used, other.used) {
            (Some(one), Some(two)) => Some(one + two),
            (one, two) => one.or(two),
        };
        Amount { used, reserved: self.reserved + other.reserved, total: self.total + other.total }
    }

    /// The three parts of a bar of this width, each as a text of marks.
    pub(crate) fn bar(self, width: usize) -> [String; 3] {
        let marks = |amount: f64| match self.total > 0.0 {
            // `as` saturates, and makes 0 of what is no number.
            true => ((amount / self.total).clamp(0.0, 1.0) * width as f64).round() as usize,
            false => 0,
        };
        let used = marks(self.used.unwrap_or(0.0));
        let reserved = marks(self.reserved).max(used);
        let lengths = [used, reserved - used, width - reserved];
        [0, 1, 2].map(|part| MARKS[part].repeat(lengths[part]))
    }
}

/// CPUs and memory in MiB of all connected nodes.
pub(crate) fn totals(agents: &[AgentState]) -> [Amount; 2] {
    let there = agents.iter().filter(|agent| agent.connected).map(amounts);
    there.fold([Amount::default(); 2], |[cpus, memory], [more_cpus, more_memory]| {
        [cpus.plus(more_cpus), memory.plus(more_memory)]
    })
}

/// CPUs and memory in MiB of a node.
pub(crate) fn amounts(agent: &AgentState) -> [Amount; 2] {
    let used = agent.usage.unwrap_or_default();
    let total = agent.total.clone().unwrap_or_default();
    let amount = |used, of: fn(&Resources) -> f64| {
        let [guaranteed, lent] =
            [&agent.guaranteed, &agent.revocable].map(|r| r.as_ref().map_or(0.0, of));
        // Lent resources that stand on a reservation count once, as in the ledger.
        let reserved = (guaranteed + lent).min(guaranteed.max(of(&total)));
        Amount { used, reserved, total: of(&total) }
    };
    [amount(used.cpus, |r| r.cpus), amount(used.memory_mib, |r| r.memory_mib)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn used_stands_before_what_is_only_reserved() {
        let half = Amount { used: Some(2.0), reserved: 4.0, total: 8.0 };
        assert_eq!(half.bar(8).concat(), "██▒▒····");
        let busy = Amount { used: Some(6.0), ..half };
        assert_eq!(busy.bar(8).concat(), "██████··");
        assert_eq!(Amount::default().bar(3).concat(), "···");
        assert_eq!(half.plus(Amount::default()), half);
    }

    proptest! {
        #[test]
        fn a_bar_has_its_width(used: f64, reserved: f64, total: f64, width in 0_usize..200) {
            let bar = Amount { used: Some(used), reserved, total }.bar(width).concat();
            prop_assert_eq!(bar.chars().count(), width);
        }
    }
}
