//! `SignalTask`: passes a signal on to a task's agent.

use super::task_lookup::Found;
use crate::agents::Directory;
use headroom_allocator_service::convert::wrong;
use headroom_proto::v1;
use tonic::Status;

/// The signals with a name; the others are for real-time programs.
const SIGNALS: std::ops::RangeInclusive<i32> = 1..=31;

pub(super) async fn signal(
    directory: &Directory,
    found: &Found,
    request: v1::SignalTaskRequest,
) -> Result<v1::SignalTaskResponse, Status> {
    let v1::SignalTaskRequest { task_id, signal, .. } = request;
    if !SIGNALS.contains(&signal) {
        return Err(wrong("signal", format_args!("{signal} is not from 1 to 31")).into());
    }
    if found.ended {
        return Err(Status::not_found(format!("task {task_id:?} has finished already")));
    }
    let framework_id = found.framework.to_string();
    let wanted = v1::ReadFile { framework_id, task_id, signal, ..v1::ReadFile::default() };
    directory.read(found.agent, wanted).await?;
    Ok(v1::SignalTaskResponse {})
}
