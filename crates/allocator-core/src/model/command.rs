//! The core's input: commands, and the descriptions they carry.

use crate::model::{
    accept::AcceptActions,
    access::AccessChange,
    agent_status::Drain,
    gang::Gang,
    inverse::Answer,
    lending::{LendingMode, LendingScope},
    limits::{Limit, LimitScope},
    maintenance::{MachineId, Window},
    quota::Quota,
    volume::VolumeName,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, InverseOfferId, OfferId, TaskHandle},
    report::{AgentReport, Usage},
    reservation::Operation,
    task_status::{TaskState, TaskStatus},
};
use std::time::Duration;

pub use crate::model::{
    accept::{Promotion, RequestedTask},
    expected_agent::ExpectedAgent,
    framework_info::{FrameworkInfo, MAX_FRAMEWORK_INFO_BYTES, TaskTerms},
    hello::{AgentHello, HeldTask},
    want::Want,
};

/// The calling framework, in the session that its subscription opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The framework.
    pub framework: FrameworkId,
    /// The session of its newest subscription.
    pub session: u64,
}

/// An input of the core.
#[derive(Clone, Debug)]
pub enum Command {
    /// An agent's stream opened.
    AgentHello(AgentHello),
    /// An agent's step ended.
    AgentReport(AgentId, Box<AgentReport>),
    /// An agent asks for proof that it is not given up. The number is its own, and comes back to it.
    AgentHeartbeat(AgentId, u64),
    /// An agent starts or stops lending between two reports.
    AgentLending {
        /// The agent.
        agent: AgentId,
        /// Whether it lends now.
        lending: bool,
        /// Why not.
        reason: String,
    },
    /// An agent has deleted a destroyed volume.
    VolumeRemoved(AgentId, VolumeName),
    /// An agent's stream broke.
    AgentGone(AgentId),
    /// An agent has stored launch orders. It launches these tasks even if it restarts.
    LaunchesStored(AgentId, Vec<TaskHandle>),
    /// An agent reports a task's status.
    Status {
        /// The agent.
        agent: AgentId,
        /// The task.
        task: TaskHandle,
        /// The status.
        status: Box<TaskStatus>,
    },
    /// An agent reports a task's newest state, whose update has to wait or which has none.
    NewestState {
        /// The agent.
        agent: AgentId,
        /// The task.
        task: TaskHandle,
        /// The state that the agent reports.
        state: TaskState,
    },
    /// A framework's stream opened.
    Subscribe {
        /// The framework's id, if it has one.
        framework: Option<FrameworkId>,
        /// The framework's description of itself.
        info: FrameworkInfo,
        /// Roles for which it wants no offers.
        suppressed: Vec<String>,
        /// A new session.
        session: u64,
    },
    /// A framework changes its description, in the same session.
    UpdateFramework {
        /// The framework.
        caller: Caller,
        /// The framework's new description of itself.
        info: FrameworkInfo,
        /// Roles for which it wants no offers.
        suppressed: Vec<String>,
    },
    /// A framework's stream broke.
    FrameworkGone(Caller),
    /// A framework ends itself.
    Unregister(Caller),
    /// An operator ends a framework.
    Teardown(FrameworkId),
    /// A framework names the tasks that it has no place for yet.
    Want(Caller, Vec<Want>),
    /// As [`Self::Want`]; the tasks are all offered places in one decision, or none.
    WantGang {
        /// The framework.
        caller: Caller,
        /// The tasks.
        wants: Vec<Want>,
        /// How they are placed together.
        gang: Gang,
    },
    /// A framework accepts offers: it changes reservations and volumes, and launches tasks.
    Accept {
        /// The framework.
        caller: Caller,
        /// The offers.
        offers: Vec<OfferId>,
        /// The operations and launches.
        actions: AcceptActions,
        /// How long the rest is not offered to it again.
        refusal: Duration,
    },
    /// A framework accepts promised offers for one of its tasks that runs on lent resources of the
    /// same agent. The task holds them from now on, and nothing lent any more.
    Promote {
        /// The framework.
        caller: Caller,
        /// The offers.
        offers: Vec<OfferId>,
        /// The task, and what it will hold.
        promotion: Promotion,
        /// How long the rest is not offered to it again.
        refusal: Duration,
    },
    /// A framework's task holds these CPUs and this memory from now on, as far as its agent has room.
    Resize(Caller, String, Usage),
    /// The same for a lent task. If its node lacks memory that it needs already, some lent tasks are preempted.
    ResizeLent {
        task: TaskHandle,
        size: Usage,
        /// For so much it wins over the tasks that came later.
        promised_memory_milli_mib: u64,
    },
    /// A framework gives up its task. It runs on while another one takes its name.
    HandOver(Caller, String),
    /// A framework declines offers.
    Decline {
        /// The framework.
        caller: Caller,
        /// The offers.
        offers: Vec<OfferId>,
        /// How long they are not offered to it again.
        refusal: Duration,
    },
    /// A framework wants offers again in these of its roles (none named: all), also of what it
    /// declined.
    Revive(Caller, Vec<String>),
    /// A framework wants no offers in these of its roles; none named: in all.
    Suppress(Caller, Vec<String>),
    /// A framework kills a task.
    Kill {
        /// The framework.
        caller: Caller,
        /// The framework's name for the task.
        task: String,
        /// Only the answer about an unknown task depends on it.
        agent: ExpectedAgent,
        /// From SIGTERM to SIGKILL; none: as the task says.
        grace: Option<Duration>,
    },
    /// A framework acknowledges a status update.
    Acknowledge {
        /// The framework.
        caller: Caller,
        /// The framework's name for the task.
        task: String,
        /// The update.
        uuid: [u8; 16],
    },
    /// A framework asks for the state of its tasks, by its names and the agents where it expects them;
    /// none named: all.
    Reconcile(Caller, Vec<(String, ExpectedAgent)>),
    /// A framework acknowledges the result of an operation.
    AcknowledgeOperation {
        /// The framework.
        caller: Caller,
        /// The framework's id for the operation.
        operation: String,
        /// The update.
        uuid: [u8; 16],
    },
    /// A framework asks for the state of its operations, by its ids and their agents; none named:
    /// all.
    ReconcileOperations(Caller, Vec<(String, Option<AgentId>)>),
    /// A framework sends a message to one of its executors.
    ToExecutor {
        /// The framework.
        caller: Caller,
        /// Where the executor runs.
        agent: AgentId,
        /// The executor's id.
        executor: String,
        /// The message.
        data: Vec<u8>,
    },
    /// An executor sends a message to its framework.
    FromExecutor {
        /// Where the executor runs.
        agent: AgentId,
        /// The executor.
        executor: TaskHandle,
        /// The message.
        data: Vec<u8>,
    },
    /// A framework ends one of its executors, with all tasks in it.
    EndExecutor {
        /// The framework.
        caller: Caller,
        /// Where the executor runs.
        agent: AgentId,
        /// The executor's id.
        executor: String,
    },
    /// Who is let in, and what they may do.
    Access(AccessChange),
    /// The operator kills a task; the time is from SIGTERM to SIGKILL.
    OperatorKill(TaskHandle, Option<Duration>),
    /// Preempts a task, with its own grace period, so that it can start on another agent.
    Move(TaskHandle),
    /// What a task has done up to now is in a checkpoint.
    WorkSaved(TaskHandle),
    /// A task that an earlier leader has launched has run for so long, and so much of that is in no checkpoint.
    RestoreProgress {
        /// The task.
        task: TaskHandle,
        /// Since its start.
        ran: Duration,
        /// Since its last checkpoint.
        unsaved: Duration,
    },
    /// Whether files of jobs are on their way from an agent to the store. Its drain waits for them.
    Uploading(AgentId, bool),
    /// Whether an agent has the only copy of a result or checkpoint. A drain removes no such agent.
    HasOnlyCopy(AgentId, bool),
    /// The operator changes a role; absent settings stay.
    SetRole {
        /// The role.
        role: String,
        /// The weight, in thousandths.
        weight_milli: Option<u64>,
        /// Whether lent resources are offered to its frameworks without their asking.
        opportunistic: Option<bool>,
        /// Whether its frameworks may ask for shares of GPUs.
        gpu_shares: Option<bool>,
    },
    /// The operator gives a role back its defaults.
    ResetRole(String),
    /// The operator changes an agent's reservations.
    Reserve(AgentId, Operation),
    /// The operator deactivates an agent: it gets no new tasks, and its tasks run on.
    Deactivate(AgentId),
    /// The operator drains an agent: it gets no new tasks, and its tasks are killed.
    Drain(AgentId, Drain),
    /// The operator reactivates an agent.
    Reactivate(AgentId),
    /// The operator declares an agent gone for ever.
    MarkGone(AgentId),
    /// The operator replaces the maintenance schedule.
    SetSchedule(Vec<Window>),
    /// The operator takes machines of the schedule down: their agents are dismissed.
    StartMaintenance(Vec<MachineId>),
    /// The operator ends the maintenance of machines; they leave the schedule.
    StopMaintenance(Vec<MachineId>),
    /// A framework answers inverse offers.
    AnswerInverse {
        /// The framework.
        caller: Caller,
        /// The inverse offers.
        offers: Vec<InverseOfferId>,
        /// The answer.
        answer: Answer,
        /// How long the same inverse offers are not sent again.
        refusal: Duration,
    },
    /// The operator sets a role's guarantee and limit; none: neither.
    SetQuota(String, Option<Quota>),
    /// The operator sets the quotas of several roles, all or none.
    SetQuotas {
        /// Each role with its new quota; without one, its quota is removed.
        quotas: Vec<(String, Option<Quota>)>,
        /// Refuse unless each role has a quota already (true), or has none (false).
        only_if: Option<bool>,
    },
    /// The operator sets a limit, or removes it.
    SetLimit(LimitScope, Option<Limit>),
    /// The operator sets a switch for lending.
    SetLending(LendingScope, LendingMode),
    /// The operator sets the weights of several roles, in thousandths, all or none.
    SetWeights(Vec<(String, u64)>),
    /// The registry became writable or unwritable. While it is not, commands that need a record are
    /// refused or wait.
    RegistryWritable(bool),
    /// A time step ends: account for it. With the next offers, tasks are preempted and capacity is reserved.
    Step,
    /// A deadline of [`crate::machine::Machine::next_deadline`] has come.
    Wake,
}
