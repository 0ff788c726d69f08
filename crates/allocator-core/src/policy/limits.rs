//! What the [limits](crate::model::limits) of a user and of their roles leave, and a person's part of shared bounds.

use crate::model::{
    accounts::Account,
    frameworks::MAX_FRAMEWORKS,
    limits::{Limit, LimitScope},
    quota::UNLIMITED,
    reply::Refusal,
    roles::{MAX_ROLES, Role},
    seat::{MAX_SEATS, Seat},
    slot::{AccountSlot, RoleSlot},
    state::State,
    tasks::Task,
};
use headroom_types::{
    ids::FrameworkId,
    resources::Amounts,
    time::{Time, millis},
};
use std::time::Duration;

/// One person may have so many entries of a shared table for each that is left. So the first gets three quarters.
const OWN_FOR_EACH_LEFT: usize = 3;
/// Frameworks cannot add the last roles, which stay for operators.
pub(crate) const OPERATORS_ROLES: usize = MAX_ROLES / 10;

/// Whose limit applies to a seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limited {
    User,
    Role(RoleSlot),
}

impl State {
    /// The limits on a person in a role that has a share.
    fn limits_on(&self, person: &str, role: RoleSlot) -> impl Iterator<Item = (Limited, Limit)> {
        let of_role = |(slot, role): (RoleSlot, &Role)| {
            Some((Limited::Role(slot), self.limits.of_role(&role.name)?))
        };
        let own = self.limits.of_user(person).map(|limit| (Limited::User, limit));
        own.into_iter().chain(self.roles.upwards(role).filter_map(of_role))
    }

    pub(crate) fn scope_of(&self, limited: Limited, person: &str) -> LimitScope {
        match limited {
            Limited::User => LimitScope::User(person.to_owned()),
            Limited::Role(slot) => LimitScope::Role(self.roles.get(slot).name.to_string()),
        }
    }

    fn held_under(&self, limited: Limited, person: &str) -> Amounts {
        match limited {
            Limited::Role(slot) => self.roles.held_in_share(slot),
            Limited::User => {
                self.accounts.of_person(person).fold(Amounts::ZERO, |sum, it| sum.plus(it.1.held))
            }
        }
    }

    fn jobs_under(&self, limited: Limited, person: &str) -> usize {
        let Limited::Role(top) = limited else {
            return self.accounts.of_person(person).map(|(_, account)| account.seats).sum();
        };
        let is_under = |account: &Account| self.roles.upwards(account.role).any(|up| up.0 == top);
        self.accounts.active().filter(|it| is_under(it.1)).map(|it| it.1.seats).sum()
    }

    /// How much of `free` the limits let an account take, and whose limit keeps it from more.
    pub(crate) fn within_limits(
        &self,
        account: &Account,
        free: Amounts,
    ) -> (Amounts, Option<Limited>) {
        let mut room = free;
        let mut by = None;
        for (limited, limit) in self.limits_on(&account.person, account.role) {
            let mut left = limit.resources.minus(self.held_under(limited, &account.person));
            if self.roles.await_tasks && limit.resources != UNLIMITED {
                left = Amounts::ZERO;
            }
            if !room.fits_in(left) {
                room = room.min(left);
                by = Some(limited);
            }
        }
        (room, by)
    }

    /// The lowest limit on an account's memory, in thousandths of a MiB.
    pub(crate) fn memory_limit(&self, account: &Account) -> u64 {
        let limits = self.limits_on(&account.person, account.role);
        limits.map(|(_, limit)| limit.resources.memory_milli_mib()).min().unwrap_or(u64::MAX)
    }

    /// How much memory the limits leave for the lent tasks of an account together, with what those hold now.
    pub(crate) fn lent_memory_within_limits(&self, account: &Account) -> u64 {
        let left = |(limited, limit): (Limited, Limit)| {
            let of_others = self.held_under(limited, &account.person).minus(account.lent);
            limit.resources.minus(of_others).memory_milli_mib()
        };
        self.limits_on(&account.person, account.role).map(left).min().unwrap_or(u64::MAX)
    }

    /// Whether a limit on resources applies to an account.
    pub(crate) fn is_limited(&self, account: &Account) -> bool {
        self.limits_on(&account.person, account.role).any(|(_, it)| it.resources != UNLIMITED)
    }

    /// A limit that a person's `request` in a role exceeds even if nothing else runs.
    #[must_use]
    pub fn limit_below(
        &self,
        person: &str,
        role: &str,
        request: Amounts,
    ) -> Option<(LimitScope, Amounts)> {
        let mut limits = self.limits_on(person, self.roles.share_of_name(role));
        let (limited, limit) = limits.find(|(_, limit)| !request.fits_in(limit.resources))?;
        Some((self.scope_of(limited, person), limit.resources))
    }

