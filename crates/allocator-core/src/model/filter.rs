//! Filters: offers that frameworks declined, and for how long. They are kept with the agent, by
//! seat.
//!
//! A filter hides offers of one agent and kind ([`Hides`]) that fit into the declined one. As in
//! Mesos, a larger offer passes, and a later decline leaves earlier filters in place.
//!
//! When an agent becomes free, the allocator checks the filters of a thousand seats at once. So the
//! filters of an agent lie together: declined amounts, mostly equal, are stored once with one bit a
//! seat. 16 bytes a filter hold its end, in order of time.

use crate::{collections::slots::SlotSet, model::slot::SeatSlot};
use headroom_types::{resources::Amounts, time::Time};
use smallvec::SmallVec;
use std::{collections::VecDeque, time::Duration};

/// Longer declines count as this long (Mesos: 365 days).
pub const MAX_REFUSAL: Duration = Duration::from_secs(365 * 24 * 3_600);
/// The bound on different declined amounts of an agent and kind. A further one shares an entry, and
/// then both filters hide only what both declined.
pub const MAX_DECLINED_AMOUNTS: usize = 1_024;
/// The bound on filters of a seat on an agent and kind. With a further one, the first to end goes.
pub const MAX_FILTERS_OF_A_SEAT: usize = 16;

/// The kinds of offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hides {
    /// Promised ones without anything reserved.
    Promised,
    /// Lent ones.
    Lent,
    /// Those with something reserved: a framework that declined the rest of an agent is still offered
    /// its reservations.
    Reserved,
}

impl Hides {
    pub(crate) const ALL: [Self; 3] = [Self::Promised, Self::Lent, Self::Reserved];

    /// For unreserved resources.
    #[must_use]
    pub const fn of(revocable: bool) -> Self {
        if revocable { Self::Lent } else { Self::Promised }
    }
}

/// When a filter ends: which seat's, and which of the declined amounts.
#[derive(Clone, Copy, Debug)]
struct End {
    until: Time,
    seat: u32,
    declined: u32,
}

/// Declined amounts, and the seats that declined them.
#[derive(Clone, Debug, Default)]
struct Declined {
    amounts: Amounts,
    by: SlotSet,
}

/// The filters on one agent's offers of one kind. No filter of a seat covers another.
// In this order in memory: mostly an offer looks at the first 64 bytes only.
#[repr(C)]
#[derive(Clone, Debug, Default)]
pub struct Filters {
    of: SlotSet,
    /// All that was declined is at least this.
    least: Amounts,
    /// The first to end first.
    ends: VecDeque<End>,
    declined: Vec<Declined>,
    /// When the machine removes ended filters; no later than the first end.
    wake: Option<Time>,
}

impl Filters {
    pub(crate) const NONE: Self = Self {
        of: SlotSet::NONE,
        least: Amounts::ZERO,
        ends: VecDeque::new(),
        declined: Vec::new(),
        wake: None,
    };

    /// Hides offers of up to `declined` from a seat until `until`, beside what it had; says whether
    /// it had nothing.
    pub(crate) fn add(&mut self, seat: SeatSlot, declined: Amounts, until: Time) -> bool {
        let is_new = self.of.insert(seat.at());
        if !is_new && !self.make_room(seat, declined, until) {
            return false;
        }
        let at = self.keep(declined);
        let mut end = End { until, seat: seat.0, declined: at as u32 };
        if !self.declined[at].by.insert(seat.at()) {
            // Both declined at least this much, so the later end counts.
            let old = self.ends.iter().position(|end| end.is_of(seat, at));
            let old = old.and_then(|at| self.ends.remove(at));
            end.until = old.map_or(until, |old| old.until.max(until));
        }
        if self.ends.back().is_none_or(|last| last.until <= end.until) {
            self.ends.push_back(end);
        } else {
            let at = self.ends.partition_point(|other| other.until <= end.until);
            self.ends.insert(at, end);
        }
        is_new
    }

    /// Ends those of a seat's filters that one more makes superfluous, or the first to end if they
    /// are too many; says whether the one more hides anything that they do not.
    fn make_room(&mut self, seat: SeatSlot, declined: Amounts, until: Time) -> bool {
        let count = self.declined.iter().filter(|kept| kept.by.contains(seat.at())).count();
        let own = self.ends.iter().copied().enumerate().filter(|(_, end)| end.seat == seat.0);
        let own: SmallVec<[_; 4]> = own.take(count).collect();
        let amounts = |end: &End| self.declined[end.declined as usize].amounts;
        if own.iter().any(|(_, end)| declined.fits_in(amounts(end)) && until <= end.until) {
            return false;
        }
        let covered = |(_, end): &&(_, End)| amounts(end).fits_in(declined) && end.until <= until;
        let mut going: SmallVec<[_; 4]> = own.iter().filter(covered).collect();
        if going.is_empty() && count >= MAX_FILTERS_OF_A_SEAT {
            going.extend(own.first());
        }
        for (at, end) in going.into_iter().rev() {
            self.ends.remove(*at);
            self.declined[end.declined as usize].by.remove(seat.at());
        }
        true
    }

