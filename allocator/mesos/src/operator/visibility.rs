//! What callers see in Mesos' operator API. Of others' tasks, arguments, environments and output are left
//! out, or all of it.

use super::snapshot::{FrameworkView, Snapshot, TaskView};
use headroom_allocator_core::quota::Quota;
use headroom_allocator_service::access::rights::visibility::ViewScope;
use std::sync::Arc;

impl Snapshot {
    /// The same for sums, which everybody may see. Only names of frameworks are left out.
    pub(super) fn summed_for(mut self, visibility: &ViewScope) -> Self {
        let frameworks = self.frameworks.iter().chain(&self.gone);
        let hidden = frameworks.filter(|framework| !visibility.lists(framework.id));
        self.hidden = hidden.map(FrameworkView::shown_id).collect();
        self
    }

    /// As callers with this sight see it.
    pub(super) fn seen_with(self, visibility: &ViewScope) -> Self {
        if *visibility == ViewScope::All {
            return self;
        }
        let mut seen = self.summed_for(visibility);
        seen.leave_out(visibility);
        seen
    }

    fn leave_out(&mut self, visibility: &ViewScope) {
        let hidden = &self.hidden;
        self.frameworks.retain(|framework| visibility.lists(framework.id));
        self.gone.retain(|framework| visibility.lists(framework.id));
        let is_listed =
            |task: &TaskView| visibility.lists_task(task.framework, task.kind.is_executor());
        self.tasks.retain(is_listed);
        self.ended.retain(is_listed);
        self.offers.retain(|offer| visibility.lists(offer.framework));
        self.answers.retain(|answer| !hidden.contains(&answer.framework_id));
        self.roles.retain(|role| visibility.lists_role(&role.name));
        for role in &mut self.roles {
            role.frameworks.retain(|framework| !hidden.contains(framework));
            if !visibility.lists_quota(&role.name) {
                role.quota = Quota::default();
            }
        }
        let tasks = self.tasks.iter_mut().chain(&mut self.ended);
        tasks.filter(|task| !visibility.is_whole(task.framework)).for_each(TaskView::hide);
    }
}

impl TaskView {
    fn hide(&mut self) {
        let is_executor = self.kind.is_executor();
        if let Some(known) = &mut self.task_history {
            *known = Arc::new(known.public(is_executor));
        }
    }
}
