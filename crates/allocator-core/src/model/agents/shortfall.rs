//! An agent that has less than is promised of it: its machine came back smaller, or its configuration
//! reserves too much. It keeps its tasks, and of what it lacks nothing is offered.

use crate::model::agents::Agent;

impl Agent {
    /// What it lacks, and what to do about it, for people.
    #[must_use]
    pub fn shortfall(&self) -> Option<String> {
        if !self.connected {
            // Nobody knows what it will have when it returns.
            return None;
        }
        let total = self.total.amounts;
        let held = self.held.amounts.minus(total);
        if !held.is_zero() {
            return Some(format!(
                "its tasks hold {held} more than it has; nothing of that is offered until some end"
            ));
        }
        let reserved = self.kept.all().sum().amounts;
        let lacking = reserved.minus(total);
        (!lacking.is_zero()).then(|| {
            format!(
                "{reserved} are reserved on it, {lacking} more than it has; reservations that do not fit \
                 are not offered: reserve less, or give it more"
            )
        })
    }
}