    /// Has the machine look at `until`, if it would look later: then says when it would have.
    pub(crate) fn wake_at(&mut self, until: Time) -> Option<Option<Time>> {
        let sooner = self.wake.is_none_or(|wake| until < wake);
        sooner.then(|| self.wake.replace(until))
    }

    /// When the machine removes ended filters.
    pub(crate) const fn wake(&self) -> Option<Time> {
        self.wake
    }

    /// Where those who declined these amounts are kept, for one more to come.
    fn keep(&mut self, amounts: Amounts) -> usize {
        let all = &mut self.declined;
        let same = all.iter().position(|old| !old.by.is_empty() && old.amounts == amounts);
        let vacant = || all.iter().position(|old| old.by.is_empty());
        let at = same.or_else(vacant).unwrap_or_else(|| {
            if all.len() < MAX_DECLINED_AMOUNTS {
                all.push(Declined::default());
            }
            all.len() - 1
        });
        let kept = &mut all[at];
        kept.amounts = if kept.by.is_empty() { amounts } else { kept.amounts.min(amounts) };
        self.least = if self.ends.is_empty() { amounts } else { self.least.min(amounts) };
        at
    }

    /// Ends a seat's filters; says whether it had any.
    pub(crate) fn remove(&mut self, seat: SeatSlot) -> bool {
        if !self.of.remove(seat.at()) {
            return false;
        }
        self.ends.retain(|end| end.seat != seat.0);
        self.declined.iter_mut().for_each(|kept| {
            kept.by.remove(seat.at());
        });
        true
    }

    /// Ends those whose time has come, telling who has one less; says when to look next.
    pub(crate) fn expire(&mut self, now: Time, mut over: impl FnMut(Over)) -> Option<Time> {
        while let Some(end) = self.ends.pop_front_if(|end| end.until <= now) {
            let seat = SeatSlot(end.seat);
            self.declined[end.declined as usize].by.remove(seat.at());
            let was_last = !self.declined.iter().any(|kept| kept.by.contains(seat.at()));
            if was_last {
                self.of.remove(seat.at());
            }
            over(Over { seat, was_last });
        }
        // After many different amounts, later searches are short again.
        let last = self.declined.iter().rposition(|kept| !kept.by.is_empty());
        self.declined.truncate(last.unwrap_or(0) + 1);
        self.wake = self.ends.front().map(|end| end.until);
        self.wake
    }

    /// Whether an offer of `free` is hidden from a seat.
    #[must_use]
    #[inline]
    pub fn hides(&self, seat: SeatSlot, free: Amounts) -> bool {
        self.of.contains(seat.at())
            && (free.fits_in(self.least) || self.hides_from(seat.at(), free))
    }

    fn hides_from(&self, seat: usize, free: Amounts) -> bool {
        let mut declined = self.declined.iter();
        // The amounts lie side by side, the seats do not.
        declined.any(|kept| free.fits_in(kept.amounts) && kept.by.contains(seat))
    }

    /// Whether an offer of `free` is hidden from every seat that has a filter here.
    #[must_use]
    pub fn all_hide(&self, free: Amounts) -> bool {
        free.fits_in(self.least)
            || self.declined.iter().all(|kept| {
                // Who declined less may have declined other amounts too.
                free.fits_in(kept.amounts) || kept.by.iter().all(|seat| self.hides_from(seat, free))
            })
    }

    /// Reads what an offer looks at.
    pub(crate) fn read(&self) -> u64 {
        self.least.0[3] ^ self.of.read()
    }

    /// Reads what a decline looks at.
    pub(crate) fn read_all(&self) -> u64 {
        let declined = self.declined.iter().fold(0, |read, kept| read ^ kept.by.read());
        declined ^ self.ends.back().map_or(0, |end| end.until.as_nanos())
    }

    /// The seats that have a filter here.
    #[must_use]
    pub const fn seats(&self) -> &SlotSet {
        &self.of
    }

