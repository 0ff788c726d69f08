//! A whole cluster under faults: the real core, gate and decisions of agents between simulated disks,
//! processes and networks, and models of frameworks. A journal records all events, and checks compare it
//! with Headroom's promises.
//!
//! A run depends on its seed alone. `cargo xtask sim` runs many (CONTRIBUTING.md).

mod agent;
mod allocator;
mod auditor;
mod candidate;
mod checks;
mod clock;
mod connection;
mod disk;
mod ensemble;
pub(crate) mod ensemble_line;
mod environment;
mod events;
mod fault;
mod faults;
mod framework;
mod gang;
mod journal;
mod message;
mod network;
mod options;
mod planted;
mod probabilities;
mod registry;
mod scenario;
mod securing;
mod shrink;

pub use fault::Fault;
pub use planted::Planted;
pub use scenario::Scenario;
pub use shrink::shrink;

use agent::Agent;
use allocator::Allocator;
use auditor::Auditor;
use checks::{Broken, Checks, Verdict};
use ensemble::Ensemble;
use environment::{Environment, Happening, Who};
use framework::Framework;
use gang::GangFramework;
use headroom_types::{
    ports::Ports,
    resources::{Amounts, Resources},
};
use journal::{Entry, Subject};
use options::Options;
use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
};

/// The length of a step.
const STEP_MS: u64 = 1_000;
/// After the last fault, the cluster must finish all work within this number of steps.
const HEALING_STEPS: u64 = 1_200;
/// Steps between two times that operators list what tasks hold.
const STEPS_A_LIST: u64 = 10;
/// Lines of the journal that a failure shows.
const SHOWN: usize = 30;

/// A run that broke a promise.
#[derive(Clone, Debug)]
pub struct Failure {
    /// What was run.
    pub scenario: Scenario,
    /// The options drawn from its seed.
    pub options: String,
    /// The broken promise, in words.
    pub promise: String,
    /// The step that broke it.
    pub step: u64,
    /// The faults that struck: the kind, and which one of it.
    pub struck: Vec<(Fault, u32)>,
    /// The last events around it.
    pub events: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}: {}", self.scenario.seed, self.promise)?;
        writeln!(f, "  {}", self.options)?;
        self.events.iter().try_for_each(|event| writeln!(f, "  {event}"))?;
        write!(f, "  run it again: cargo xtask sim {}", self.scenario)
    }
}

/// Runs a scenario: its steps with faults, then without, until all work is done.
///
/// # Errors
/// The first promise that was broken.
pub fn run(scenario: &Scenario) -> Result<(), Box<Failure>> {
    Cluster::new(scenario).judge()
}

/// As [`run`]; gives back all that happened, a line an event.
///
/// # Errors
/// The first promise that was broken, after what happened until then.
pub fn trace(scenario: &Scenario) -> (String, Result<(), Box<Failure>>) {
    let mut cluster = Cluster::new(scenario);
    let outcome = cluster.judge();
    (cluster.env.journal.to_string(), outcome)
}

struct Cluster {
    env: Environment,
    checks: Checks,
    allocators: Vec<Allocator>,
    ensemble: Ensemble,
    agents: Vec<Agent>,
    frameworks: Vec<Framework>,
    gang: GangFramework,
    auditor: Auditor,
    /// When the allocator's disk has room again.
    disk_is_full_until: Option<u64>,
    /// All options, in words.
    drawn: String,
}

impl Cluster {
    fn new(scenario: &Scenario) -> Self {
        let options = Options::draw(&mut probabilities::numbers(scenario.seed, 6, 0), scenario);
        let (checks, drawn) = (Checks::new(options.agent_timeout_ms), options.to_string());
        let mut env = Environment::new(scenario.clone(), options);
        let frameworks = (0..env.options.frameworks).map(|index| {
            env.act_as(Who::Framework(index));
            Framework::draw(index, &mut env.seed)
        });
        let frameworks = frameworks.collect();
        let agents = (0..env.options.nodes).map(|node| {
            env.act_as(Who::Agent(node));
            let total = draw_node(&mut env.seed);
            env.note(Entry::NodeIs { node, amounts: total.amounts.0 });
            Agent::new(node, total)
        });
        let agents = agents.collect();
        env.act_as(Who::Framework(gang::INDEX));
        let gang = GangFramework::draw(&mut env);
        env.act_as(Who::World);
        let (count, planted) = (env.options.allocators, scenario.planted);
        let allocators = (0..count).map(|number| Allocator::new(number, count == 1, planted));
        Self {
            allocators: allocators.collect(),
            env,
            checks,
            ensemble: Ensemble::new(planted),
            agents,
            frameworks,
            gang,
            auditor: Auditor::default(),
            disk_is_full_until: None,
            drawn,
        }
    }

