//! Updates the allocations of agent, framework and role together. No other code changes them.

use headroom_types::{
    reservation::{Kind, Parts, Tag},
    resources::Resources,
};

/// Whether resources are allocated to an offer or to a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    Offer,
    Task,
}

/// The reserved resources of one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kept {
    all: Parts,
    held: Parts,
    offered: Parts,
}

impl Kept {
    /// All reserved resources.
    #[must_use]
    pub const fn all(&self) -> &Parts {
        &self.all
    }

    /// Whether nothing is reserved. Tasks can still use formerly reserved resources.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The reserved resources that tasks use.
    #[must_use]
    pub const fn held(&self) -> &Parts {
        &self.held
    }

    /// The reserved resources in outstanding offers.
    #[must_use]
    pub const fn offered(&self) -> &Parts {
        &self.offered
    }

    /// The reserved resources that are neither used nor offered.
    #[must_use]
    pub fn idle(&self) -> Parts {
        if self.all.is_empty() {
            return Parts::default();
        }
        self.all.minus(&self.held).minus(&self.offered)
    }

    /// The idle reserved resources that `role` may use and that fit into `free`. An agent can have
    /// returned with fewer resources than are reserved.
    #[must_use]
    pub fn idle_for(&self, role: &str, free: &Resources) -> Parts {
        if self.all.is_empty() {
            return Parts::default();
        }
        let mut rest = free.clone();
        let mut there = Vec::new();
        for (tag, part) in self.idle().for_role(role).iter() {
            if part.fits_in(&rest) {
                rest = rest.minus(part);
                there.push((tag.clone(), part.clone()));
            }
        }
        there.into_iter().collect()
    }

    /// The reservations that must be saved: all that are not in the agent's configuration.
    #[must_use]
    pub fn dynamic(&self) -> Parts {
        let dynamic = self.all.iter().filter(|(tag, _)| is_dynamic(tag));
        dynamic.map(|(tag, part)| (tag.clone(), part.clone())).collect()
    }

    /// Applies the agent's static reservations and keeps the dynamic ones on top of them.
    pub(crate) fn configure(&mut self, fixed: &Parts) {
        self.remember(fixed, &self.dynamic());
    }

    /// As [`Self::configure`], with dynamic reservations from saved records.
    pub(crate) fn remember(&mut self, fixed: &Parts, dynamic: &Parts) {
        let below = dynamic.iter().map(|(tag, part)| {
            let is_fixed = |tag: &Tag| tag.stack.first().is_some_and(|r| r.kind == Kind::Static);
            let stack = tag.stack.iter().take(usize::from(is_fixed(tag))).cloned().collect();
            (Tag { stack, volume: None }, part.clone())
        });
        let below: Parts = below.collect();
        self.all = fixed.minus(&below).plus(dynamic);
    }

    /// Replaces all reservations with the result of an operation.
    pub(crate) fn replace(&mut self, all: &Parts) {
        self.all = all.reserved();
    }

    pub(crate) fn hold(&mut self, parts: &Parts, holder: Holder) {
        if !parts.is_empty() {
            let of = self.of(holder);
            *of = of.plus(parts);
        }
    }

    pub(crate) fn release(&mut self, parts: &Parts, holder: Holder) {
        if !parts.is_empty() {
            let of = self.of(holder);
            *of = of.minus(parts);
        }
    }

    /// Checks that reserved resources are not offered while in use, and that each volume has one
    /// user. Tasks can use more than is reserved, because the agent's configuration can have
    /// changed since their start.
    pub(crate) fn is_sound(&self) -> bool {
        let taken = self.held.plus(&self.offered);
        let volumes = taken.minus(&taken.without_volumes());
        self.all.minus(&self.held).contains(&self.offered) && self.all.contains(&volumes)
    }

    const fn of(&mut self, holder: Holder) -> &mut Parts {
        match holder {
            Holder::Offer => &mut self.offered,
            Holder::Task => &mut self.held,
        }
    }
}

fn is_dynamic(tag: &Tag) -> bool {
    tag.volume.is_some() || tag.stack.iter().any(|reservation| reservation.kind == Kind::Dynamic)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::allocations::Holder;
    use headroom_types::{reservation::Reservation, resources::Amounts};

    fn cpus(cpus: u64) -> Resources {
        Amounts::of(cpus, 0).into()
    }

    #[test]
    fn dynamic_reservations_stay_on_top_of_the_configured_ones() {
        let fixed = Tag::of(Reservation::fixed("eng"));
        let narrowed = Tag {
            stack: vec![Reservation::fixed("eng"), Reservation::dynamic("eng/web")],
            volume: None,
        };
        let other = Tag::of(Reservation::dynamic("ops"));
        let configured = Parts::from_iter([(fixed.clone(), cpus(4))]);
        let mut kept = Kept::default();
        kept.configure(&configured);
        let since = Parts::from_iter([(narrowed.clone(), cpus(1)), (other, cpus(2))]);
        kept.remember(&configured, &since);
        assert_eq!(kept.all().get(&fixed), Some(&cpus(3)));
        assert_eq!(kept.dynamic(), since);
        let before = kept.clone();
        kept.configure(&configured);
        assert_eq!(kept, before, "the agent came back as it was");
        kept.hold(&Parts::from_iter([(narrowed, cpus(1))]), Holder::Task);
        assert_eq!(kept.idle_for("eng/web", &cpus(9)).sum(), cpus(3));
        assert_eq!(kept.idle_for("ops", &cpus(1)).sum(), cpus(0), "no room for it any more");
    }
}
