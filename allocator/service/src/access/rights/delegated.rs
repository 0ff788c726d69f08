//! Rights that are used on behalf of somebody who does not call: by the tasks that they launched, and by
//! the allocator when it starts the tasks of their jobs. Both get the rights that this principal has now.

use super::{
    Rights, Settings,
    authentication::{by_name, complete, local_user},
    job_credentials::{narrow, scope_of},
};
use headroom_authorization::{JobScope, Named, Principal, User};
use headroom_server::callers::Confinement;
use std::sync::Arc;

impl Settings {
    /// Who launched a confined task. Without a name: nobody who has rights now.
    pub(super) async fn launcher(&self, confinement: Confinement) -> Option<Arc<Named>> {
        let found = match confinement {
            Confinement::None => return None,
            Confinement::Unknown => None,
            Confinement::Of(id) => {
                let found = self.driver.peek_jobs(move |state, jobs| {
                    let info = &state.frameworks.get(&id)?.info;
                    let is_lent = info.only_revocable;
                    let of_parent =
                        info.parent_job.map(|job| JobScope { job, framework: Some(id), is_lent });
                    let own = jobs.engine.of_framework(id);
                    let scope = own.map_or(of_parent, |job| scope_of(state, job));
                    Some((info.principal.clone(), scope))
                });
                found.await.ok().flatten()
            }
        };
        let (access, rules) = (self.driver.access(), self.socket.rules.rules());
        let launcher = found
            .and_then(|(name, scope)| Some(Named { scope, ..by_name(&name, &access, &rules)? }));
        Some(Arc::new(launcher.unwrap_or_default()))
    }

    /// The rights of a task that runs under its launcher's number, and so has no account on this machine.
    pub(super) fn without_account(&self, user: &User) -> Option<Principal> {
        let launcher = user.launcher.as_deref()?;
        (self.driver.access().uids.get(&launcher.name) == Some(&user.uid)).then(|| {
            let grant = narrow(launcher.grant.clone(), launcher.name.clone());
            Principal::Named(Arc::new(Named { grant, acls: None, ..launcher.clone() }))
        })
    }

    /// The rights of a job's owner: the principal, or else the user of this machine who submitted it. `None`:
    /// the owner may do everything.
    pub async fn rights_of_owner(
        self: &Arc<Self>,
        principal: &str,
        submitter: &str,
    ) -> Option<Rights> {
        let who = [principal, submitter].into_iter().find(|name| !name.is_empty())?;
        if self.are_open() {
            return None;
        }
        let (access, rules) = (self.driver.access(), self.socket.rules.rules());
        let owner = if principal.is_empty() {
            complete(Principal::User(local_user(submitter).await), &access, &rules)
        } else {
            let revoked = || Named { name: principal.to_owned(), ..Named::default() };
            Principal::Named(Arc::new(by_name(principal, &access, &rules).unwrap_or_else(revoked)))
        };
        let is_operator = owner.own_user().is_some_and(User::operates)
            || owner.named().is_some_and(|named| named.grant.operator);
        (!is_operator).then(|| Rights {
            principal: owner,
            who: who.into(),
            has_proved: !principal.is_empty(),
            is_lasting: true,
            local_user: None,
            settings: Arc::clone(self),
        })
    }
}
