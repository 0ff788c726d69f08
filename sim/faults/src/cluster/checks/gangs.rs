//! A gang is offered all its places, or none.

use super::{Absences, Check, Verdict, expect};
use crate::cluster::journal::{Entry, Subject};

#[derive(Debug, Default)]
pub(super) struct Gangs {
    wanted: u64,
}

impl Check for Gangs {
    fn judge(&mut self, _: u64, entry: &Entry, _: &Absences) -> Verdict {
        match entry {
            Entry::WantsGang { places, .. } => self.wanted = *places,
            Entry::OfferedGang { framework, places } => {
                return expect(
                    *places >= self.wanted,
                    vec![Subject::Framework(*framework)],
                    || format!("a gang is offered {places} of its {} places", self.wanted),
                );
            }
            _ => {}
        }
        Ok(())
    }
}
