//! The allocator closes no stream of a client that it has let in and that reads what it is sent.

use super::{Absences, Check, Verdict, expect};
use crate::cluster::{
    connection::Client,
    journal::{Entry, Subject},
};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct Streams {
    /// Clients that the allocator has let in and that have not asked for their end.
    standing: BTreeSet<Client>,
}

impl Check for Streams {
    fn judge(&mut self, _: u64, entry: &Entry, _: &Absences) -> Verdict {
        match entry {
            Entry::Linked { node, .. } => _ = self.standing.insert(Client::Agent(*node)),
            Entry::Subscribed { framework, stands: true, .. } => {
                _ = self.standing.insert(Client::Framework(*framework));
            }
            Entry::Unlinked { node } => _ = self.standing.remove(&Client::Agent(*node)),
            Entry::Unsubscribed { framework } | Entry::TearsDown { framework } => {
                _ = self.standing.remove(&Client::Framework(*framework));
            }
            Entry::Closes { client } => {
                let subject = match client {
                    Client::Agent(node) => Subject::Node(*node),
                    Client::Framework(framework) => Subject::Framework(*framework),
                };
                return expect(!self.standing.contains(client), vec![subject], || {
                    format!("the allocator closes the stream of {client}, which did nothing wrong")
                });
            }
            _ => {}
        }
        Ok(())
    }
}
