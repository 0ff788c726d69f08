//! One job of each kind. The seed chooses their options.

use super::Run;
use crate::{Violation, agent::BRIEF, descriptions};
use headroom_proto::v1::{Checkpointing, Gang, JobGang, JobTask};
use headroom_types::report::{AgentReport, Usage};

pub(super) const OUTPUT: &str = "out";
const USERS: [&str; 3] = ["ann", "bob", "cat"];
pub(super) const WORKERS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JobKind {
    Task,
    CheckpointedTask,
    /// With `--no-requeue`.
    RunsOnce,
    Array,
    CheckpointedArray,
    /// Its tasks are launched in batches.
    ShortArray,
    Gang,
    GangArray,
    Cron,
    Service,
    Pool,
    /// It takes the results of the array.
    Consumer,
}

impl JobKind {
    pub(crate) const ALL: [Self; 12] = [
        Self::Task,
        Self::CheckpointedTask,
        Self::RunsOnce,
        Self::Array,
        Self::CheckpointedArray,
        Self::ShortArray,
        Self::Gang,
        Self::GangArray,
        Self::Cron,
        Self::Service,
        Self::Pool,
        Self::Consumer,
    ];

    pub(super) const fn has_checkpoints(self) -> bool {
        matches!(self, Self::CheckpointedTask | Self::CheckpointedArray)
    }

    pub(super) const fn is_gang(self) -> bool {
        matches!(self, Self::Gang | Self::GangArray)
    }

    pub(super) const fn runs_for_ever(self) -> bool {
        matches!(self, Self::Service | Self::Pool)
    }

    pub(super) const fn has_outputs(self) -> bool {
        !matches!(self, Self::GangArray | Self::Service | Self::Pool)
    }
}

impl Run<'_> {
    pub(super) fn submit(&mut self, kind: JobKind) -> Result<(), Violation> {
        let number = self.jobs.len() as u64 + 1;
        let name = format!("{kind:?}");
        let seed = &mut self.world.seed;
        let mut task =
            descriptions::task(&name, if kind == JobKind::ShortArray { BRIEF } else { "work" });
        let count = match kind {
            JobKind::Array | JobKind::CheckpointedArray | JobKind::Gang => Some(3),
            JobKind::GangArray | JobKind::Pool => Some(WORKERS as u32),
            JobKind::ShortArray => Some(200),
            _ => None,
        };
        task.first_index = count.map(|_| 0);
        task.last_index = count.map(|count| count - 1);
        let has_retries = kind != JobKind::RunsOnce && !kind.is_gang();
        let task = JobTask {
            retries: if has_retries { seed.below(2) as u32 } else { 0 },
            max_running: if kind == JobKind::Array { seed.below(3) as u32 } else { 0 },
            no_requeue: kind == JobKind::RunsOnce,
            always: kind == JobKind::Service,
            is_pool: kind == JobKind::Pool,
            schedule: if kind == JobKind::Cron { "* * * * *".into() } else { String::new() },
            checkpoint: kind
                .has_checkpoints()
                .then(|| Checkpointing { directory: "state".into(), interval_ms: 2_000 }),
            ..task
        };
        let mut framework = descriptions::framework(None, vec![task]);
        framework.name = format!("{}-{name}", if kind.is_gang() { "gang" } else { "run" });
        framework.outputs.extend(kind.has_outputs().then(|| OUTPUT.to_owned()));
        framework.accepts_revocable = kind != JobKind::Service && seed.per_mille(500);
        framework.only_revocable = framework.accepts_revocable;
        let job = framework.job.get_or_insert_default();
        job.gang = kind.is_gang().then(|| JobGang {
            terms: Some(Gang::default()),
            max_restarts: if kind == JobKind::Gang { seed.below(2) as u32 } else { 0 },
            ranks_per_index: if kind == JobKind::GangArray { 2 } else { 0 },
            ..JobGang::default()
        });
        let arrays = self.jobs.iter().filter(|(_, other)| **other == JobKind::Array);
        job.inputs_from
            .extend(arrays.filter(|_| kind == JobKind::Consumer).map(|(number, _)| number));
        let idle = Usage { cpus_milli: Some(0), memory_milli_mib: Some(0) };
        for agent in &mut self.world.agents {
            agent.node_report = AgentReport {
                lending: true,
                usage: idle,
                system_forecast: idle,
                ..AgentReport::default()
            };
        }
        let id = self.world.leader.submit(USERS[number as usize % USERS.len()], framework)?;
        self.jobs.insert(number, kind);
        self.frameworks.insert(id, number);
        Ok(())
    }
}
