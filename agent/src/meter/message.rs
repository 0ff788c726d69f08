//! What the meter is asked to do.

use super::Metered;
use headroom_allocator_core::{command::GpuUsage, resources::Amounts};
use std::time::Duration;
use tokio::sync::oneshot;

/// A message to the meter.
#[derive(Debug)]
pub enum Message {
    /// Starts measuring a task.
    Add(Box<Metered>),
    /// Stops measuring a task, by handle.
    Remove(u64),
    /// Changes the request of a task: an executor grows and shrinks with the tasks inside it.
    Resize(u64, Amounts),
    /// Changes the request of a task whose size follows its use. What is known of that use still holds.
    Follow(u64, Amounts),
    /// What tasks use of the GPUs, by handle.
    Gpus(Vec<(u64, GpuUsage)>),
    /// Sets the length of a step, as received from the allocator.
    Step(Duration),
    /// Sets the node's own switch for lending.
    Lending(bool),
    /// Measures owners in each step for this long, without lent tasks if `pause_lent` is set.
    ObserveOwners { time: Duration, pause_lent: bool },
    /// Forecasts CPU usage without the peaks so far.
    ForgetCpuPeaks,
    /// The node takes no new tasks until the agent stops, for this reason.
    RefuseWork(&'static str),
    /// Moves no more threads and saves the forecast, before the agent stops. Answers when that is
    /// done.
    Save(oneshot::Sender<()>),
}
