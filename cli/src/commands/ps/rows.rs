//! The lines and rows of the listed tasks of sweeps.

use std::collections::{BTreeMap, BTreeSet};

use headroom_proto::v1::{JobSelector, TaskInstance};

use crate::client::Client;
use crate::commands::job::row;
use crate::job_client;

/// By framework and task.
#[derive(Default)]
pub(super) struct Rows(BTreeMap<(String, String), String>);

impl Rows {
    /// Leaves out what cannot be read.
    pub(super) async fn read(client: &Client, tasks: &[TaskInstance]) -> Self {
        let (mut rows, mut without) = (BTreeMap::new(), BTreeSet::new());
        for TaskInstance { framework_id, task_id, .. } in tasks.iter().filter(|it| is_in_array(it))
        {
            if without.contains(framework_id) {
                continue;
            }
            let selector =
                JobSelector { task_id: task_id.clone(), ..job_client::of_framework(framework_id) };
            let found = job_client::get(client, selector).await.ok();
            match found.and_then(|found| row::text(&found.job.columns, found.task.as_ref()?)) {
                Some(text) => _ = rows.insert((framework_id.clone(), task_id.clone()), text),
                None => _ = without.insert(framework_id),
            }
        }
        Self(rows)
    }

    pub(super) fn of(&self, task: &TaskInstance) -> Option<String> {
        self.0.get(&(task.framework_id.clone(), task.task_id.clone())).cloned()
    }
}

fn is_in_array(task: &TaskInstance) -> bool {
    let job = task.framework_name.strip_prefix("run-");
    job.is_some() && job == task.task_id.rsplit_once('-').map(|(job, _)| job)
}
