//! Frameworks take and give up roles, want offers in them or not.

use crate::{
    machine::Machine,
    model::{
        command::{Caller, FrameworkInfo},
        effect::Effect,
        frameworks::Framework,
        record::{Record, is_same_framework},
        reply::{Refusal, Reply},
        roles::{MAX_ROLES, RoleSlot},
        seat::{MAX_ROLES_A_FRAMEWORK, MAX_SEATS, Seat, SeatSlot},
        state::State,
    },
    policy::limits::OPERATORS_ROLES,
};
use headroom_types::{
    ids::{FrameworkId, OfferId},
    resources::Amounts,
    role_names::{MAX_DEPTH, is_role_name},
};
use smallvec::SmallVec;
use std::collections::BTreeSet;

impl Machine {
    /// The roles that a framework names, if it may be in them as it says. `known`: its id, if it has
    /// seats that it gives up for them.
    pub(crate) fn roles_of(
        &mut self,
        known: Option<FrameworkId>,
        info: &FrameworkInfo,
        suppressed: &[String],
    ) -> Result<Vec<RoleSlot>, Refusal> {
        if let Some(name) = info.roles.iter().find(|name| !is_role_name(name)) {
            return Err(Refusal::Invalid(format!(
                "role {name:?}: a role is up to {MAX_DEPTH} names between slashes, none empty or with \
                 white space or a leading dash, at most 255 bytes in all"
            )));
        }
        let named: BTreeSet<_> = info.roles.iter().collect();
        if named.len() < info.roles.len() || named.is_empty() {
            let fault = "a framework has at least one role, and none twice";
            return Err(Refusal::Invalid(fault.to_owned()));
        }
        let stray = info.constraints.keys().chain(info.minimums.keys()).chain(suppressed);
        if let Some(stray) = stray.into_iter().find(|name| !named.contains(name)) {
            return Err(Refusal::Invalid(format!("{stray:?} is not one of the framework's roles")));
        }
        if named.len() > MAX_ROLES_A_FRAMEWORK {
            let (what, bound) = ("roles a framework", MAX_ROLES_A_FRAMEWORK);
            return Err(Refusal::Bound { what, bound, hint: "use several frameworks" });
        }
        let own = known.map_or(0, |id| self.seats_of(id).len());
        if self.state.seats.len() - own + named.len() > MAX_SEATS {
            let (what, bound) = ("roles of all frameworks", MAX_SEATS);
            return Err(Refusal::Bound { what, bound, hint: "give some up" });
        }
        self.make_room_for_roles(named.len());
        let slots: Option<_> = info.roles.iter().map(|name| self.state.roles.entry(name)).collect();
        let hint = "use one that exists";
        slots.ok_or(Refusal::Bound { what: "roles", bound: MAX_ROLES, hint })
    }

    /// Refuses the roles that a framework does not have yet if its person may have no more seats.
    pub(crate) fn check_new_roles(
        &mut self,
        known: Option<FrameworkId>,
        info: &FrameworkInfo,
    ) -> Result<(), Refusal> {
        self.make_room_for_roles(info.roles.len() + OPERATORS_ROLES / MAX_DEPTH);
        let before = known.and_then(|id| self.state.frameworks.get(&id)).map(|it| &it.info.roles);
        let is_new = |role: &&String| before.is_none_or(|roles| !roles.contains(role));
        let new: Vec<_> = info.roles.iter().take(MAX_ROLES_A_FRAMEWORK).filter(is_new).collect();
        self.state.check_new_seats(info.person(), &new)
    }

    /// The slots of a framework's seats.
    pub(crate) fn seats_of(&self, id: FrameworkId) -> SmallVec<[SeatSlot; 4]> {
        let framework = self.state.frameworks.get(&id);
        framework.map(|framework| SmallVec::from_slice(&framework.seats)).unwrap_or_default()
    }

    /// Where a framework sits in a role, if it does.
    pub(crate) fn seat_in(&self, id: FrameworkId, role: RoleSlot) -> Option<SeatSlot> {
        self.state.seats.find(id, role)
    }

