//! Decides which agents can be offered to a framework, by its capabilities, constraints and
//! minimum. These checks come before any counting of resources.

use crate::{
    collections::{slots::SlotSet, table::Table},
    model::{
        capability::Capabilities,
        constraint::Constraints,
        framework_info::{FrameworkInfo, TaskTerms},
        frameworks::Framework,
        minimum::{Minimum, SMALLEST},
        offer_responses::{Answers, Silence},
        slot::{AccountSlot, FrameworkSlot, RoleSlot},
        wants::Wants,
    },
};
use headroom_types::{
    ids::{FrameworkId, OfferId},
    resources::Amounts,
    time::Time,
};
use std::collections::VecDeque;

pub use crate::model::slot::SeatSlot;

/// The bound on roles of a framework.
pub const MAX_ROLES_A_FRAMEWORK: usize = 250;

/// The bound on roles of all frameworks together.
pub const MAX_SEATS: usize = 40_000;

/// A framework in one of its roles.
#[derive(Clone, Debug)]
pub struct Seat {
    /// Whose.
    pub framework: FrameworkId,
    pub(crate) framework_slot: FrameworkSlot,
    /// The role its resources count for.
    pub role: RoleSlot,
    /// It wants no offers.
    pub suppressed: bool,
    /// What it wants, by task name; `None`: it never said, so anything may be of use.
    pub wanted: Option<Wants>,
    /// What its framework knows to handle.
    pub capabilities: Capabilities,
    /// The agents that the framework accepts.
    pub constraints: Constraints,
    /// The user of its tasks, unless they name another.
    pub(crate) user: String,
    /// The least it wants to be offered at a time.
    pub minimum: Option<Minimum>,
    pub(crate) account: AccountSlot,
    pub(crate) queue_priority: Option<i32>,
    pub(crate) terms: TaskTerms,
    /// Since when it has had demand without a break.
    pub(crate) waiting_since: Option<Time>,
    /// When it got its last offer.
    pub(crate) offered_at: Time,
    /// On how many agents it has filters, counted by kind.
    pub filters: usize,
    /// Outstanding offers, in ascending order.
    pub offers: VecDeque<OfferId>,
    /// What it holds or is offered.
    pub held: Amounts,
    pub(crate) answers: Answers,
}

impl Seat {
    /// The seat of a framework in the role that is called `name`, which holds nothing yet.
    pub(crate) fn new(
        framework: (FrameworkId, FrameworkSlot),
        (role, account): (RoleSlot, AccountSlot),
        name: &str,
        info: &FrameworkInfo,
    ) -> Self {
        let mut seat = Self {
            framework: framework.0,
            framework_slot: framework.1,
            role,
            suppressed: false,
            wanted: info.says_wants.then(Wants::default),
            capabilities: Capabilities::default(),
            constraints: Constraints::default(),
            user: String::new(),
            minimum: None,
            account,
            queue_priority: None,
            terms: TaskTerms::default(),
            waiting_since: None,
            offered_at: Time::ZERO,
            filters: 0,
            offers: VecDeque::new(),
            held: Amounts::ZERO,
            // One that says what it wants gets no offers while it wants nothing, so it has none to
            // answer.
            answers: Answers { any: info.says_wants, ..Answers::default() },
        };
        seat.inform(name, info);
        seat
    }

    /// Takes over what the framework says of its role.
    pub(crate) fn inform(&mut self, name: &str, info: &FrameworkInfo) {
        self.capabilities = info.capabilities;
        // Without a name it is the agent's user.
        self.user = if info.user.is_empty() { "root".to_owned() } else { info.user.clone() };
        self.constraints = info.constraints.get(name).cloned().unwrap_or_default();
        self.minimum = info.minimums.get(name).cloned();
        self.queue_priority = info.queue_priority;
        self.terms = info.terms;
    }

    /// Whether some offer could be of use to it, if its framework is there to take it.
    #[must_use]
    pub fn has_demand(&self) -> bool {
        !self.suppressed && self.wanted.as_ref().is_none_or(Wants::is_waiting)
    }

    /// Whether offer constraints exclude some agents for this framework.
    #[must_use]
    pub fn is_picky(&self) -> bool {
        !self.constraints.groups().is_empty()
    }

    /// The least offer that could be of use to it.
    #[must_use]
    pub fn least(&self) -> Amounts {
        let least = self.wanted.as_ref().map_or(SMALLEST, Wants::least);
        self.minimum.as_ref().map_or(least, |minimum| least.max(minimum.least()))
    }

