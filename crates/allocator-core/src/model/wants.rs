//! A framework's requests for resources. Some wait, others have an offer.

use crate::model::{gang::Gang, request::Request};
use headroom_types::{ids::OfferId, resources::Amounts, time::Time};
use std::{collections::BTreeMap, ops::Bound, sync::Arc};

/// Maximum number of requests per framework.
pub const MAX_WANTED: usize = 10_000;

/// A request whose task has not been launched.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub request: Request,
    /// Step of the first request with this name and size.
    pub since_step: u64,
    /// Time of the first request with this name and size.
    pub since: Time,
    /// The outstanding offer that was made for this request.
    pub offered: Option<OfferId>,
}

/// In boxes, so that a node of the tree is small, and a request stays in its place.
type Requests = BTreeMap<Arc<str>, Box<Wanted>>;

/// All requests of a framework by task name. Waiting requests are stored apart from those with an
/// offer, so that the first one of either kind is found without a search.
#[derive(Clone, Debug, Default)]
pub struct Wants {
    waiting: Requests,
    offered: Requests,
    /// By kind: a lower bound of all waiting requests.
    least: Amounts,
    /// Whether a request has needed ports since they were replaced.
    need_ports: bool,
    /// If the waiting requests are placed together or not at all.
    pub(crate) gang: Option<Gang>,
}

impl Wants {
    /// Replaces all requests. A request with unchanged name and resources keeps its waiting time
    /// and its offer.
    pub(crate) fn replace(&mut self, wanted: impl IntoIterator<Item = (String, Wanted)>) {
        let mut before = (!self.is_empty()).then(|| std::mem::take(self));
        (self.least, self.need_ports) = (Amounts::ZERO, false);
        for (name, new) in wanted {
            let old = before.as_mut().and_then(|before| before.remove(&name));
            let old = old.filter(|old| old.request == new.request);
            self.insert(name.into(), old.unwrap_or_else(|| new.into()));
        }
    }

    /// Removes a gang that has been placed.
    pub(crate) fn remove_gang(&mut self) -> impl Iterator<Item = Box<Wanted>> + use<> {
        self.gang = None;
        std::mem::take(&mut self.waiting).into_values()
    }

    fn insert(&mut self, name: Arc<str>, want: Box<Wanted>) {
        self.need_ports |= want.request.needs_ports();
        if want.offered.is_some() {
            self.offered.insert(name, want);
            return;
        }
        let request = want.request.amounts;
        self.least = if self.waiting.is_empty() { request } else { self.least.min(request) };
        self.waiting.insert(name, want);
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Box<Wanted>> {
        take(&mut self.offered, name)
            .or_else(|| take(&mut self.waiting, name))
            .map(|(_, want)| want)
    }

    /// Records the offer that was made for a waiting request.
    pub(crate) fn offer(&mut self, name: &str, offer: OfferId) {
        let Some(want) = self.waiting.get_mut(name) else { return };
        want.offered = Some(offer);
        if self.len() == 1 {
            std::mem::swap(&mut self.waiting, &mut self.offered);
        } else {
            self.offered.extend(take(&mut self.waiting, name));
        }
    }

    /// Records that an offer ended without a launch. Returns whether its request waits again.
    pub(crate) fn withdraw(&mut self, name: &str, offer: OfferId) -> bool {
        if self.offered.get(name).is_none_or(|want| want.offered != Some(offer)) {
            return false;
        }
        let Some((name, mut want)) = take(&mut self.offered, name) else { return false };
        want.offered = None;
        self.insert(name, want);
        true
    }

    /// Requests by name, also those with an offer.
    pub fn all(&self) -> impl Iterator<Item = (&Arc<str>, &Wanted)> {
        self.waiting.iter().chain(&self.offered).map(unboxed)
    }

    /// Waiting requests by name.
    pub fn waiting(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &Wanted)> {
        self.waiting.iter().map(unboxed)
    }

    pub(crate) fn waiting_named(&self, name: &str) -> Option<(&Arc<str>, &Wanted)> {
        self.waiting.get_key_value(name).map(unboxed)
    }

    /// Waiting requests whose names come after `name`.
    pub(crate) fn waiting_after(
        &self,
        name: Option<&Arc<str>>,
    ) -> impl Iterator<Item = (&Arc<str>, &Wanted)> {
        let after = name.map_or(Bound::Unbounded, Bound::Excluded);
        self.waiting.range::<Arc<str>, _>((after, Bound::Unbounded)).map(unboxed)
    }

    #[must_use]
    pub fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(crate) const fn need_ports(&self) -> bool {
        self.need_ports
    }

    /// By kind: a lower bound of all waiting requests.
    #[must_use]
    pub const fn least(&self) -> Amounts {
        self.least
    }

    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Wanted> {
        self.waiting.get(name).or_else(|| self.offered.get(name)).map(|want| &**want)
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.waiting.len() + self.offered.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Checks that each request is in the right map and that `least` is a lower bound.
    pub(crate) fn is_sound(&self) -> bool {
        let waits =
            |want: &Wanted| want.offered.is_none() && self.least.fits_in(want.request.amounts);
        self.waiting().all(|(_, want)| waits(want))
            && self.offered.values().all(|want| want.offered.is_some())
    }
}

/// An empty tree would keep a node, which is in no cache when the next request comes.
fn take(from: &mut Requests, name: &str) -> Option<(Arc<str>, Box<Wanted>)> {
    let taken = (!from.is_empty()).then(|| from.remove_entry(name))??;
    if from.is_empty() {
        *from = Requests::new();
    }
    Some(taken)
}

fn unboxed<'a, W: AsRef<Wanted>>(
    (name, want): (&'a Arc<str>, &'a W),
) -> (&'a Arc<str>, &'a Wanted) {
    (name, want.as_ref())
}