    /// Gives a framework a seat in a role; what its tasks hold there counts for it from now on.
    pub(crate) fn take_seat(&mut self, id: FrameworkId, role: RoleSlot) {
        let Some(slot) = self.state.frameworks.slot(id) else { return };
        let Some(framework) = self.state.frameworks.at(slot) else { return };
        let tasks = framework.launches();
        let tasks = tasks.filter_map(|handle| self.state.tasks.by_handle.get(handle));
        let active = tasks.filter(|task| task.role == role && !task.state.is_terminal());
        let held = active.map(|task| task.request.amounts).fold(Amounts::ZERO, Amounts::plus);
        let name = &self.state.roles.get(role).name;
        let says_wants = self.state.seats.of(framework).any(|seat| seat.wanted.is_some());
        let account =
            self.state.accounts.entry(self.state.roles.share_of(role), framework.info.person());
        self.state.accounts.get_mut(account).seats += 1;
        let mut seat =
            Seat { held, ..Seat::new((id, slot), (role, account), name, &framework.info) };
        if says_wants {
            seat.wanted.get_or_insert_default();
        }
        let seat = self.state.seats.insert(seat);
        self.state.roles.get_mut(role).frameworks.insert(id);
        if let Some(framework) = self.state.frameworks.at_mut(slot) {
            framework.seats.push(seat);
            framework.seats.sort_by_key(|slot| self.state.seats.at(*slot).map(|seat| seat.role));
        }
    }

    /// Takes a seat away: nothing may be left in its slot, which will be another's. Its offers are
    /// gone already; what tasks hold still counts for the role.
    pub(crate) fn give_up_seat(&mut self, id: FrameworkId, role: RoleSlot) {
        let Some(slot) = self.seat_in(id, role) else { return };
        let Some(framework) = self.state.frameworks.get_mut(&id) else { return };
        framework.seats.retain(|other| *other != slot);
        self.clear_filters(slot);
        self.forget_demand(slot);
        if self.state.seats.silence.is_crowded() {
            // Without it the others may be no crowd any more.
            self.state.agents.mark_all_dirty();
        }
        if let Some(seat) = self.state.seats.remove(id, role) {
            self.state.accounts.get_mut(seat.account).seats -= 1;
        }
        self.state.roles.get_mut(role).frameworks.remove(&id);
    }

    fn set_suppressed(&mut self, id: FrameworkId, suppressed: &[String]) {
        for slot in self.seats_of(id) {
            if let Some(seat) = self.state.seats.at_mut(slot) {
                let name = &self.state.roles.get(seat.role).name;
                seat.suppressed = suppressed.iter().any(|one| **one == **name);
            }
        }
    }

    /// Gives a framework new seats in all of `roles`.
    pub(crate) fn seat_anew(&mut self, id: FrameworkId, roles: &[RoleSlot], suppressed: &[String]) {
        let seats = self.seats_of(id).into_iter().filter_map(|slot| self.state.seats.at(slot));
        let before: Vec<_> = seats.map(|seat| seat.role).collect();
        before.into_iter().for_each(|role| self.give_up_seat(id, role));
        roles.iter().for_each(|role| self.take_seat(id, *role));
        self.set_suppressed(id, suppressed);
    }

    /// Changes what a framework said of itself (Mesos' UPDATE_FRAMEWORK). Its session, tasks and
    /// filters stay, and so do offers that still fit.
    pub(crate) fn update_framework(
        &mut self,
        caller: Caller,
        info: FrameworkInfo,
        suppressed: &[String],
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        info.check_size()?;
        let before = &self.caller(caller)?.info;
        if before.user != info.user || before.says_wants != info.says_wants {
            let fault = "its user, and whether it says what it wants, can't be changed under a \
                framework's tasks: subscribe a new one";
            return Err(Refusal::Invalid(fault.to_owned()));
        }
        let person = before.person().to_owned();
        let info = FrameworkInfo { given_id: before.given_id.clone(), person, ..info };
        let is_recorded = is_same_framework(before, &info);
        let id = caller.framework;
        self.check_new_roles(Some(id), &info)?;
        let roles = self.roles_of(Some(id), &info, suppressed)?;
        self.caller(caller)?.info = info.clone();
        let before = self.seats_of(id);
        for slot in before {
            let Some(seat) = self.state.seats.at_mut(slot) else { continue };
            let role = seat.role;
            if roles.contains(&role) {
                seat.inform(&self.state.roles.get(role).name, &info);
                // All agents are examined for it, as for a new framework.
                self.forget_demand(slot);
            } else {
                self.rescind_of_seat(slot, "the framework has left the role", effects);
                self.give_up_seat(id, role);
            }
        }
        for role in roles {
            if self.seat_in(id, role).is_none() {
                self.take_seat(id, role);
            }
        }
        self.set_suppressed(id, suppressed);
        let unfit: Vec<_> = self.unfit_offers(id);
        self.rescind(&unfit, "the framework takes no such offers any more", effects);
        if !is_recorded {
            effects.push(Effect::Persist(Record::Framework(id, info.into())));
        }
        self.refresh_demand(id);
        Ok(Reply::Done)
    }