    /// Reads what an offer looks at, at least a part of each cache line.
    pub(crate) fn read(&self) -> u64 {
        let offer = self.offers.back().map_or(0, |id| id.number());
        let flags = u64::from(self.suppressed) ^ u64::from(self.wanted.is_some());
        let bounds = u64::from(self.minimum.is_some()) ^ self.answers.ignored_at.as_nanos();
        offer ^ flags ^ bounds ^ self.held.0[0] ^ self.held.0[3] ^ self.framework.number()
    }

    pub(crate) fn offer_is_gone(&mut self, id: OfferId) {
        if let Ok(at) = self.offers.binary_search(&id) {
            self.offers.remove(at);
        }
    }
}

/// All seats, one slot each.
#[derive(Clone, Debug, Default)]
pub struct Seats {
    table: Table<(FrameworkId, RoleSlot), Box<Seat>>,
    /// [`Seat::least`], by slot: what the walk over all of them looks at first.
    least: Vec<Amounts>,
    /// Those with constraints.
    picky: SlotSet,
    pub(crate) silence: Silence,
}

impl Seats {
    pub(crate) fn insert(&mut self, seat: Seat) -> SeatSlot {
        self.silence.count(seat.answers);
        let slot = self.table.insert((seat.framework, seat.role), Box::new(seat));
        if slot == self.least.len() {
            self.least.push(Amounts::ZERO);
        }
        let slot = SeatSlot(slot as u32);
        self.refresh(slot);
        slot
    }

    pub(crate) fn remove(&mut self, id: FrameworkId, role: RoleSlot) -> Option<Seat> {
        let (_, seat) = self.table.remove((id, role))?;
        self.silence.discount(seat.answers);
        Some(*seat)
    }

    /// Brings the column of least offers up to date.
    pub(crate) fn refresh(&mut self, slot: SeatSlot) {
        if let Some(seat) = self.table.at(slot.at()) {
            self.least[slot.at()] = seat.least();
            self.picky.set(slot.at(), seat.is_picky());
        }
    }

    /// Those with constraints.
    pub(crate) const fn picky(&self) -> &SlotSet {
        &self.picky
    }

    /// The least offer that could be of use to a seat.
    #[inline]
    pub(crate) fn least(&self, slot: SeatSlot) -> Amounts {
        self.least[slot.at()]
    }

    pub(crate) fn find(&self, id: FrameworkId, role: RoleSlot) -> Option<SeatSlot> {
        self.table.slot((id, role)).map(|slot| SeatSlot(slot as u32))
    }

    /// A seat by slot.
    #[must_use]
    #[inline]
    pub fn at(&self, slot: SeatSlot) -> Option<&Seat> {
        self.table.at(slot.at()).map(|seat| &**seat)
    }

    #[inline]
    pub(crate) fn at_mut(&mut self, slot: SeatSlot) -> Option<&mut Seat> {
        self.table.at_mut(slot.at()).map(|seat| &mut **seat)
    }

    pub(crate) fn change_answers(&mut self, slot: SeatSlot, change: impl FnOnce(&mut Answers)) {
        let Some(seat) = self.at_mut(slot) else { return };
        let before = seat.answers;
        change(&mut seat.answers);
        let after = seat.answers;
        self.silence.discount(before);
        self.silence.count(after);
    }

    /// The seats of a framework, in the order its roles were first named.
    pub fn of<'a>(&'a self, framework: &'a Framework) -> impl Iterator<Item = &'a Seat> {
        framework.seats.iter().filter_map(|slot| self.at(*slot))
    }

    /// What a framework said it wants in each of its roles; none if it never did.
    pub fn wanted_by<'a>(&'a self, framework: &'a Framework) -> impl Iterator<Item = &'a Wants> {
        self.of(framework).filter_map(|seat| seat.wanted.as_ref())
    }

    /// The outstanding offers of a framework.
    pub(crate) fn offers_of(&self, framework: &Framework) -> Vec<OfferId> {
        self.of(framework).flat_map(|seat| seat.offers.iter().copied()).collect()
    }

    /// All slots that are taken, in the order of their frameworks and roles.
    pub(crate) fn slots(&self) -> impl Iterator<Item = SeatSlot> + '_ {
        self.table.slots().map(|slot| SeatSlot(slot as u32))
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
