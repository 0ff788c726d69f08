//! Frameworks in queues: first come, first served within one, fair between them, and no large task starves.

use headroom_allocator_core::{
    MIN_WAIT,
    command::{AgentHello, Caller, Command, FrameworkInfo, RequestedTask, Want},
    effect::{AgentOrder, Effect, FrameworkEvent},
    ids::{AgentId, FrameworkId, TaskHandle},
    machine::{Machine, Reply, Settings},
    resources::Amounts,
    tasks::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

struct Job {
    name: &'static str,
    cpus: u64,
    left: usize,
    seconds: u64,
}

/// One node, and jobs that launch on each offer.
struct Cluster {
    machine: Machine,
    agent: AgentId,
    now: Time,
    jobs: BTreeMap<FrameworkId, Job>,
    running: BTreeMap<(Time, TaskHandle), (FrameworkId, String)>,
    /// The name of each task's job.
    started: String,
}

fn size(cpus: u64) -> Amounts {
    Amounts::of(1_000 * cpus, 1_000_000 * cpus)
}

fn caller(framework: FrameworkId) -> Caller {
    Caller { framework, session: 1 }
}

impl Cluster {
    fn with_cpus(cpus: u64) -> Self {
        let mut machine = Machine::new(Settings::default(), 1);
        let hello =
            AgentHello { hostname: "n".into(), total: size(cpus).into(), ..AgentHello::default() };
        let reply = machine.apply(Time::ZERO, Command::AgentHello(hello), &mut Vec::new());
        let Ok(Reply::Agent(agent)) = reply else { panic!("{reply:?}") };
        // An offer at time zero could not be told from none.
        let now = Time::ZERO + Duration::from_secs(1);
        let (jobs, running, started) = Default::default();
        Self { machine, agent, now, jobs, running, started }
    }

    fn submit(&mut self, user: &str, priority: i32, job: Job) {
        let info = FrameworkInfo {
            name: job.name.to_owned(),
            roles: vec!["*".to_owned()],
            says_wants: true,
            person: user.to_owned(),
            queue_priority: Some(priority),
            ..FrameworkInfo::default()
        };
        let subscribe =
            Command::Subscribe { framework: None, info, suppressed: vec![], session: 1 };
        let reply = self.machine.apply(self.now, subscribe, &mut Vec::new());
        let Ok(Reply::Framework(id)) = reply else { panic!("{reply:?}") };
        let want =
            |at| Want { name: format!("t{at:03}"), role: None, request: size(job.cpus).into() };
        let wants = (0..job.left).map(want).collect();
        self.jobs.insert(id, job);
        self.apply(Command::Want(caller(id), wants));
    }

    fn apply(&mut self, command: Command) {
        let mut commands = VecDeque::from([command]);
        while let Some(command) = commands.pop_front() {
            let mut effects = Vec::new();
            self.machine.apply(self.now, command, &mut effects).unwrap();
            effects.into_iter().for_each(|effect| commands.extend(self.answer(effect)));
        }
    }

    fn answer(&mut self, effect: Effect) -> Option<Command> {
        match effect {
            Effect::Framework(id, FrameworkEvent::Offers(made)) => {
                let job = self.jobs.get_mut(&id).unwrap();
                let cpus: u64 = made.iter().map(|it| it.resources.amounts.cpus_milli()).sum();
                let launches = (0..cpus / 1_000 / job.cpus).map(|_| {
                    job.left -= 1;
                    let (name, request) = (format!("t{:03}", job.left), size(job.cpus).into());
                    RequestedTask {
                        payload: name.clone().into_bytes(),
                        name,
                        request,
                        ..RequestedTask::default()
                    }
                });
                let actions = launches.collect::<Vec<_>>().into();
                let offers = made.iter().map(|it| it.offer).collect();
                Some(Command::Accept {
                    caller: caller(id),
                    offers,
                    actions,
                    refusal: Duration::ZERO,
                })
            }
            Effect::Agent(_, AgentOrder::Launch(order)) => {
                let job = &self.jobs[&order.framework];
                self.started += job.name;
                let task = (order.framework, String::from_utf8(order.payload.clone()).unwrap());
                self.running
                    .insert((self.now + Duration::from_secs(job.seconds), order.handle), task);
                None
            }
            _ => None,
        }
    }

    fn run_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now = self.now + Duration::from_secs(1);
            while let Some(exited) = self.running.first_entry().filter(|it| it.key().0 <= self.now)
            {
                let (((_, task), (id, name)), agent) = (exited.remove_entry(), self.agent);
                let status = TaskStatus::of(&name, Some(agent), TaskState::Finished, Reason::None);
                let status = Box::new(TaskStatus { uuid: Some([1; 16]), ..status });
                self.apply(Command::Status { agent, task, status });
                self.apply(Command::Acknowledge { caller: caller(id), task: name, uuid: [1; 16] });
            }
            self.apply(Command::Step);
        }
    }
}

const fn job(name: &'static str, left: usize) -> Job {
    Job { name, cpus: 1, left, seconds: 1 }
}

#[test]
fn a_queue_is_served_by_priority_and_then_by_age() {
    let mut cluster = Cluster::with_cpus(2);
    for (name, priority) in [("a", 0), ("l", -1), ("b", 0), ("h", 5), ("c", 0)] {
        cluster.submit("ann", priority, job(name, 3));
    }
    cluster.run_for(10);
    assert_eq!(cluster.started, "aahhhabbbccclll");
}

#[test]
fn users_take_turns_however_many_jobs_they_have() {
    let mut cluster = Cluster::with_cpus(1);
    (0..6).for_each(|_| cluster.submit("ann", 9, job("a", 1)));
    cluster.submit("bob", 0, job("b", 2));
    cluster.submit("cy", 0, job("c", 2));
    cluster.run_for(12);
    assert_eq!(cluster.started, "abcabcaaaa");
}

/// Small tasks that exit one at a time, and then a task that needs the whole node.
fn with_large_task(user: &str, service: bool) -> Cluster {
    let mut cluster = Cluster::with_cpus(4);
    for seconds in [if service { 1_000 } else { 1 }, 2, 3, 4] {
        cluster.submit("ann", 0, Job { seconds, ..job("-", 1) });
    }
    cluster.submit("ann", 0, Job { seconds: 4, ..job("s", 200) });
    cluster.run_for(if service { 150 } else { 1 });
    cluster.submit(user, 0, Job { cpus: 4, ..job("L", 1) });
    cluster.run_for(MIN_WAIT.as_secs() + 6);
    cluster
}

#[test]
fn a_node_is_held_for_a_large_task_that_small_ones_overtake() {
    let mut cluster = with_large_task("bob", false);
    assert!(cluster.started.contains('L'), "{}", cluster.started);
    cluster.run_for(1);
    assert!(cluster.started.ends_with("ssss"), "{}", cluster.started);
}

#[test]
fn nothing_is_held_for_a_task_that_is_not_next_or_that_an_older_one_is_in_the_way_of() {
    for (user, service) in [("ann", false), ("bob", true)] {
        let cluster = with_large_task(user, service);
        assert!(!cluster.started.contains('L'), "{user}: {}", cluster.started);
        assert_eq!(cluster.running.len(), 4, "{user}");
    }
}