    /// Until when an offer of `free` is hidden from a seat, if it is.
    #[must_use]
    pub fn until(&self, seat: SeatSlot, free: Amounts) -> Option<Time> {
        let of = |end: &&End| {
            end.seat == seat.0 && free.fits_in(self.declined[end.declined as usize].amounts)
        };
        self.ends.iter().filter(of).map(|end| end.until).max()
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.of.is_empty()
    }

    /// Whether the parts agree, no filter has ended, and `wake` is in time.
    pub(crate) fn is_sound(&self, now: Time) -> bool {
        let in_order = self.ends.iter().is_sorted_by_key(|end| end.until);
        let ending: SlotSet = self.ends.iter().map(|end| end.seat as usize).collect();
        let declined: usize = self.declined.iter().map(|kept| kept.by.len()).sum();
        let kept = |end: &End| self.declined.get(end.declined as usize);
        let is_kept = |end: &End| kept(end).is_some_and(|kept| kept.by.contains(end.seat as usize));
        let first = self.ends.front().map(|end| end.until);
        let woken =
            first.is_none_or(|first| first > now && self.wake.is_some_and(|wake| wake <= first));
        let each = declined == self.ends.len() && self.ends.iter().all(is_kept);
        let mut all = self.declined.iter().filter(|kept| !kept.by.is_empty());
        let least = all.all(|kept| self.least.fits_in(kept.amounts));
        in_order && woken && each && least && ending == self.of
    }
}

/// A filter that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Over {
    pub(crate) seat: SeatSlot,
    /// The seat has no other here.
    pub(crate) was_last: bool,
}

impl End {
    const fn is_of(&self, seat: SeatSlot, declined: usize) -> bool {
        self.seat == seat.0 && self.declined as usize == declined
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn slot(at: u32) -> SeatSlot {
        SeatSlot(at)
    }

    proptest! {
        #[test]
        fn agrees_with_a_plain_map(
            changes in prop::collection::vec(
                (0u32..12, (0u64..4, 0u64..4), 0u64..9, any::<bool>()),
                1..150,
            ),
        ) {
            let mut filters = Filters::default();
            let mut plain = BTreeMap::<u32, Vec<(Amounts, Time)>>::new();
            for (seat, (cpus, memory), until, adds) in changes {
                let (declined, until) = (Amounts::of(cpus, memory), Time::from_nanos(until));
                let mut now = Time::ZERO;
                if adds {
                    let is_new = filters.add(slot(seat), declined, until);
                    prop_assert_eq!(is_new, !plain.contains_key(&seat));
                    plain.entry(seat).or_default().push((declined, until));
                } else if until.as_nanos() % 2 == 0 {
                    now = until;
                    let mut gone = SlotSet::default();
                    filters.expire(now, |over| {
                        gone.set(over.seat.at(), over.was_last);
                    });
                    plain.values_mut().for_each(|of| of.retain(|(_, end)| *end > now));
                    let left: SlotSet =
                        plain.extract_if(.., |_, of| of.is_empty()).map(|(seat, _)| seat as usize).collect();
                    prop_assert_eq!(gone, left);
                } else {
                    filters.remove(slot(seat));
                    plain.remove(&seat);
                }
                filters.wake = Some(Time::ZERO);
                prop_assert!(filters.ends.front().is_none_or(|end| end.until <= now) || filters.is_sound(now));
                for (seat, of) in &plain {
                    for free in (0..16).map(|at| Amounts::of(at % 4, at / 4)) {
                        let hiding = of.iter().filter(|(declined, _)| free.fits_in(*declined));
                        let until = hiding.map(|(_, end)| *end).max();
                        prop_assert_eq!(filters.until(slot(*seat), free), until);
                        prop_assert_eq!(filters.hides(slot(*seat), free), until.is_some());
                    }
                }
                let free = Amounts::of(2, 2);
                let all = plain.values().all(|of| of.iter().any(|(declined, _)| free.fits_in(*declined)));
                prop_assert_eq!(filters.all_hide(free), all);
                let seats: SlotSet = plain.keys().map(|seat| *seat as usize).collect();
                prop_assert_eq!(filters.seats(), &seats);
            }
        }
    }

    #[test]
    fn past_the_bound_a_filter_hides_less_and_never_more() {
        let mut filters = Filters::default();
        let many = MAX_DECLINED_AMOUNTS as u64 + 100;
        for at in 0..many {
            filters.add(slot(at as u32), Amounts::of(at + 1, many - at), Time::from_nanos(9));
        }
        for at in 0..many {
            let grown = Amounts::of(at + 2, 1);
            assert!(!filters.hides(slot(at as u32), grown), "filter {at} hides grown resources");
        }
        filters.expire(Time::from_nanos(9), |_| {});
        assert!(filters.is_empty() && filters.seats().is_empty());
    }
}
