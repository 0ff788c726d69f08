//! Two users submit, kill and retry jobs whose tasks exit at random, while leaders die and the disk fills up. After
//! each command, all answers must become those of a model.

mod client;
mod compare;
mod model;

use crate::{Planted, Violation, world::World};
use client::Client;
use headroom_sim::seed::Seed;
use headroom_types::resources::Amounts;
use model::{Model, Specification};
use std::time::Duration;

const USERS: [&str; 2] = ["ann", "bob"];
const NAMES: [&str; 2] = ["a", "b"];
const COMMANDS: usize = 25;
/// The longest pause before a restart is a minute.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Right answers must stay so for this long, which is more than a controller needs to notice a change.
const STEADY: Duration = Duration::from_millis(1_500);
const FULL_DISK_STEPS: usize = 60;

#[derive(Debug)]
enum Command {
    Submit(Specification),
    Kill(String),
    RetryFailed(String),
    /// The positions of a running task and its job, and its exit code.
    Exit((usize, usize), u32),
}

/// The ways to refer to a job of this name, and to its tasks.
fn texts(name: &str) -> [String; 5] {
    let [ann, bob] = USERS.map(|user| format!("{user}/{name}"));
    [name.to_owned(), format!("{name}-1"), format!("{name}-3"), ann, bob]
}

fn pick<T: Clone>(seed: &mut Seed, from: &[T]) -> T {
    from[seed.below(from.len())].clone()
}

struct Run {
    world: World,
    model: Model,
    history: Vec<String>,
}

pub(crate) fn run(seed: u64, planted: Option<Planted>) -> Result<(), Violation> {
    let world = World::new(seed, 2, Amounts::of(8_000, 64_000_000), planted)?;
    let mut run = Run { world, model: Model::default(), history: Vec::new() };
    run.settle()?;
    (0..COMMANDS).try_for_each(|_| run.step())
}

impl Run {
    fn text(&mut self) -> String {
        let seed = &mut self.world.seed;
        let (name, number) = (pick(seed, &NAMES), seed.below(self.model.jobs.len() + 1) + 1);
        pick(seed, &[&texts(name)[..], &[name.to_owned(), number.to_string()]].concat())
    }

    fn command(&mut self) -> Command {
        let (text, seed) = (self.text(), &mut self.world.seed);
        let running = self.model.jobs.iter().enumerate().flat_map(|(at, job)| {
            (0..job.tasks.len()).filter(|it| job.runs(&job.tasks[*it])).map(move |it| (at, it))
        });
        let running: Vec<_> = running.collect();
        match seed.below(10) {
            0..=3 if !running.is_empty() => {
                Command::Exit(pick(seed, &running), pick(seed, &[0, 0, 1, 3]))
            }
            4 | 5 => Command::Kill(text),
            6 => Command::RetryFailed(text),
            _ => Command::Submit(Specification {
                name: pick(seed, &NAMES),
                size: pick(seed, &[1, 1, 2, 3]),
                retries: pick(seed, &[0, 0, 1]),
                after: seed.per_mille(400).then(|| (text, seed.per_mille(300))),
            }),
        }
    }

    fn step(&mut self) -> Result<(), Violation> {
        let (command, seed) = (self.command(), &mut self.world.seed);
        let (user, is_full, dies) = (pick(seed, &USERS), seed.per_mille(100), seed.per_mille(200));
        let steps_to_live = seed.below(12);
        self.history.push(format!(
            "{:?} {user}: {command:?}; full disk {is_full}, crash {dies}",
            self.world.now
        ));
        self.world.leader.set_full(is_full);
        if is_full && steps_to_live.is_multiple_of(2) {
            self.world.leader.fail_commit();
            self.advance(FULL_DISK_STEPS)?;
        }
        self.apply(user, &command, is_full)?;
        if is_full {
            self.advance(FULL_DISK_STEPS)?;
            self.world.leader.set_full(false);
        }
        if dies {
            // The kill of one task is an order and no record: it needs a step to arrive.
            let needs_order = matches!(&command, Command::Kill(text) if text.contains('-'));
            self.advance(steps_to_live.max(needs_order.into()))?;
            self.world.leader.calls_left = Some(0);
        }
        self.settle()
    }

    fn apply(
        &mut self,
        user: &'static str,
        command: &Command,
        is_full: bool,
    ) -> Result<(), Violation> {
        let (mut client, mut model) =
            (Client { leader: &mut self.world.leader, user }, self.model.clone());
        let (found, expected) = match command {
            Command::Submit(job) => {
                (client.submit(job, &model.jobs.len().to_string()), model.submit(user, job))
            }
            Command::Kill(text) => (client.kill(text), model.kill(user, text)),
            Command::RetryFailed(text) => {
                (client.retry_failed(text), model.retry_failed(user, text))
            }
            Command::Exit(at, exit_code) => {
                let launch = model.jobs[at.0].tasks[at.1].launch;
                let mut tasks =
                    self.world.agents.iter_mut().filter_map(|it| it.tasks.get_mut(&launch?));
                model.exit(*at, *exit_code);
                (tasks.next().map(|task| task.exit(*exit_code)), Some(()))
            }
        };
        if found != expected && !(is_full && found.is_none()) {
            return Err(self.wrong(&format!("it gave {found:?}, not {expected:?}")));
        }
        if found.is_some() {
            self.model = model;
            self.model.release();
        }
        Ok(())
    }

    fn advance(&mut self, steps: usize) -> Result<(), Violation> {
        for _ in 0..steps {
            self.world.advance()?;
            compare::results(&self.world.leader, &self.model).map_err(|it| self.wrong(&it))?;
        }
        Ok(())
    }

    fn settle(&mut self) -> Result<(), Violation> {
        let (deadline, mut right_since) = (self.world.now + SETTLE_TIMEOUT, None);
        loop {
            self.advance(3)?;
            match self.compare() {
                Ok(()) if self.world.now >= *right_since.get_or_insert(self.world.now) + STEADY => {
                    return Ok(());
                }
                Err(difference) if right_since.is_some() || self.world.now >= deadline => {
                    return Err(self.wrong(&difference));
                }
                _ => {}
            }
        }
    }

    fn compare(&mut self) -> Result<(), String> {
        if self.world.agents.iter().any(|agent| agent.away_until.is_some()) {
            return Err("an agent is away".into());
        }
        for ((job, task), launch) in compare::running(&self.world, &self.model)? {
            self.model.jobs[job].tasks[task].launch = Some(launch);
        }
        let (leader, model) = (&self.world.leader, &self.model);
        compare::lists(leader, model)?;
        compare::names(leader, model)?;
        compare::logs(leader, model)
    }

    fn wrong(&self, difference: &str) -> Violation {
        Violation::WrongAnswer {
            difference: difference.to_owned(),
            history: self.history.join("\n"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_violation(planted: Option<Planted>) -> Option<Violation> {
        (0..30).find_map(|seed| run(seed, planted).err())
    }

    #[test]
    fn all_answers_are_those_of_the_model() {
        assert_eq!(first_violation(None), None);
    }

    #[test]
    fn planted_faults_give_wrong_answers() {
        for planted in [Planted::SharedNames, Planted::AttemptsNotStored, Planted::NothingStored] {
            let found = first_violation(Some(planted));
            assert!(matches!(found, Some(Violation::WrongAnswer { .. })), "{planted:?}: {found:?}");
        }
    }
}
