//! Passes on the signals that mean something only to tasks, as `srun` and `docker run` do.

use headroom_proto::v1::SignalTaskRequest;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::attempts::Running;
use crate::client::Client;
use crate::commands::job::print::EventWriter;

/// Listens from now on.
pub(super) fn pass_on(client: &Client, tasks: &watch::Receiver<Running>, events: &EventWriter) {
    for kind in [SignalKind::user_defined1(), SignalKind::user_defined2()] {
        let Ok(mut source) = signal(kind) else { continue };
        let (client, events, tasks) = (client.clone(), events.clone(), tasks.clone());
        let signal = kind.as_raw_value();
        let lost = move |why: &str| {
            let text = format!("the task did not get the signal: {why}");
            events.say("signal_lost", &text, json!({ "signal": signal }));
        };
        tokio::spawn(async move {
            while source.recv().await.is_some() {
                let running = tasks.borrow().clone();
                if running.is_empty() {
                    lost("it is not running");
                }
                for (task_id, framework_id) in running {
                    let request = SignalTaskRequest { task_id, framework_id, signal };
                    if let Err(error) = client.operator().signal_task(request).await {
                        lost(error.message());
                    }
                }
            }
        });
    }
}
