//! The settings of roles, and the rights, in the configuration file. They apply where the registry has no record, so
//! changes that operators make at run time survive a restart. These settings are not recorded, so a
//! change of the file takes effect at the next start.

use headroom_allocator_core::{
    access::AccessChange,
    command::Command,
    effect::Effect,
    machine::{Machine, Refusal},
    quota::Quota,
    record::Record,
};
use headroom_authorization::grant::Grant;
use headroom_types::time::Time;
use std::collections::{BTreeMap, BTreeSet};

/// The settings of one role.
#[derive(Clone, Debug)]
pub struct InitialValue {
    pub role: String,
    pub weight_milli: u64,
    pub opportunistic: bool,
    pub gpu_shares: bool,
    pub quota: Option<Quota>,
}

impl InitialValue {
    fn commands(&self) -> impl Iterator<Item = (String, Command)> {
        let Self { role, weight_milli, opportunistic, gpu_shares, quota } = self.clone();
        let reset = Record::RoleReset(role.clone()).key();
        let set = Command::SetRole {
            role: role.clone(),
            weight_milli: Some(weight_milli),
            opportunistic: Some(opportunistic),
            gpu_shares: Some(gpu_shares),
        };
        let quota = quota.map(|quota| {
            (Record::QuotaRemoved(role.clone()).key(), Command::SetQuota(role, Some(quota)))
        });
        [(reset, set)].into_iter().chain(quota)
    }
}

/// The settings in the file.
#[derive(Clone, Debug, Default)]
pub struct InitialConfig {
    pub roles: Vec<InitialValue>,
    /// By name.
    pub grants: BTreeMap<String, Grant>,
}

impl InitialConfig {
    /// Applies the settings to a machine that was just restored, except those for which `records` has a
    /// key.
    ///
    /// # Errors
    /// The core refused the returned setting.
    pub fn apply(
        &self,
        machine: &mut Machine,
        now: Time,
        records: &BTreeSet<String>,
    ) -> Result<(), (String, Refusal)> {
        let roles = self.roles.iter().flat_map(|seed| {
            seed.commands().map(|(key, command)| (format!("roles.{}", seed.role), key, command))
        });
        let grants = self.grants.iter().map(|(name, grant)| {
            let key = Record::Grant(name.clone(), None).key();
            let grant = AccessChange::Grant(name.clone(), Some(grant.clone()));
            (format!("grants.{name:?}"), key, Command::Access(grant))
        });
        for (setting, _, command) in
            roles.chain(grants).filter(|(_, key, _)| !records.contains(key))
        {
            let set = machine.decide(now, command, &mut Vec::new());
            set.map_err(|refusal| (setting, refusal))?;
        }
        Ok(())
    }

    /// Records the removal of a quota or right that the file sets as an empty one. Without a record, the
    /// file's would be back after a restart.
    pub(crate) fn keep_removals(&self, effects: &mut [Effect]) {
        for effect in effects {
            let Effect::Persist(record) = effect else { continue };
            match &*record {
                Record::QuotaRemoved(role)
                    if self.roles.iter().any(|seed| seed.role == *role && seed.quota.is_some()) =>
                {
                    *record = Record::Quota(role.clone(), Quota::default());
                }
                Record::Grant(name, None) if self.grants.contains_key(name) => {
                    *record = Record::Grant(name.clone(), Some(Box::default()));
                }
                _ => {}
            }
        }
    }

    /// Applies the settings of a role again after an operator has reset it.
    pub(crate) fn apply_again(
        &self,
        machine: &mut Machine,
        now: Time,
        role: &str,
        effects: &mut Vec<Effect>,
    ) {
        let seed = self.roles.iter().find(|seed| seed.role == role);
        let Some((_, command)) = seed.and_then(|seed| seed.commands().next()) else { return };
        let before = effects.len();
        // The core accepted the same command at the start.
        let _ = machine.decide(now, command, effects);
        let mut at = 0;
        effects.retain(|effect| {
            at += 1;
            at <= before || !matches!(effect, Effect::Persist(_))
        });
    }
}
