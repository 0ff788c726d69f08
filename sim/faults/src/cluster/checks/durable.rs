//! Reported changes survive every restart. What was reported before the registry was lost counts no more.

use super::{Absences, Check, Verdict, expect};
use crate::cluster::journal::{Entry, Listing, Subject};
use headroom_types::ids::FrameworkId;
use std::collections::{BTreeMap, BTreeSet};

/// Messages from the time before a loss arrive within this time.
const LAST_NEWS_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct Durable {
    lost_at: Option<u64>,
    kept: BTreeMap<String, Kept>,
    settings: BTreeMap<String, Setting>,
    /// The id and the subscription time of each framework.
    frameworks: BTreeMap<usize, (FrameworkId, u64)>,
    removed: BTreeSet<FrameworkId>,
}

/// A reservation or volume. It is made once and ended once.
#[derive(Debug, Default)]
struct Kept {
    is_made: bool,
    may_end: bool,
    is_ended: bool,
    /// The content of the volume is gone.
    is_empty: bool,
}

#[derive(Debug, Default)]
struct Setting {
    told: Option<String>,
    /// What was asked later.
    asked: Vec<String>,
}

impl Check for Durable {
    fn judge(&mut self, now: u64, entry: &Entry, absences: &Absences) -> Verdict {
        let is_old_news = self.lost_at.is_some_and(|at| now < at + LAST_NEWS_MS);
        match entry {
            Entry::RegistryLost { .. } => {
                let frameworks = std::mem::take(&mut self.frameworks);
                *self = Self { lost_at: Some(now), frameworks, ..Self::default() };
            }
            Entry::ToldKept { .. } | Entry::TornDown { .. } if is_old_news => {}
            Entry::WantsKept { name, kept, .. } => {
                self.kept.entry(name.clone()).or_default().may_end |= !kept;
            }
            Entry::ToldKept { name, kept, .. } => {
                let known = self.kept.entry(name.clone()).or_default();
                known.is_made |= kept;
                known.is_ended |= !kept;
            }
            Entry::Removes { volume, .. } => {
                self.kept.entry(volume.clone()).or_default().is_empty = true;
            }
            Entry::Asks { setting, value } => {
                // An operator may end what frameworks left.
                self.kept.entry(setting.clone()).or_default().may_end = true;
                self.settings.entry(setting.clone()).or_default().asked.push(value.clone());
            }
            Entry::Answers { setting, value } => {
                let known = self.settings.entry(setting.clone()).or_default();
                let at = known.asked.iter().position(|asked| asked == value);
                known.asked.drain(..at.map_or(0, |at| at + 1));
                known.told = Some(value.clone());
            }
            Entry::Lists(listing) => self.lists(listing)?,
            Entry::Subscribed { framework, id, .. } => {
                let subjects = vec![Subject::Framework(*framework)];
                expect(!self.removed.contains(id), subjects, || {
                    format!("{id} was torn down, and is let in again")
                })?;
                self.frameworks.insert(*framework, (*id, now));
            }
            Entry::TornDown { framework } => {
                self.removed.extend(self.frameworks.remove(framework).map(|(id, _)| id));
            }
            Entry::Refused { framework } => {
                let known = self.frameworks.remove(framework);
                let lost =
                    known.filter(|(_, at)| !absences.removed_framework(*framework, *at, now));
                expect(lost.is_none(), vec![Subject::Framework(*framework)], || {
                    format!("framework {framework} is refused, though nobody removed it")
                })?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl Durable {
    fn lists(&mut self, listing: &Listing) -> Verdict {
        for (name, kept) in &self.kept {
            let (about, is_listed) =
                (vec![Subject::Kept(name.clone())], listing.kept.contains(name));
            expect(is_listed || !kept.is_made || kept.may_end, about.clone(), || {
                format!("{name} was reported as made, and is gone")
            })?;
            expect(!is_listed || !kept.is_ended, about.clone(), || {
                format!("{name} was reported as ended, and is there again")
            })?;
            expect(!is_listed || !kept.is_empty, about, || {
                format!("the content of volume {name} was removed, but the volume is there")
            })?;
        }
        for (name, value) in &listing.settings {
            let known = self.settings.entry(name.clone()).or_default();
            let told = known.told.as_ref();
            let is_right = told.is_none_or(|told| told == value) || known.asked.contains(value);
            expect(is_right, vec![Subject::Kept(name.clone())], || {
                format!("{name} was reported as {told:?}, and is {value}")
            })?;
            *known = Setting { told: Some(value.clone()), asked: Vec::new() };
        }
        Ok(())
    }
}
