//! What operators have decided about an agent, for people.

use crate::model::{agent_status::Standing, agents::Agent};

impl Agent {
    /// Whether it waits for an operator to let it have work again.
    #[must_use]
    pub fn can_be_reactivated(&self) -> bool {
        self.refuses_work && matches!(self.standing, Standing::Deactivated | Standing::Drained(_))
    }

    /// Why operators let it have no new work, for people.
    #[must_use]
    pub fn set_aside(&self) -> Option<String> {
        Some(match self.standing {
            Standing::Active => return None,
            Standing::Deactivated => "an operator has deactivated it".to_owned(),
            Standing::Draining(_) => {
                format!("an operator is draining it, {} tasks are left", self.tasks.len())
            }
            Standing::Drained(_) => "an operator has drained it".to_owned(),
            Standing::Gone => "an operator has declared it gone".to_owned(),
        })
    }
}
