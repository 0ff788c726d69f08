//! A model of an ordinary framework. It runs jobs, replaces lost tasks, and reconciles silent ones. Each
//! framework has its own habits.

mod events;
mod offers;

pub(crate) use offers::{end_operations, name_of};

use super::{
    connection::{Client, ConnectionId, Side},
    environment::Environment,
    fault::Fault,
    journal::Entry,
    message::{Call, Message, Task},
};
use headroom_allocator_core::{
    capability::Capabilities, command::FrameworkInfo, effect::OfferMade,
};
use headroom_sim::seed::Seed;
use headroom_types::{
    ids::{AgentId, FrameworkId, OfferId},
    resources::Resources,
    task_status::TaskState,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// It reconciles a task after this time without an update.
const ASKS_AFTER_MS: u64 = 20_000;
/// It replaces an unreachable task after this time.
const REPLACES_AFTER_MS: u64 = 60_000;
/// How long it waits at the end for offers of its reservations; an operator ends the others.
const WAITS_FOR_RESERVATIONS_MS: u64 = 120_000;
/// Jobs that wait or run at once: at most.
const MAX_JOBS: usize = 12;

/// What a seed draws for one framework. Rates are chances in a thousand, each step.
struct Habits {
    /// It acknowledges updates long after it received them.
    is_slow: bool,
    /// It makes reservations and volumes.
    keeps: bool,
    kills: u32,
    leaves: u32,
    tears_down: u32,
}

/// One framework.
pub(crate) struct Framework {
    index: usize,
    info: FrameworkInfo,
    habits: Habits,
    id: Option<FrameworkId>,
    connection: Option<ConnectionId>,
    is_subscribed: bool,
    connects_at: u64,
    waiting: Vec<Job>,
    launched: BTreeMap<Arc<str>, Launched>,
    offers: BTreeMap<OfferId, Arc<OfferMade>>,
    unacknowledged: Vec<(String, [u8; 16])>,
    /// Reservations and volumes by name.
    kept: BTreeMap<String, Kept>,
    /// Operations by id: the name of the reservation or volume, and whether the operation makes it.
    operations: BTreeMap<String, (String, bool)>,
    /// Numbers of jobs, reservations, volumes and operations.
    last_number: u32,
    is_finishing: bool,
    finishes_since: u64,
}

/// Work that must finish once. Each attempt is another task.
#[derive(Clone, Debug)]
struct Job {
    number: u32,
    attempt: u32,
    request: Resources,
    seconds: Option<u64>,
    flaps: bool,
}

struct Launched {
    job: Job,
    agent: AgentId,
    state: TaskState,
    /// When its state changed, as far as the framework knows.
    since: u64,
    heard_at: u64,
    is_killed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kept {
    /// Asked for; nobody said whether it was made.
    Asked,
    Made,
    Ending,
}

impl Framework {
    pub(crate) fn draw(index: usize, seed: &mut Seed) -> Self {
        const ROLES: [&str; 5] = ["*", "web", "web/shop", "db", "batch"];
        let info = FrameworkInfo {
            name: format!("framework {index}"),
            roles: vec![ROLES[seed.below(ROLES.len())].to_owned()],
            failover_timeout: Duration::from_secs(seed.between(5, 200)),
            capabilities: Capabilities { partition_aware: seed.below(2) == 0, ..<_>::default() },
            ..FrameworkInfo::default()
        };
        let habits = Habits {
            is_slow: seed.below(4) == 0,
            keeps: seed.below(4) > 0 && info.roles[0] != "*",
            kills: seed.between(0, 100) as u32,
            leaves: if seed.below(3) == 0 { 20 } else { 0 },
            tears_down: if seed.below(4) == 0 { 10 } else { 0 },
        };
        Self {
            index,
            info,
            habits,
            id: None,
            connection: None,
            is_subscribed: false,
            connects_at: seed.between(0, 5_000),
            waiting: Vec::new(),
            launched: BTreeMap::new(),
            offers: BTreeMap::new(),
            unacknowledged: Vec::new(),
            kept: BTreeMap::new(),
            operations: BTreeMap::new(),
            last_number: 0,
            is_finishing: false,
            finishes_since: 0,
        }
    }

    pub(crate) const fn connection(&self) -> Option<ConnectionId> {
        self.connection
    }

    /// Whether all jobs are done, all is acknowledged, and nothing is reserved any more.
    pub(crate) fn is_idle(&self, now: u64) -> bool {
        let waits = now < self.finishes_since + WAITS_FOR_RESERVATIONS_MS;
        self.is_subscribed
            && self.waiting.is_empty()
            && self.launched.is_empty()
            && self.unacknowledged.is_empty()
            && !(waits && self.kept.values().any(|kept| *kept == Kept::Made))
    }

    /// What it still waits for, for people.
    pub(crate) fn waits_for(&self) -> String {
        let launched = self.launched.iter().map(|(name, task)| format!("{name} {:?}", task.state));
        let kept = self.kept.iter().filter(|(_, kept)| **kept == Kept::Made).map(|(name, _)| name);
        format!(
            "framework {} ({}): {} jobs wait; tasks: [{}]; reserved: {:?}",
            self.index,
            if self.is_subscribed { "subscribed" } else { "not subscribed" },
            self.waiting.len(),
            launched.collect::<Vec<_>>().join(", "),
            kept.collect::<Vec<_>>(),
        )
    }

    /// After the last fault the framework takes no new jobs and finishes all others.
    pub(crate) fn finish(&mut self, now: u64) {
        self.is_finishing = true;
        self.finishes_since = now;
        self.habits.is_slow = false;
        self.connects_at = self.connects_at.min(now + 5_000);
        self.waiting.iter_mut().for_each(|job| job.seconds = Some(1));
    }

    /// Sends a call. Some come twice, because the answer got lost.
    fn call(&self, env: &mut Environment, call: Call) {
        let Some(connection) = self.connection else { return };
        if let Some(again) = call.again()
            && let Some(mut fate) = env.strikes(Fault::CallRepeated)
        {
            env.note(Entry::Repeats { framework: self.index });
            env.request(connection, again, fate.between(1, 30_000));
        }
        if call.overtakes() {
            env.request(connection, call, 0);
        } else {
            env.send(connection, Side::Allocator, Message::Call(call));
        }
    }

    /// Acts by its habits, once a step.
    pub(crate) fn act(&mut self, env: &mut Environment) {
        if self.connection.is_none() && env.now >= self.connects_at {
            self.connection = Some(env.connect(Client::Framework(self.index)));
            let info = Box::new(self.info.clone());
            self.call(env, Call::Subscribe { id: self.id, info, is_suppressed: false });
        }
        if !self.is_subscribed {
            return;
        }
        if !self.is_finishing && self.changes_its_life(env) {
            return;
        }
        if !self.habits.is_slow || env.one_in(20) {
            for (name, uuid) in std::mem::take(&mut self.unacknowledged) {
                self.call(env, Call::Acknowledge(name, uuid));
            }
        }
        self.manage_tasks(env);
        self.request_work(env);
        self.use_offers(env);
    }

    /// Sometimes it leaves for a while, or tears itself down and subscribes again.
    fn changes_its_life(&mut self, env: &mut Environment) -> bool {
        if env.seed.per_mille(self.habits.leaves) {
            let timeout_ms = self.info.failover_timeout.as_millis() as u64;
            self.disconnect(env);
            self.connects_at = env.now + env.seed.between(0, timeout_ms * 3 / 2);
            return true;
        }
        if env.seed.per_mille(self.habits.tears_down) {
            env.note(Entry::TearsDown { framework: self.index });
            self.call(env, Call::Teardown);
            return true;
        }
        false
    }

    fn manage_tasks(&mut self, env: &mut Environment) {
        let names: Vec<_> = self.launched.keys().cloned().collect();
        let mut silent = Vec::new();
        for name in names {
            let Some(task) = self.launched.get_mut(&name) else { continue };
            if task.heard_at + ASKS_AFTER_MS < env.now {
                // Some say where they expect their tasks.
                silent.push((
                    name.to_string(),
                    Some(task.agent).filter(|_| self.index.is_multiple_of(2)),
                ));
            }
            let is_lasting = task.state == TaskState::Unreachable;
            if is_lasting && task.since + REPLACES_AFTER_MS < env.now {
                self.replace(&name);
                continue;
            }
            let wants_end = self.is_finishing && task.job.seconds.is_none();
            if (wants_end && env.one_in(5)) || env.seed.per_mille(self.habits.kills) {
                task.is_killed = true;
                env.note(Entry::Kills { framework: self.index, task: Arc::clone(&name) });
                self.call(env, Call::Kill(name));
            }
        }
        if !silent.is_empty() && env.one_in(5) {
            self.call(env, Call::Reconcile(silent));
        }
    }

    fn request_work(&mut self, env: &mut Environment) {
        let jobs = self.waiting.len() + self.launched.len();
        if !self.is_finishing && jobs < MAX_JOBS && env.one_in(3) {
            let job = self.new_job(env);
            self.waiting.push(job);
        }
        let has_use =
            !self.waiting.is_empty() || self.kept.values().any(|kept| *kept == Kept::Made);
        if has_use && self.offers.is_empty() && env.one_in(10) {
            self.call(env, Call::Revive);
        } else if !has_use && env.one_in(20) {
            self.call(env, Call::Suppress);
        }
    }

    fn new_job(&mut self, env: &mut Environment) -> Job {
        let seed = &mut env.seed;
        let cpus = seed.between(1, 30) * 100;
        let amounts = headroom_types::resources::Amounts::of(cpus, seed.between(1, 20) * 100_000);
        let seconds = (seed.below(3) > 0).then(|| seed.between(0, 60));
        let flaps = seed.below(4) == 0;
        Job { number: self.next_number(), attempt: 1, request: amounts.into(), seconds, flaps }
    }

    const fn next_number(&mut self) -> u32 {
        self.last_number += 1;
        self.last_number
    }
}

impl Job {
    fn task(&self, framework: usize) -> Task {
        let name = format!("f{framework}-{}-{}", self.number, self.attempt).into();
        Task { name, request: self.request.clone(), seconds: self.seconds, flaps: self.flaps }
    }
}
