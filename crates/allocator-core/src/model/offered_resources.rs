//! Offered resources, and the reserved part of them.

use crate::model::{agents::Agent, offer::Offer};
use headroom_types::{
    reservation::{Parts, Tag},
    resources::Resources,
};

/// Reserved parts and all else, as operations see an agent or an offer.
pub(crate) fn whole(resources: &Resources, reserved: &Parts) -> Parts {
    let mut parts = reserved.clone();
    parts.add(Tag::default(), &resources.minus(&reserved.sum()));
    parts
}

/// Resources, and the reserved part of them.
#[derive(Clone, Debug, Default)]
pub(crate) struct OfferedResources {
    pub(crate) resources: Resources,
    pub(crate) reserved: Parts,
}

impl From<Resources> for OfferedResources {
    fn from(resources: Resources) -> Self {
        Self { resources, reserved: Parts::default() }
    }
}

impl OfferedResources {
    /// What an agent has free for `role`.
    pub(crate) fn free(agent: &Agent, role: &str, revocable: bool) -> Self {
        if revocable {
            return Resources::from(agent.free_revocable()).into();
        }
        let (resources, reserved) = (agent.free(), agent.free_reserved(role));
        if reserved.is_empty() {
            return Self { resources, reserved };
        }
        Self { resources: resources.plus(&reserved.sum()), reserved }
    }

    pub(crate) fn without_volumes(self) -> Self {
        if self.reserved.is_empty() {
            return self;
        }
        let reserved = self.reserved.without_volumes();
        let volumes = self.reserved.minus(&reserved).sum();
        Self { resources: self.resources.minus(&volumes), reserved }
    }

    pub(crate) fn of<'a>(offers: impl IntoIterator<Item = &'a Offer>) -> Self {
        let mut offered = Self::default();
        for offer in offers {
            offered.resources = offered.resources.plus(&offer.made.resources);
            if !offer.made.reserved.is_empty() {
                offered.reserved = offered.reserved.plus(&offer.made.reserved);
            }
        }
        offered
    }

    /// Takes `request` out, of the reserved parts those that are `named`; gives back the reserved
    /// parts that were taken. `None`: it does not fit, and nothing is taken.
    pub(crate) fn take(&mut self, request: &Resources, named: Option<&Parts>) -> Option<Parts> {
        let reserved = if self.reserved.is_empty() && named.is_none() {
            request.fits_in(&self.resources).then(Parts::default)
        } else {
            let there = whole(&self.resources, &self.reserved);
            let portion = match named {
                None => there.draw(request),
                Some(named) => Some(whole(request, named)).filter(|named| there.contains(named)),
            };
            portion.map(|portion| portion.reserved())
        };
        let reserved = reserved?;
        self.resources = self.resources.minus(request);
        if !reserved.is_empty() {
            self.reserved = self.reserved.minus(&reserved);
        }
        Some(reserved)
    }
}
