//! What people and frameworks of other machines may do: what was granted, and what Mesos' rules allow.

use super::{Account, Action, Denied, MissingRight, Named, Object, Right, Thing};
use crate::acls::{Acls, Act};

impl Named {
    pub(super) fn may(&self, action: Action<'_>) -> Result<(), Denied> {
        let granted = self.is_granted(action);
        match &self.acls {
            Some(acls) if granted.is_err() => self.is_ruled(acls, action),
            // Rules can close what is open to everybody else.
            Some(acls) if matches!(action, Action::Read(..)) => self.is_ruled(acls, action),
            _ => granted,
        }
    }

    fn is_granted(&self, action: Action<'_>) -> Result<(), Denied> {
        let (name, grant) = (&self.name, &self.grant);
        let needs = |is_granted: bool, right: Right| {
            if is_granted || grant.operator {
                return Ok(());
            }
            let missing = MissingRight { name: name.clone(), grant: grant.clone(), right };
            Err(Denied::NotGranted(Box::new(missing)))
        };
        match action {
            Action::ViewCluster | Action::Read(..) => Ok(()),
            Action::See | Action::SeeOf(_) => needs(grant.viewer, Right::Viewer),
            Action::Operate(..) | Action::Admit | Action::Link => needs(false, Right::Operator),
            Action::UseRole(role) => needs(grant.covers_role(role), Right::Role(role.to_owned())),
            Action::RunAs(user) => {
                needs(grant.covers_user(user.name), Right::User(user.name.to_owned()))
            }
            // Docker can do all that root can, and so can who mounts over files of root.
            Action::UseDocker { .. } | Action::Mount => needs(grant.docker, Right::Docker),
            Action::Own(..) if grant.operator => Ok(()),
            Action::Own(_, owner) if !name.is_empty() && owner.principal == name => Ok(()),
            Action::Own(thing, owner) => Err(Denied::OtherPrincipal {
                name: name.clone(),
                thing: thing.to_string(),
                owner: match owner.principal {
                    "" => owner.user.name.to_owned(),
                    principal => principal.to_owned(),
                },
            }),
        }
    }

    fn is_ruled(&self, acls: &Acls, action: Action<'_>) -> Result<(), Denied> {
        let (act, object) = match action {
            Action::ViewCluster => return Ok(()),
            // No rule of Mesos is about them.
            Action::Admit => return self.is_granted(action),
            Action::See => {
                self.asks(acls, Act::ViewFrameworks, Object::All)?;
                (Act::ViewTasks, Object::All)
            }
            Action::SeeOf(user) => {
                self.asks(acls, Act::ViewFrameworks, Object::One(user))?;
                (Act::ViewTasks, Object::One(user))
            }
            Action::Operate(act, object) | Action::Read(act, object) => (act, object),
            Action::Link => (Act::RegisterAgents, Object::All),
            Action::UseRole(role) => (Act::RegisterFrameworks, Object::One(role)),
            Action::RunAs(Account { name, .. }) => (Act::RunTasks, Object::One(name)),
            Action::UseDocker { .. } | Action::Mount => (Act::RunTasks, Object::One("root")),
            Action::Own(Thing::Framework(_), owner) => {
                (Act::TeardownFrameworks, Object::One(owner.principal))
            }
            Action::Own(Thing::Output(_), owner) => {
                (Act::AccessSandboxes, Object::One(owner.user.name))
            }
            // Mesos has no such call. Whoever may change all quotas can end everything anyway.
            Action::Own(Thing::Task(_), _) => (Act::UpdateQuotas, Object::All),
        };
        self.asks(acls, act, object)
    }

    fn asks(&self, acls: &Acls, act: Act, object: Object<'_>) -> Result<(), Denied> {
        let principal = Some(self.name.as_str()).filter(|name| !name.is_empty());
        let is_allowed = match object {
            Object::All => acls.allow_all(principal, act),
            Object::Some => acls.allow_some(principal, act),
            Object::One(name) => acls.allow(principal, act, Some(name)),
        };
        if is_allowed { Ok(()) } else { Err(Denied::by_rules(&self.name, act, object)) }
    }
}
