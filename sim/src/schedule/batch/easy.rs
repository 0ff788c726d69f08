//! The baseline: EASY backfill. Jobs start in the order of submission. If the first one does not fit, it gets a
//! reservation, and later jobs may start if by their time limits they do not delay it.

use super::{
    job::{Job, Outcome},
    nodes::{Nodes, Shape},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The earliest start of the first waiting job, if all running jobs take their time limits.
struct Reservation {
    start: Duration,
    shape: Shape,
    /// Of each node at that time.
    free_cpus: Vec<u64>,
}

struct Easy<'a> {
    jobs: &'a [Job],
    now: Duration,
    free_cpus: Vec<u64>,
    waiting: BTreeSet<usize>,
    /// The node of each task, by the time when the job reaches its limit.
    running: BTreeMap<(Duration, usize), Vec<usize>>,
    /// When each running job really exits, and its key in `running`.
    exits: BTreeSet<(Duration, (Duration, usize))>,
    outcomes: Vec<Outcome>,
}

pub(super) fn run(jobs: &[Job], nodes: &Nodes) -> Vec<Outcome> {
    let mut easy = Easy {
        jobs,
        now: Duration::ZERO,
        free_cpus: nodes.cpus.clone(),
        waiting: BTreeSet::new(),
        running: BTreeMap::new(),
        exits: BTreeSet::new(),
        outcomes: vec![Outcome::default(); jobs.len()],
    };
    let mut arrivals = jobs.iter().map(|job| job.logged.submitted).enumerate().peekable();
    loop {
        let next_arrival = arrivals.peek().map(|(_, time)| *time);
        let next_exit = easy.exits.first().map(|(time, _)| *time);
        let Some(now) = next_arrival.into_iter().chain(next_exit).min() else {
            return easy.outcomes;
        };
        easy.now = now;
        easy.release_finished();
        while let Some((job, _)) = arrivals.next_if(|(_, time)| *time <= now) {
            easy.waiting.insert(job);
        }
        easy.schedule();
    }
}

/// EASY cannot plan without a time limit, so it is told the exact run time of a job that has none.
fn time_limit(job: &Job) -> Duration {
    job.logged.time_limit.unwrap_or(job.logged.run_time)
}

impl Easy<'_> {
    fn release_finished(&mut self) {
        while let Some(&(_, key)) = self.exits.first().filter(|(time, _)| *time <= self.now) {
            self.exits.pop_first();
            let (_, job) = key;
            for node in self.running.remove(&key).unwrap_or_default() {
                self.free_cpus[node] += self.jobs[job].shape.task_cpus;
            }
        }
    }

    fn schedule(&mut self) {
        let mut reservation: Option<Reservation> = None;
        let mut next = 0;
        while let Some(&job) = self.waiting.range(next..).next() {
            next = job + 1;
            let shape = self.jobs[job].shape;
            let deadline = self.now + time_limit(&self.jobs[job]);
            let overlapped = reservation.as_mut().filter(|it| deadline > it.start);
            if let Some(nodes) = place(shape, &mut self.free_cpus, overlapped) {
                self.start(job, deadline, nodes);
            } else if reservation.is_none() {
                reservation = Some(self.reserve(shape));
            }
        }
    }

    fn start(&mut self, job: usize, deadline: Duration, nodes: Vec<usize>) {
        let Job { logged, shape, .. } = self.jobs[job];
        let finished = self.now + logged.run_time;
        let held_cpu_seconds =
            (shape.tasks * shape.task_cpus) as f64 * logged.run_time.as_secs_f64();
        self.waiting.remove(&job);
        self.running.insert((deadline, job), nodes);
        self.exits.insert((finished, (deadline, job)));
        self.outcomes[job] = Outcome { finished, held_cpu_seconds, ..Outcome::default() };
    }

    fn reserve(&self, shape: Shape) -> Reservation {
        let mut free_cpus = self.free_cpus.clone();
        let mut slots = shape.slots(&free_cpus);
        let mut start = self.now;
        for (&(deadline, job), nodes) in &self.running {
            if slots >= shape.tasks && deadline > start {
                break;
            }
            start = deadline;
            for &node in nodes {
                slots -= free_cpus[node] / shape.task_cpus;
                free_cpus[node] += self.jobs[job].shape.task_cpus;
                slots += free_cpus[node] / shape.task_cpus;
            }
        }
        Reservation { start, shape, free_cpus }
    }
}

/// Puts each task on the fullest node that fits it, and takes its CPUs. A job that is `overlapped` by the reservation
/// has to leave enough for it. Changes nothing if a task finds no node.
fn place(
    shape: Shape,
    free_cpus: &mut [u64],
    overlapped: Option<&mut Reservation>,
) -> Option<Vec<usize>> {
    if shape.slots(free_cpus) < shape.tasks {
        return None;
    }
    let mut free_now = free_cpus.to_vec();
    let mut later = overlapped.as_ref().map(|it| (it.shape, it.free_cpus.clone()));
    let mut nodes = Vec::new();
    for _ in 0..shape.tasks {
        let spare_slots = later.as_ref().map_or(0, |(first, free)| first.slots(free) - first.tasks);
        let leaves_enough = |node: usize| {
            later.as_ref().is_none_or(|(first, free)| {
                let slots_before = free[node] / first.task_cpus;
                let slots_after = (free[node] - shape.task_cpus) / first.task_cpus;
                slots_before - slots_after <= spare_slots
            })
        };
        let node = (0..free_now.len())
            .filter(|node| free_now[*node] >= shape.task_cpus && leaves_enough(*node))
            .min_by_key(|node| free_now[*node])?;
        free_now[node] -= shape.task_cpus;
        if let Some((_, free)) = &mut later {
            free[node] -= shape.task_cpus;
        }
        nodes.push(node);
    }
    free_cpus.copy_from_slice(&free_now);
    if let Some((reservation, (_, free))) = overlapped.zip(later) {
        reservation.free_cpus = free;
    }
    Some(nodes)
}
