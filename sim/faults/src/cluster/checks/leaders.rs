//! Of several allocators, one leads. When the next one has begun, the words and the writes of the last
//! one count no more.

use super::{Absences, Check, Verdict, expect};
use crate::cluster::journal::{Entry, Subject};

#[derive(Debug, Default)]
pub(super) struct Leaders {
    /// The newest leader and its epoch.
    newest: Option<(usize, u32)>,
    /// The node of the last writer. Later leaders have higher numbers.
    writer: String,
}

impl Check for Leaders {
    fn judge(&mut self, _: u64, entry: &Entry, _: &Absences) -> Verdict {
        let about = || vec![Subject::Allocator];
        match entry {
            Entry::AllocatorStarts { allocator, epoch } => {
                let last = self.newest.replace((*allocator, *epoch));
                expect(last.is_none_or(|(_, last)| last < *epoch), about(), || {
                    format!("epoch {epoch} of allocator {allocator} is not later than the last one")
                })
            }
            Entry::Speaks { allocator } => {
                let leads = self.newest.is_some_and(|(newest, _)| newest == *allocator);
                expect(leads, about(), || {
                    format!("allocator {allocator} talks to clients though another one leads")
                })
            }
            Entry::Writes { allocator, node } => {
                let is_later = self.writer < *node;
                self.writer.clone_from(node);
                expect(is_later, about(), || {
                    format!("allocator {allocator} writes records though another one leads")
                })
            }
            _ => Ok(()),
        }
    }
}
