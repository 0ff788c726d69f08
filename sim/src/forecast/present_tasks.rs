//! The tasks that are present on one machine in each step.

use crate::trace::Trace;
use headroom_agent_core::forecast::TaskSample;
use headroom_types::ids::TaskHandle;

/// Iterates over the steps of one machine. The handle of a task is its number in the order of
/// arrival.
#[derive(Clone, Debug)]
pub struct PresentTasks<'a> {
    trace: &'a Trace,
    tasks: &'a [usize],
    came: usize,
    /// Numbers of the tasks that are present, ascending.
    active: Vec<usize>,
    present: Vec<TaskSample>,
}

impl<'a> PresentTasks<'a> {
    /// Starts before the first step.
    #[must_use]
    pub const fn new(trace: &'a Trace, tasks: &'a [usize]) -> Self {
        Self { trace, tasks, came: 0, active: Vec::new(), present: Vec::new() }
    }

    /// The tasks that are present in `step`. Steps must be requested in order.
    pub fn at(&mut self, step: usize) -> &[TaskSample] {
        let series = |number: usize| &self.trace.series[self.tasks[number]];
        self.active.retain(|number| series(*number).end() > step);
        while self.came < self.tasks.len() && series(self.came).first <= step {
            if series(self.came).end() > step {
                self.active.push(self.came);
            }
            self.came += 1;
        }
        self.present.clear();
        self.present.extend(self.active.iter().map(|number| {
            let series = series(*number);
            TaskSample {
                task: TaskHandle::from_number(*number as u64),
                limit: f64::from(series.limit),
                used: f64::from(series.used[step - series.first]),
            }
        }));
        &self.present
    }
}