    /// Runs to the end, and turns a panic of the core into a failure like any other.
    fn judge(&mut self) -> Result<(), Box<Failure>> {
        let run = catch_unwind(AssertUnwindSafe(|| self.run(self.env.scenario.steps)));
        let broken = match run {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(broken)) => broken,
            Err(panic) => {
                let text = panic.downcast_ref::<String>().cloned();
                let text = text.or_else(|| panic.downcast_ref::<&str>().map(|&text| text.into()));
                Broken { what: format!("panic: {}", text.unwrap_or_default()), about: vec![] }
            }
        };
        Err(Box::new(Failure {
            scenario: self.env.scenario.clone(),
            options: self.drawn.clone(),
            promise: broken.what,
            step: self.env.now / STEP_MS,
            struck: self.env.struck(),
            events: self.env.journal.last(&broken.about, SHOWN),
        }))
    }

    fn run(&mut self, steps: u64) -> Verdict {
        for _ in 0..steps {
            self.draw_faults();
            self.step()?;
        }
        self.heal();
        self.gang.finish(&mut self.env);
        self.until("work", |cluster| {
            let now = cluster.env.now;
            let idle = cluster.frameworks.iter().all(|framework| framework.is_idle(now));
            (!idle).then(|| cluster.waits_for())
        })?;
        let _ = self.operate(|allocator, env| allocator.list(env));
        self.frameworks.iter_mut().for_each(|framework| framework.tear_down(&mut self.env));
        self.until("an agent", |cluster| {
            let _ = cluster.operate(Allocator::tear_down_recovered);
            let left = cluster.operate(Allocator::clear_reservations);
            let idle = cluster.agents.iter().all(Agent::is_idle) && left == Some(false);
            (!idle).then(|| cluster.waits_for())
        })?;
        self.until("the auditor", |cluster| {
            cluster.auditor.act(&mut cluster.env);
            cluster.auditor.misses(&cluster.agents)
        })?;
        let _ = self.operate(|allocator, env| allocator.list(env));
        self.checks.read(&self.env.journal)?;
        self.checks.finish(self.env.now)
    }

    /// An operator turns to the leader, if there is one.
    fn operate<T>(
        &mut self,
        what: impl FnOnce(&mut Allocator, &mut Environment) -> T,
    ) -> Option<T> {
        let leader = self.env.find_leader()?;
        let allocator = &mut self.allocators[leader];
        // Its lease may have ended.
        allocator.go_on(&mut self.env);
        let done = what(allocator, &mut self.env);
        self.ask(leader);
        Some(done)
    }

    /// Goes on until nothing is missing any more.
    fn until(
        &mut self,
        who: &str,
        mut missing: impl FnMut(&mut Self) -> Option<String>,
    ) -> Verdict {
        for _ in 0..HEALING_STEPS {
            if missing(self).is_none() {
                return Ok(());
            }
            self.step()?;
        }
        let Some(missing) = missing(self) else { return Ok(()) };
        let what = format!("{who} makes no progress though nothing fails any more: {missing}");
        Err(Broken { what, about: vec![Subject::Allocator] })
    }

    fn waits_for(&self) -> String {
        let now = self.env.now;
        let frameworks = self.frameworks.iter().filter(|framework| !framework.is_idle(now));
        let frameworks = frameworks.map(Framework::waits_for);
        let agents = self.agents.iter().filter(|agent| !agent.is_idle()).map(Agent::waits_for);
        frameworks.chain(agents).collect::<Vec<_>>().join("; ")
    }

    /// One step: everybody acts once, at some moment of it.
    fn step(&mut self) -> Verdict {
        self.secure();
        let start = self.env.now;
        let agents = (0..self.agents.len()).map(Happening::Agent);
        let frameworks = (0..self.frameworks.len()).chain([gang::INDEX]).map(Happening::Framework);
        let allocators = (0..self.allocators.len()).map(Happening::Step);
        for what in agents.chain(frameworks).chain(allocators).collect::<Vec<_>>() {
            self.env.act_as(self.who(&what));
            let at = start + self.env.seed.between(0, STEP_MS - 1);
            self.env.plan(at, what);
        }
        self.env.act_as(Who::World);
        while let Some(what) = self.env.next(start + STEP_MS) {
            self.happen(what);
            self.checks.read(&self.env.journal)?;
        }
        if (start / STEP_MS).is_multiple_of(STEPS_A_LIST) {
            self.operate(|allocator, env| allocator.list_held(env));
        }
        Ok(())
    }
}

fn draw_node(seed: &mut headroom_sim::seed::Seed) -> Resources {
    let cpus = seed.between(4, 8) * 1_000;
    let amounts = Amounts::of(cpus, cpus * 1_000).with_disk(1_000_000);
    Resources { amounts, ports: Ports::from_ranges(&[(31_000, 31_009)]).unwrap_or_default() }
}
