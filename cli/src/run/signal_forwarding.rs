//! Passes on the signals that mean something only to tasks, as `srun` and `docker run` do.

use std::collections::BTreeSet;

use headroom_proto::v1::SignalTaskRequest;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::event_writer::EventWriter;
use super::plan::Plan;
use crate::client::Client;

/// Listens from now on. `tasks`: the ids of those that get a signal.
pub(crate) fn pass_on(
    client: &Client,
    plan: &Plan,
    tasks: &watch::Sender<BTreeSet<String>>,
    events: &EventWriter,
) {
    for kind in [SignalKind::user_defined1(), SignalKind::user_defined2()] {
        let Ok(mut source) = signal(kind) else { continue };
        let (framework, signal) = (plan.framework.name.clone(), kind.as_raw_value());
        let (client, events, tasks) = (client.clone(), events.clone(), tasks.subscribe());
        tokio::spawn(async move {
            while source.recv().await.is_some() {
                let ids = tasks.borrow().clone();
                for task_id in ids {
                    let request =
                        SignalTaskRequest { task_id, framework_id: framework.clone(), signal };
                    if let Err(error) = client.operator().signal_task(request).await {
                        let text = format!("the task did not get the signal: {}", error.message());
                        events.say("signal_lost", &text, json!({ "signal": signal }));
                    }
                }
            }
        });
    }
}