    /// What counts for a limit now: resources, and live jobs and frameworks. Of [`LimitScope::EachUser`], the most that
    /// one user has.
    #[must_use]
    pub fn limit_usage(&self, scope: &LimitScope) -> (Amounts, usize) {
        let usage = |of, person| (self.held_under(of, person), self.jobs_under(of, person));
        match scope {
            LimitScope::User(name) => usage(Limited::User, name),
            LimitScope::Role(name) => {
                self.roles.find(name).map(|slot| usage(Limited::Role(slot), "")).unwrap_or_default()
            }
            LimitScope::EachUser => {
                let all = self.accounts.active().map(|(_, it)| usage(Limited::User, &it.person));
                all.fold((Amounts::ZERO, 0), |most, one| (most.0.max(one.0), most.1.max(one.1)))
            }
        }
    }

    /// For how long a person's task may run in a role, and by whose limit.
    #[must_use]
    pub fn max_time(&self, person: &str, role: &str) -> Option<(Duration, LimitScope)> {
        self.max_time_in(person, self.roles.share_of_name(role))
    }

    fn max_time_in(&self, person: &str, role: RoleSlot) -> Option<(Duration, LimitScope)> {
        if !self.limits.has_max_time() {
            return None;
        }
        let times = self.limits_on(person, role).filter_map(|(of, it)| Some((it.max_time?, of)));
        let (time, limited) = times.min_by_key(|(time, _)| *time)?;
        let scope = self.scope_of(limited, person);
        let is_own = self.limits.get(&scope).is_some_and(|own| own.max_time.is_some());
        Some((time, if is_own { scope } else { LimitScope::EachUser }))
    }

    /// The limit on run time that the core enforces for a framework. Batch jobs have none here: they get theirs when they
    /// are accepted, and keep it.
    fn enforced_max_time(
        &self,
        framework: FrameworkId,
        account: AccountSlot,
    ) -> Option<(Duration, LimitScope)> {
        let account = self.accounts.get(account);
        let most = self.max_time_in(&account.person, account.role)?;
        let info = &self.frameworks.get(&framework)?.info;
        (!info.is_job || info.queue_priority.is_none()).then_some(most)
    }

    /// The longest that a task of a seat runs, by its own limit or an operator's.
    pub(crate) fn time_limit(&self, seat: &Seat) -> Option<Duration> {
        let most = self.enforced_max_time(seat.framework, seat.account).map(|(time, _)| time);
        seat.terms.time_limit.into_iter().chain(most).min()
    }

    /// When the core kills a task for an operator's limit.
    pub(crate) fn deadline_of(&self, task: &Task) -> Option<Time> {
        let (most, scope) = self.enforced_max_time(task.framework, task.account)?;
        let of_task = (task.since + most).earlier_by(Duration::from_secs(task.earlier_s.into()));
        let earliest_unix_ms = self.limits.time_set_unix_ms(&scope)?.saturating_add(millis(most));
        Some(of_task.max(Time::from_millis(earliest_unix_ms.saturating_sub(self.start_unix_ms))))
    }

    /// Refuses a person's seats in these further roles if they exceed a limit, or the person's part of a shared bound.
    pub(crate) fn check_new_seats(&self, person: &str, roles: &[&String]) -> Result<(), Refusal> {
        let share_of = |name: &str| self.roles.share_of_name(name);
        for name in roles {
            for (limited, limit) in self.limits_on(person, share_of(name)) {
                let Some(most) = limit.max_jobs else { continue };
                let is_under = |name: &&&String| match limited {
                    Limited::User => true,
                    Limited::Role(top) => self.roles.upwards(share_of(name)).any(|up| up.0 == top),
                };
                let live = self.jobs_under(limited, person);
                if live + roles.iter().filter(is_under).count() > most {
                    let scope = self.scope_of(limited, person);
                    return Err(Refusal::TooManyJobs { scope, live, limit: Some(most) });
                }
            }
        }
        // Nobody can be told from anybody else.
        if person.is_empty() || roles.is_empty() {
            return Ok(());
        }
        let live = self.jobs_under(Limited::User, person);
        let frameworks_left = MAX_FRAMEWORKS.saturating_sub(self.frameworks.len());
        let left = frameworks_left.min(MAX_SEATS.saturating_sub(self.seats.len()));
        if live > 0 && live + roles.len() > OWN_FOR_EACH_LEFT * left {
            let scope = LimitScope::User(person.to_owned());
            return Err(Refusal::TooManyJobs { scope, live, limit: None });
        }
        let is_new = |name: &&&String| **name != "*" && self.roles.find(name).is_none();
        let new: usize = roles.iter().filter(is_new).map(|name| name.split('/').count()).sum();
        let bound = MAX_ROLES - OPERATORS_ROLES;
        if new > 0 && self.roles.len() + new > bound {
            return Err(Refusal::Bound { what: "roles", bound, hint: "use one that exists" });
        }
        Ok(())
    }
}
