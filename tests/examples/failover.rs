//! `cargo xtask demo failover`: kills leading allocators, and shows how long the next one takes.
//!
//! Three allocators on a ZooKeeper ensemble of three, one agent or more, and a framework with a service and
//! one job for each leader. Each task writes its name to a file when it starts: the witness.

use std::{
    collections::BTreeSet,
    error::Error,
    fmt::Write as _,
    fs,
    path::PathBuf,
    process::ExitCode,
    time::{Duration, Instant},
};

use clap::Parser;
use headroom_proto::v1::{
    FrameworkInfo, Offer, Resources, TaskState, TaskStatus, event::Event as FromAgent,
};
use headroom_tests::{Allocators, Framework, LONG, MEASURED_SESSION, can_run, task};
use serde_json::json;

/// The framework's tasks survive the allocator for this long.
const FAILOVER_TIMEOUT_MS: u64 = 600_000;
const CPUS: f64 = 0.01;
const MEMORY_MIB: f64 = 32.0;

#[derive(Parser)]
struct Arguments {
    /// Number of leaders to kill
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    kills: u32,
    /// Number of agents
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    agents: u32,
    /// Print one JSON object instead of the table
    #[arg(long)]
    json: bool,
}

/// The framework, and the updates that it received.
struct Witness {
    framework: Framework,
    started: BTreeSet<String>,
    finished: BTreeSet<String>,
    failed: Vec<TaskStatus>,
    file: PathBuf,
}

impl Witness {
    async fn subscribe(address: &str, id: &str) -> Result<Framework, Box<dyn Error>> {
        let info = FrameworkInfo {
            framework_id: id.to_owned(),
            name: "demo".to_owned(),
            failover_timeout_ms: FAILOVER_TIMEOUT_MS,
            ..FrameworkInfo::default()
        };
        Ok(Framework::subscribe(address, info).await?)
    }

    /// Handles events until `wanted` returns something of one.
    async fn until<T>(
        &mut self,
        what: &str,
        mut wanted: impl FnMut(&FromAgent) -> Option<T>,
    ) -> Result<T, Box<dyn Error>> {
        loop {
            let event = self.framework.event(LONG).await;
            let event = event.ok_or_else(|| format!("waited in vain for {what}"))?;
            if let FromAgent::Update(status) = &event {
                self.framework.acknowledge(status).await?;
                match status.state() {
                    TaskState::Finished => _ = self.finished.insert(status.task_id.clone()),
                    TaskState::Staging | TaskState::Running => {}
                    _ => self.failed.push(status.clone()),
                }
            }
            if let Some(found) = wanted(&event) {
                return Ok(found);
            }
        }
    }

    async fn offer(&mut self) -> Result<Offer, Box<dyn Error>> {
        let fits =
            |offer: &&Offer| offer.resources.as_ref().is_some_and(|all| all.cpus >= CPUS * 2.0);
        let wanted = |event: &FromAgent| match event {
            FromAgent::Offers(offers) => offers.offers.iter().find(fits).cloned(),
            _ => None,
        };
        self.until("an offer", wanted).await
    }

    /// Starts tasks, and returns when they run.
    async fn start(&mut self, offer: &Offer, jobs: &[(&str, &str)]) -> Result<(), Box<dyn Error>> {
        let resources = Resources { cpus: CPUS, memory_mib: MEMORY_MIB, ..Resources::default() };
        let tasks = jobs.iter().map(|(name, then)| {
            let line = format!("echo {name} >> {}; {then}", self.file.display());
            task(name, resources.clone(), &line)
        });
        let tasks = tasks.collect();
        self.framework.accept(offer, tasks).await?;
        for (name, _) in jobs {
            self.started.insert((*name).to_owned());
            let wanted = |event: &FromAgent| match event {
                FromAgent::Update(status) => (status.task_id == *name).then_some(()),
                _ => None,
            };
            self.until("a task to run", wanted).await?;
        }
        Ok(())
    }
}

/// What the demo shows.
struct Metrics {
    gaps: Vec<Duration>,
    tasks: usize,
    lost: usize,
    ran_twice: usize,
}

