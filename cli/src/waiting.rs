//! Lists waiting tasks together with running ones.

use headroom_proto::v1::{Cluster, TaskInstance, WaitingTask};

/// All tasks of a cluster. A waiting task has no node and the unspecified state.
pub(crate) fn with_waiting(cluster: &Cluster) -> impl Iterator<Item = TaskInstance> {
    cluster.tasks.iter().cloned().chain(cluster.waiting.iter().map(instance))
}

/// How many tasks wait. `Cluster::waiting` lists only those that their jobs have declared so far.
pub(crate) fn count(cluster: &Cluster) -> u64 {
    cluster.frameworks.iter().map(|it| u64::from(it.job_tasks_waiting.unwrap_or(it.wanted))).sum()
}

fn instance(task: &WaitingTask) -> TaskInstance {
    TaskInstance {
        task_id: task.name.clone(),
        framework_id: task.framework_id.clone(),
        framework_name: task.framework_name.clone(),
        role: task.role.clone(),
        resources: task.resources.clone(),
        age_ms: task.waited_ms,
        message: reason(task).to_owned(),
        ..TaskInstance::default()
    }
}

/// The allocator's sentence begins with the task's name, which the list already shows.
fn reason(task: &WaitingTask) -> &str {
    let rest = task.reason.strip_prefix(task.name.as_str());
    rest.map_or(task.reason.as_str(), |rest| rest.trim_start_matches(" waits: "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::state::state_word;

    #[test]
    fn it_waits_for_a_reason() {
        let reason = "web waits: no node has 4 CPUs free for role *";
        let task = WaitingTask { name: "web".into(), reason: reason.into(), ..Default::default() };
        let cluster = Cluster { waiting: vec![task], ..Cluster::default() };
        let task = with_waiting(&cluster).next().expect("one");
        assert_eq!(state_word(task.state), "waiting");
        assert_eq!(task.message, "no node has 4 CPUs free for role *");
    }
}
