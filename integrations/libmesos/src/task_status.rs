//! What this library reads of a TaskStatus, and the one thing that it changes.

use prost::Message;

/// The fields of `mesos.TaskStatus` that this library reads.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TaskStatus {
    #[prost(bytes = "vec", required, tag = "1")]
    pub(crate) task_id: Vec<u8>,
    #[prost(int32, required, tag = "2")]
    pub(crate) state: i32,
    #[prost(string, optional, tag = "4")]
    pub(crate) message: Option<String>,
    #[prost(bytes = "vec", optional, tag = "5")]
    pub(crate) agent_id: Option<Vec<u8>>,
    #[prost(int32, optional, tag = "10")]
    pub(crate) reason: Option<i32>,
    /// Absent if the update needs no acknowledgement.
    #[prost(bytes = "vec", optional, tag = "11")]
    pub(crate) uuid: Option<Vec<u8>>,
}

const TASK_KILLED: i32 = 4;
const TASK_LOST: i32 = 5;
const TASK_GONE: i32 = 11;
const TASK_GONE_BY_OPERATOR: i32 = 12;
const REASON_INVALID_OFFERS: i32 = 6;
const REASON_CONTAINER_PREEMPTED: i32 = 17;
const REASON_AGENT_DRAINING: i32 = 34;

impl TaskStatus {
    /// Of a task whose launch the master refused.
    pub(crate) fn lost(task_id: Vec<u8>, agent_id: Option<Vec<u8>>, message: String) -> Self {
        let (message, reason) = (Some(message), Some(REASON_INVALID_OFFERS));
        Self { task_id, state: TASK_LOST, message, agent_id, reason, uuid: None }
    }
}

/// Frameworks get TASK_LOST for preempted tasks if this variable is 1.
const KEEPS_LOST: &str = "LIBMESOS_PREEMPTED_IS_LOST";

/// The encoded status as the framework gets it: the loss of a task by preemption or a drain becomes
/// TASK_KILLED.
///
/// Spark counts a lost task as a fault of its agent, and uses an agent no more after two. A killed
/// one does not count.
pub(crate) fn delivered(mut encoded: Vec<u8>) -> Vec<u8> {
    #[derive(Message)]
    struct State {
        #[prost(int32, required, tag = "2")]
        state: i32,
    }
    let is_intended = TaskStatus::decode(&*encoded).is_ok_and(|status| {
        matches!(status.state, TASK_LOST | TASK_GONE | TASK_GONE_BY_OPERATOR)
            && matches!(status.reason, Some(REASON_CONTAINER_PREEMPTED | REASON_AGENT_DRAINING))
    });
    if is_intended && std::env::var_os(KEEPS_LOST).is_none_or(|value| value != "1") {
        // The last value of a field counts.
        encoded.extend(State { state: TASK_KILLED }.encode_to_vec());
    }
    encoded
}
