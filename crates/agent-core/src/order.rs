//! What the agent remembers of a launch order, beside the container's own description.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use headroom_types::{
    reservation::Parts,
    resources::{Amounts, named::by_field},
};
use serde::{Deserialize, Serialize};

/// A launch order, as it is stored with the task's documents.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StoredOrder {
    /// The allocator's number for the launch.
    pub handle: u64,
    /// The role that the task counts for.
    pub role: String,
    /// The id that the task's framework chose itself. Empty: it has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub framework_given_id: String,
    /// What the task holds.
    #[serde(flatten, with = "by_field")]
    pub amounts: Amounts,
    /// The number of the GPU that it shares.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_gpu: Option<u32>,
    /// Port ranges, both ends included.
    pub ports: Vec<(u32, u32)>,
    /// The reserved part of all that.
    #[serde(default)]
    pub reserved: Parts,
    /// The group of the task, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<Group>,
    /// The allocator's description of the task, which it reads itself, in base64; may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// The id in the environment of an executor. `None`: the task is no executor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub executor: Option<String>,
    /// As in `TaskInfo`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preemption_notice: bool,
}

/// Tasks that are launched together, by handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The executor, which can have other groups too.
    pub executor: u64,
    /// The first task of the group, which stands for it.
    pub first: u64,
}

impl StoredOrder {
    /// Stores the allocator's description of the task.
    #[must_use]
    pub fn with_about(self, bytes: &[u8]) -> Self {
        Self { about: BASE64.encode(bytes), ..self }
    }

    /// The allocator's description of the task.
    #[must_use]
    pub fn about_bytes(&self) -> Vec<u8> {
        BASE64.decode(&self.about).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_of_an_earlier_agent_is_read_and_written_alike() {
        let text = r#"{"handle":7,"role":"*","cpus":0.5,"memory_mib":64.0,"disk_mib":0.0,"gpus":2.0,"ports":[[31000,31001]],"reserved":[]}"#;
        let order: StoredOrder = serde_json::from_str(text).unwrap();
        assert_eq!(order.amounts, Amounts::of(500, 64_000).with_gpus(2_000));
        assert_eq!(serde_json::to_string(&order).unwrap(), text);
    }
}
