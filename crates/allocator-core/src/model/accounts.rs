//! What each person holds in each role that has a share. All their jobs, services and frameworks count together.

use crate::model::slot::{AccountSlot, RoleSlot};
use headroom_types::{resources::Amounts, time::Time};
use std::{collections::BTreeMap, sync::Arc};

/// Above this many accounts, the idle ones are dropped with their past use. The bounds on seats and tasks limit the
/// others.
const MAX_IDLE_ACCOUNTS: usize = 50_000;

/// One person in one role.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    pub(crate) person: Arc<str>,
    /// A role that an operator has configured, or the default one.
    pub(crate) role: RoleSlot,
    /// In tasks and offers.
    pub(crate) held: Amounts,
    /// The lent part of that.
    pub(crate) lent: Amounts,
    pub(crate) seats: usize,
    /// The CPU time that its finished tasks have held. Later use weighs more, so the numbers only compare.
    pub(crate) past_use: f64,
    /// When a request of it last started on a reservation.
    pub(crate) reserved_at: Time,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Accounts {
    accounts: Vec<Account>,
    vacant: Vec<AccountSlot>,
    by_person: BTreeMap<Arc<str>, Vec<AccountSlot>>,
}

impl Accounts {
    /// The account of a person in a role, which is opened if it is new.
    pub(crate) fn entry(&mut self, role: RoleSlot, person: &str) -> AccountSlot {
        if let Some((slot, _)) = self.of_person(person).find(|(_, account)| account.role == role) {
            return slot;
        }
        let person: Arc<str> = person.into();
        let account = Account {
            person: Arc::clone(&person),
            role,
            held: Amounts::ZERO,
            lent: Amounts::ZERO,
            seats: 0,
            past_use: 0.0,
            reserved_at: Time::ZERO,
        };
        let slot = self.vacant.pop().unwrap_or(AccountSlot(self.accounts.len() as u32));
        match self.accounts.get_mut(slot.at()) {
            Some(vacant) => *vacant = account,
            None => self.accounts.push(account),
        }
        self.by_person.entry(person).or_default().push(slot);
        slot
    }

    #[inline]
    pub(crate) fn get(&self, slot: AccountSlot) -> &Account {
        &self.accounts[slot.at()]
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, slot: AccountSlot) -> &mut Account {
        &mut self.accounts[slot.at()]
    }

    pub(crate) fn of_person(&self, person: &str) -> impl Iterator<Item = (AccountSlot, &Account)> {
        self.by_person.get(person).into_iter().flatten().map(|slot| (*slot, self.get(*slot)))
    }

    /// Those that have a seat or hold something.
    pub(crate) fn active(&self) -> impl Iterator<Item = (AccountSlot, &Account)> {
        let all = self.accounts.iter().enumerate();
        all.filter(|(_, it)| !it.is_idle()).map(|(at, it)| (AccountSlot(at as u32), it))
    }

    /// Slots lie below this.
    pub(crate) const fn slots(&self) -> usize {
        self.accounts.len()
    }

    pub(crate) const fn is_crowded(&self) -> bool {
        self.accounts.len() - self.vacant.len() >= MAX_IDLE_ACCOUNTS
    }

    pub(crate) fn remove_idle(&mut self) {
        self.by_person.retain(|_, slots| {
            self.vacant.extend(slots.extract_if(.., |slot| self.accounts[slot.at()].is_idle()));
            !slots.is_empty()
        });
    }
}

impl Account {
    fn is_idle(&self) -> bool {
        self.seats == 0 && self.held.is_zero()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_the_bound_only_idle_accounts_are_dropped() {
        let mut accounts = Accounts::default();
        let ann = accounts.entry(RoleSlot::DEFAULT, "ann");
        accounts.get_mut(ann).held = Amounts::of(1, 1);
        for number in 1..MAX_IDLE_ACCOUNTS {
            assert!(!accounts.is_crowded());
            accounts.entry(RoleSlot::DEFAULT, &number.to_string());
        }
        assert!(accounts.is_crowded());
        accounts.remove_idle();
        assert!(!accounts.is_crowded());
        assert_eq!(accounts.entry(RoleSlot::DEFAULT, "ann"), ann);
        assert_ne!(accounts.entry(RoleSlot::DEFAULT, "bob"), ann);
        assert_eq!(accounts.slots(), MAX_IDLE_ACCOUNTS);
    }
}
