//! One phase: all jobs start at once, beside the web service. It ends with the last job.

use super::{
    super::{
        cpu::{CpuTimes, CpuUse},
        stop,
        up::{BATCH_ROLE, Cluster},
    },
    job::{self, Job},
    load::{Load, Service},
    nodes::Share,
    programs::Programs,
    web::Web,
};
use serde::Serialize;
use std::{
    thread::available_parallelism,
    time::{Duration, Instant},
};

/// For the service to be known as idle before anything is lent.
const LEAD: Duration = Duration::from_secs(10);
/// Several times what the jobs take on two cores.
const TIMEOUT: Duration = Duration::from_secs(600);
/// Between two looks at Spark's executors.
const POLL_INTERVAL: Duration = Duration::from_millis(950);

pub(super) struct Phase<'a> {
    pub(super) programs: &'a Programs,
    pub(super) nodes: &'a [Share; 3],
    pub(super) lending: bool,
}

/// The metrics of a phase. All averages are over the time of the Spark job.
#[derive(Serialize)]
pub(super) struct Outcome {
    pub(super) spark_s: f64,
    pub(super) mpi_s: f64,
    pub(super) mesos_s: f64,
    pub(super) executors: Executors,
    /// Part of the machine's CPU time that was used, 0 to 1.
    pub(super) utilization: f64,
    /// CPUs that programs outside of the demo used.
    pub(super) others_cpus: f64,
    pub(super) web: Service,
}

/// Spark's executors, as many as it had at once.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Executors {
    pub(super) all: usize,
    /// Those on lent resources.
    pub(super) lent: usize,
}

impl Phase<'_> {
    pub(super) fn run(&self) -> anyhow::Result<Outcome> {
        eprintln!("{}", if self.lending { "2/2  with lending" } else { "1/2  without lending" });
        let cluster = Cluster::start(&self.programs.headroom, &self.nodes.map(|node| node.node()))?;
        cluster.lend(self.lending)?;
        let [web_node, _, science_node] = self.nodes;
        let web = Web::start(&cluster, self.programs, web_node)?;
        let load = Load::start(web.address)?;
        eprintln!("     the web service answers; the jobs start in {} s", LEAD.as_secs());
        stop::pause(LEAD)?;

        let mut watch = Watch::new(&cluster)?;
        let mut jobs = [
            job::spark(&cluster, self.programs)?,
            job::mpi(&cluster, self.programs, science_node)?,
            job::mesos(&cluster)?,
        ];
        stop::wait("the jobs' ends", TIMEOUT, || watch.sample(&mut jobs))?;
        let [spark_s, mpi_s, mesos_s] = jobs.each_ref().map(|job| job.took_s.unwrap_or_default());
        let cores = available_parallelism()?.get() as f64;
        let CpuUse { utilization, others_cpus, .. } = watch.end.1.since(watch.begin.1, cores);
        Ok(Outcome {
            spark_s,
            mpi_s,
            mesos_s,
            executors: watch.executors,
            utilization,
            others_cpus,
            web: load.finish(watch.begin.0, watch.end.0),
        })
    }
}

/// Observes the Spark job: its executors, and the CPU time that the machine used meanwhile.
struct Watch<'a> {
    cluster: &'a Cluster,
    begin: (Instant, CpuTimes),
    /// The last look, which is the end of the Spark job when all jobs have ended.
    end: (Instant, CpuTimes),
    executors: Executors,
}

impl<'a> Watch<'a> {
    fn new(cluster: &'a Cluster) -> anyhow::Result<Self> {
        let begin = (Instant::now(), cluster.cpu_times()?);
        Ok(Self { cluster, begin, end: begin, executors: Executors::default() })
    }

    /// Something once all jobs have ended. The first one is Spark's.
    fn sample(&mut self, jobs: &mut [Job; 3]) -> anyhow::Result<Option<()>> {
        let spark_ran = jobs[0].took_s.is_none();
        let mut all_ended = true;
        for job in jobs.iter_mut() {
            all_ended &= job.check()?;
        }
        let spark_ended = spark_ran && jobs[0].took_s.is_some();
        if spark_ended || (spark_ran && self.end.0.elapsed() >= POLL_INTERVAL) {
            self.end = (Instant::now(), self.cluster.cpu_times()?);
            self.executors.sample(self.cluster)?;
        }
        Ok(all_ended.then_some(()))
    }
}

impl Executors {
    fn sample(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let mut tasks = cluster.tasks()?;
        tasks.retain(|task| task["role"] == BATCH_ROLE);
        let lent = tasks.iter().filter(|task| task["revocable"] == true).count();
        if tasks.len() > self.all {
            *self = Self { all: tasks.len(), lent };
        }
        Ok(())
    }
}
