//! What a caller sees of tasks and frameworks: of their own everything, of others names, labels, addresses
//! and amounts, or nothing.

use super::{Rights, owners};
use crate::{driver::Driver, jobs::queue::sees_user};
use headroom_allocator_core::machine::State;
use headroom_authorization::{Action, Object, Principal, acls::Act};
use headroom_proto::v1;
use headroom_types::ids::FrameworkId;
use std::{collections::BTreeSet, sync::Arc};
use tokio::task::spawn_blocking;
use tonic::Status;

/// What one caller sees at one moment. Callers who see the same can share an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ViewScope {
    /// Everything.
    All,
    Part(Part),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    own: BTreeSet<FrameworkId>,
    /// The frameworks of others that appear at all. `None`: all do.
    others: Option<BTreeSet<FrameworkId>>,
    /// The frameworks whose executors Mesos' rules hide.
    executors: BTreeSet<FrameworkId>,
    /// Roles that these rules hide, and those whose quota they hide.
    roles: BTreeSet<Arc<str>>,
    quotas: BTreeSet<Arc<str>>,
}

/// Without a name it is the agent's user.
fn name(user: &str) -> &str {
    if user.is_empty() { "root" } else { user }
}

impl ViewScope {
    /// Looks users up, which may be slow.
    pub fn of(principal: &Principal, state: &State) -> Self {
        if *principal == Principal::Operator {
            return Self::All;
        }
        let others = principal.may(Action::See).is_err().then(|| {
            let all = owners::of_frameworks(state);
            let seen =
                all.filter(|(_, (user, _))| principal.may(Action::SeeOf(name(user))).is_ok());
            seen.map(|(id, _)| id).collect()
        });
        let hidden = |act| {
            let is_hidden =
                |name: &Arc<str>| principal.may(Action::Read(act, Object::One(name))).is_err();
            state.roles.iter().map(|(_, role)| Arc::clone(&role.name)).filter(is_hidden).collect()
        };
        let own = owners::frameworks_of(state, principal);
        let executors = owners::of_frameworks(state).filter(|(id, (user, _))| {
            let action = Action::Read(Act::ViewExecutors, Object::One(name(user)));
            !own.contains(id) && principal.may(action).is_err()
        });
        let executors = executors.map(|(id, _)| id).collect();
        let (roles, quotas) = (hidden(Act::ViewRoles), hidden(Act::GetQuotas));
        Self::Part(Part { own, others, executors, roles, quotas })
    }

    /// Whether the caller sees all that there is to know of a framework and its tasks.
    pub fn is_whole(&self, framework: FrameworkId) -> bool {
        match self {
            Self::All => true,
            Self::Part(part) => part.own.contains(&framework),
        }
    }

    /// Whether the caller sees that there is such a framework.
    pub fn lists(&self, framework: FrameworkId) -> bool {
        match self {
            Self::All => true,
            Self::Part(part) => {
                part.own.contains(&framework)
                    || part.others.as_ref().is_none_or(|others| others.contains(&framework))
            }
        }
    }

    /// Whether the caller sees a task or an executor.
    pub fn lists_task(&self, framework: FrameworkId, is_executor: bool) -> bool {
        let is_hidden = matches!(self, Self::Part(part) if part.executors.contains(&framework));
        self.lists(framework) && !(is_executor && is_hidden)
    }

    pub fn lists_role(&self, role: &str) -> bool {
        !matches!(self, Self::Part(part) if part.roles.contains(role))
    }

    pub fn lists_quota(&self, role: &str) -> bool {
        !matches!(self, Self::Part(part) if part.quotas.contains(role))
    }

    fn lists_id(&self, framework: &str) -> bool {
        framework.parse().is_ok_and(|id| self.lists(id))
    }

    fn is_whole_id(&self, framework: &str) -> bool {
        framework.parse().is_ok_and(|id| self.is_whole(id))
    }
}

impl Rights {
    /// Whether the caller may see names of others' programs.
    pub fn see_others(&self) -> bool {
        self.principal.may(Action::See).is_ok()
    }

    pub fn may_see_user(&self, name: &str) -> bool {
        sees_user(&self.viewer(""), name)
    }

    /// Leaves out what the caller may not see. Messages of others' tasks name programs and files.
    pub fn hide_others(&self, state: &State, cluster: &mut v1::Cluster) {
        let visibility = ViewScope::of(&self.principal, state);
        if visibility == ViewScope::All {
            return;
        }
        cluster.tasks.retain(|task| {
            task.framework_id.parse().is_ok_and(|id| visibility.lists_task(id, task.is_executor))
        });
        if !self.see_others() {
            cluster.agents.iter_mut().for_each(|agent| agent.owners = None);
            let guards = cluster.agents.iter_mut().filter_map(|agent| agent.guard.as_mut());
            guards.for_each(crate::convert::guard::hide_owners);
        }
        cluster.waiting.retain(|task| visibility.lists_id(&task.framework_id));
        cluster.frameworks.retain(|framework| visibility.lists_id(&framework.framework_id));
        cluster.roles.retain(|role| visibility.lists_role(&role.name));
        for role in cluster.roles.iter_mut().filter(|role| !visibility.lists_quota(&role.name)) {
            (role.guarantee, role.limit) = (None, None);
        }
        let others =
            cluster.tasks.iter_mut().filter(|task| !visibility.is_whole_id(&task.framework_id));
        others.for_each(|task| {
            task.message.clear();
            task.command.clear();
        });
    }

    /// The same for one task.
    pub async fn hide_other(
        &self,
        driver: &Driver,
        found: &mut v1::FindTaskResponse,
    ) -> Result<(), Status> {
        let Some(task) = found.task.as_mut().filter(|_| !self.are_all()) else { return Ok(()) };
        let (view, principal) = (driver.view().await?, self.principal.clone());
        let visibility = spawn_blocking(move || ViewScope::of(&principal, &view.state)).await;
        let visibility = visibility.map_err(|error| Status::internal(error.to_string()))?;
        if visibility.is_whole_id(&task.framework_id) {
            return Ok(());
        }
        if !visibility.lists_id(&task.framework_id) {
            return Err(Status::not_found(format!("no task {:?}", task.task_id)));
        }
        task.message.clear();
        task.command.clear();
        if let Some(status) = &mut found.status {
            status.message.clear();
            status.mesos.clear();
        }
        Ok(())
    }
}