    /// A framework's offers that it would not be made as it is now.
    fn unfit_offers(&self, id: FrameworkId) -> Vec<OfferId> {
        let Some(framework) = self.state.frameworks.get(&id) else { return Vec::new() };
        let offers = self.state.seats.offers_of(framework);
        let fits = |id: &OfferId| {
            let offer = self.state.offers.get(*id)?;
            let (seat, agent) =
                (self.state.seats.at(offer.seat)?, self.state.agents.get(offer.made.agent)?);
            let fits = self.state.takes(seat, offer.revocable)
                && seat.is_enough(offer.made.resources.amounts)
                && seat.barrier(agent, self.state.settings.domain.as_ref()).is_none();
            Some(fits)
        };
        offers.into_iter().filter(|id| fits(id) != Some(true)).collect()
    }

    /// The caller's seats in the roles of these names; none named: all.
    fn named_seats(&mut self, caller: Caller, names: &[String]) -> Result<Vec<SeatSlot>, Refusal> {
        self.caller(caller)?;
        if names.is_empty() {
            return Ok(self.seats_of(caller.framework).into_vec());
        }
        let seats = names.iter().map(|name| {
            let role = self.state.roles.find(name);
            let seat = role.and_then(|role| self.seat_in(caller.framework, role));
            let fault =
                || Refusal::Invalid(format!("{name:?} is not one of the framework's roles"));
            seat.ok_or_else(fault)
        });
        seats.collect()
    }

    pub(crate) fn revive(&mut self, caller: Caller, roles: &[String]) -> Result<Reply, Refusal> {
        for slot in self.named_seats(caller, roles)? {
            if let Some(seat) = self.state.seats.at_mut(slot) {
                seat.suppressed = false;
            }
            self.clear_filters(slot);
            self.refresh_demand_at(slot);
            self.unplaced.insert(slot.at());
        }
        Ok(Reply::Done)
    }

    /// No new offers; those that stand can still be accepted (as in Mesos: Flink does so).
    pub(crate) fn suppress(&mut self, caller: Caller, roles: &[String]) -> Result<Reply, Refusal> {
        for slot in self.named_seats(caller, roles)? {
            if let Some(seat) = self.state.seats.at_mut(slot) {
                seat.suppressed = true;
            }
            self.refresh_demand_at(slot);
        }
        Ok(Reply::Done)
    }

    fn rescind_of_seat(&mut self, slot: SeatSlot, why: &str, effects: &mut Vec<Effect>) {
        let seat = self.state.seats.at(slot);
        let offers: Vec<_> = seat.into_iter().flat_map(|seat| seat.offers.clone()).collect();
        self.rescind(&offers, why, effects);
    }
}

impl State {
    /// A framework's holdings and offers in all roles, including those that it has left.
    #[must_use]
    pub fn held_by(&self, framework: &Framework) -> Amounts {
        let elsewhere = framework.launches().filter_map(|handle| {
            let task = self.tasks.by_handle.get(handle)?;
            let counts =
                !task.state.is_terminal() && self.seats.find(framework.id, task.role).is_none();
            counts.then_some(task.request.amounts)
        });
        let seated = self.seats.of(framework).map(|seat| seat.held);
        seated.chain(elsewhere).fold(Amounts::ZERO, Amounts::plus)
    }
}
