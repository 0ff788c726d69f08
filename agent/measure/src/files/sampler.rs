//! Samples the files of all tasks in one batch.

use super::task::Kind;
use super::{FileId, ReadFailure, Reader, TaskFiles};

/// Selects the files to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cadence {
    /// Cheap files: CPU, memory usage, OOM kills and pressure. For a task that is new or has grown, also memory.stat.
    Fast,
    /// All files, including memory.stat and block I/O totals, for which the kernel flushes its statistics.
    All,
}

/// Reads the files of all tasks, one kind after the other. Allocates only while its buffers grow.
#[derive(Debug)]
pub struct TaskSampler {
    ids: Vec<FileId>,
    owners: Vec<(usize, Kind)>,
    /// Whether a cgroup can wait for a CPU all the time between two samples, as lent tasks do.
    can_starve: bool,
}

impl Default for TaskSampler {
    fn default() -> Self {
        Self::new()
    }
}

impl TaskSampler {
    /// Creates a sampler.
    pub fn new() -> TaskSampler {
        TaskSampler { ids: Vec::new(), owners: Vec::new(), can_starve: true }
    }

    /// Creates a sampler for cgroups that have not waited for a CPU if they have not used one.
    pub fn for_owners() -> TaskSampler {
        TaskSampler { can_starve: false, ..TaskSampler::new() }
    }

    /// Updates the samples of all `tasks`. Leaves out the files that cannot have changed.
    pub fn sample(&mut self, reader: &mut Reader, tasks: &mut [TaskFiles], cadence: Cadence) {
        for kind in Kind::ALL {
            self.ids.clear();
            self.owners.clear();
            for (index, task) in tasks.iter_mut().enumerate() {
                if let Some(id) = task.file(kind).filter(|_| self.is_due(task, kind, cadence)) {
                    self.ids.push(id);
                    self.owners.push((index, kind));
                }
            }
            self.read(reader, tasks);
            for task in tasks.iter_mut().filter(|_| kind == Kind::CpuUsage) {
                task.activity.observe(task.sample().cpu_usage_ns.filter(|_| !task.is_gone()));
            }
        }
    }

    fn is_due(&self, task: &mut TaskFiles, kind: Kind, cadence: Cadence) -> bool {
        let (sample, is_all) = (*task.sample(), cadence == Cadence::All);
        match kind {
            Kind::CpuUsage => true,
            Kind::CpuStat => !task.activity.is_idle,
            Kind::MemoryUsage => !task.activity.is_idle || is_all,
            Kind::PsiCpu => !task.activity.is_idle || self.can_starve,
            Kind::MemoryStat => {
                let is_first = sample.working_set_bytes.is_none();
                (is_all || is_first || self.can_starve && task.activity.has_leapt(&sample))
                    && task.activity.needs_memory_stat(&sample)
            }
            Kind::Swap | Kind::IoStat | Kind::IoBytes => is_all,
        }
    }

    fn read(&self, reader: &mut Reader, tasks: &mut [TaskFiles]) {
        let mut owners = self.owners.iter();
        reader.read(&self.ids, |_, read| {
            let Some((index, kind)) = owners.next() else { return };
            let Some(task) = tasks.get_mut(*index) else { return };
            match read {
                Ok(text) => task.update(*kind, text),
                Err(ReadFailure::Gone) => task.mark_gone(*kind),
                Err(e) => task.fail(*kind, e.to_string()),
            }
        });
    }
}