impl Metrics {
    /// The nearest-rank quantile of the gaps, in seconds.
    fn gap_s(&self, percent: usize) -> f64 {
        let mut sorted = self.gaps.clone();
        sorted.sort_unstable();
        let rank = (sorted.len() * percent).div_ceil(100).max(1);
        sorted.get(rank - 1).map_or(0.0, Duration::as_secs_f64)
    }

    fn json(&self) -> String {
        let gaps: Vec<_> = self.gaps.iter().map(Duration::as_secs_f64).collect();
        json!({
            "session_timeout_s": MEASURED_SESSION.as_secs_f64(),
            "gaps_s": gaps,
            "gap_s_median": self.gap_s(50),
            "gap_s_p99": self.gap_s(99),
            "tasks": self.tasks,
            "tasks_lost": self.lost,
            "tasks_run_twice": self.ran_twice,
        })
        .to_string()
    }

    fn table(&self) -> String {
        let mut table = String::new();
        let mut row = |what: &str, value: String| _ = writeln!(table, "{what:<52}{value:>9}");
        row("leaders killed", self.gaps.len().to_string());
        row("from a kill to the next leader's offer, median", format!("{:.2} s", self.gap_s(50)));
        row("the same, 99th percentile", format!("{:.2} s", self.gap_s(99)));
        row("tasks started", self.tasks.to_string());
        row("tasks lost", self.lost.to_string());
        row("tasks that ran twice", self.ran_twice.to_string());
        table
    }
}

async fn show(cluster: &mut Allocators, kills: u32) -> Result<Metrics, Box<dyn Error>> {
    let mut leader = cluster.wait_for_leader(None);
    let framework = Witness::subscribe(cluster.address(leader), "").await?;
    let file = cluster.workspace.path().join("witness");
    let (started, finished, failed, mut gaps) = Default::default();
    let mut witness = Witness { framework, started, finished, failed, file };
    let mut offer = witness.offer().await?;
    let until = witness.file.with_extension("end").display().to_string();
    let service = format!("while [ ! -e {until} ]; do sleep 0.1; done");
    for kill in 1..=kills {
        // The job's end is reported to the next leader.
        let (job, killed) = (format!("job-{kill}"), cluster.address(leader).to_owned());
        let mut jobs = vec![(&*job, "sleep 0.5")];
        jobs.extend((kill == 1).then_some(("service", &*service)));
        witness.start(&offer, &jobs).await?;
        let start = Instant::now();
        cluster.kill(leader);
        let next = cluster.wait_for_leader(Some(leader));
        let id = witness.framework.caller.framework_id.clone();
        witness.framework = Witness::subscribe(cluster.address(next), &id).await?;
        offer = witness.offer().await?;
        let gap = start.elapsed();
        eprintln!(
            "{kill:>3}  killed {killed}; {:.2} s later, {} offers resources",
            gap.as_secs_f64(),
            cluster.address(next)
        );
        gaps = [gaps, vec![gap]].concat();
        cluster.start_allocator(leader);
        leader = next;
    }
    fs::write(until, "")?;
    while witness.finished.len() + witness.failed.len() < witness.started.len() {
        witness
            .until("the tasks' ends", |event| matches!(event, FromAgent::Update(_)).then_some(()))
            .await?;
    }
    let starts = fs::read_to_string(&witness.file)?;
    let tasks = witness.started.len();
    Ok(Metrics {
        gaps,
        tasks,
        lost: tasks - witness.finished.len(),
        ran_twice: starts.lines().count().saturating_sub(tasks),
    })
}

fn main() -> ExitCode {
    let Arguments { kills, agents, json } = Arguments::parse();
    eprintln!("starting an ensemble of three, three allocators and {agents} agent(s)");
    let Some(mut cluster) = can_run().then(Allocators::start_measured).flatten() else {
        return ExitCode::FAILURE;
    };
    cluster.start_agent();
    cluster.add_agents(agents as usize - 1);
    eprintln!(
        "the session timeout is {} s: a killed leader is replaced after that",
        MEASURED_SESSION.as_secs()
    );
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    match runtime.block_on(show(&mut cluster, kills)) {
        Ok(metrics) => {
            let shown = if json { metrics.json() + "\n" } else { format!("\n{}", metrics.table()) };
            print!("{shown}");
            if metrics.lost + metrics.ran_twice == 0 {
                ExitCode::SUCCESS
            } else {
                ExitCode::FAILURE
            }
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
