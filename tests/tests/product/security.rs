//! The proof that a closed cluster needs no trusted network: callers who lack a right try to use it, at
//! each door, and all are refused by name with the way to get it. `cargo xtask test security` prints the
//! table. It also checks that the owners and borrowers of lent servers are safe from each other without a setting.

mod agents;
mod attempts;
mod borrowers;
mod callers;
mod delegation;
mod eavesdropper;
mod job_tokens;
mod launches;
mod node_accounts;
mod node_owners;
mod revocations;
mod secrets;
mod tasks;
mod world;

use agents::Posing;
use attempts::{ATTEMPTS, Attempt};
use callers::{Answer, Caller};
use headroom_test_support::needs;
use headroom_tests::can_run;
use world::World;

/// The least number of attempts that prove something.
const LEAST: usize = 60;
/// Characters of a refusal that the table shows.
const SHOWN: usize = 110;

/// A line of the table.
struct Row {
    api: String,
    caller: String,
    what: String,
    said: String,
    is_refused: bool,
}

impl Row {
    fn new([api, caller, what]: [&str; 3], words: &str, answer: &Answer) -> Self {
        let (api, caller, what) = (api.to_owned(), caller.to_owned(), what.to_owned());
        let said = answer.said.split_whitespace().collect::<Vec<_>>().join(" ");
        let is_refused = answer.is_refused && said.contains(words);
        let row = Self { api, caller, what, said, is_refused };
        row.print();
        row
    }

    fn of(world: &World, attempt: &Attempt) -> Self {
        let answer = attempt.caller.tries(world, attempt.what);
        let caller = attempt.caller.to_string();
        Self::new([attempt.api, &caller, attempt.what], attempt.words, &answer)
    }

    /// Prints it at once: what comes later may hang.
    fn print(&self) {
        let Self { api, caller, what, said, is_refused } = self;
        let said: String = said.chars().take(SHOWN).collect();
        let mark = if *is_refused { "refused" } else { "LET IN " };
        println!("{mark}  {api:13} {caller:16} {what:60} {said}");
    }
}

#[test]
fn nobody_gets_more_than_they_were_given() {
    needs!(Curl, Iproute2, Python);
    if !can_run() {
        return;
    }
    let world = World::new();
    let can_try = |attempt: &&Attempt| {
        attempt.caller != Caller::RootTask || headroom_tests::can_identify_tasks()
    };
    let mut rows: Vec<_> =
        ATTEMPTS.iter().filter(can_try).map(|attempt| Row::of(&world, attempt)).collect();
    rows.extend(launches::try_all(&world).into_iter().map(|(what, words, answer)| {
        Row::new(["frameworks", "the token spark", &what], words, &answer)
    }));
    let what = ["Mesos' API", "the token spark", "reads others' tasks in /state"];
    let state = Caller::Token("spark").tries(&world, "GET /state");
    let is_refused = state.said.contains("\"version\"") && !state.said.contains("victim");
    let hidden = Answer { is_refused, said: "it sees only its own".to_owned() };
    rows.push(Row::new(what, "only its own", &hidden));
    let what = ["network", "an eavesdropper", "reads a file that `headroom run` sends along"];
    rows.push(Row::new(what, "encrypted", &eavesdropper::listens(&world)));
    rows.extend(agents::meet_a_false_leader(&world).into_iter().map(|(caller, words, answer)| {
        Row::new(["leader", "a false leader", &format!("answers {caller}")], words, &answer)
    }));
    rows.extend(Posing::ALL.map(|(posing, what, words)| {
        Row::new(["nodes", "a false agent", what], words, &posing.tries(&world))
    }));
    let failed = rows.iter().filter(|row| !row.is_refused).count();
    println!("{} attempts, {} refused by name, {failed} not", rows.len(), rows.len() - failed);
    assert!(rows.len() >= LEAST, "{} attempts", rows.len());
    assert_eq!(failed, 0, "see the table");
    assert_eq!(world.cluster.task("victim")["state"], "running");
    the_table_finds_a_right(&world);
}

/// With a right that nobody should have, the same attempts fail this test.
fn the_table_finds_a_right(world: &World) {
    world.operate(&["grant", "spark", "--operator"]);
    println!("The same with a planted right, which must be found:");
    let is_planted = |attempt: &&Attempt| {
        // What ends the node or its tasks would leave nothing to try. A copy of the registry would stay.
        let ends = ["gone", "drain", "deactivate", "run ", "kill", "teardown", "registry"];
        attempt.caller == Caller::Token("spark")
            && !ends.iter().any(|end| attempt.what.contains(end))
    };
    let rows: Vec<_> =
        ATTEMPTS.iter().filter(is_planted).map(|attempt| Row::of(world, attempt)).collect();
    let missed: Vec<_> = rows.iter().filter(|row| row.is_refused).map(|row| &row.what).collect();
    assert!(rows.len() > 10 && missed.is_empty(), "not noticed: {missed:?}");
}
