//! Makes a failing run smaller: fewer steps, kinds of faults, nodes, frameworks and single faults, as long as
//! the same promise breaks.

use super::{Failure, Scenario, run};

/// Attempts at most.
const MAX_RUNS: usize = 300;

/// The smallest run that was found to break the same promise.
#[must_use]
pub fn shrink(failure: Box<Failure>) -> Box<Failure> {
    let mut search = Search { smallest: failure, runs: 0 };
    search.leave_out_steps();
    loop {
        let before = search.smallest.struck.len();
        search.leave_out_kinds();
        search.leave_out_clients();
        search.leave_out_single_faults();
        search.leave_out_steps();
        if search.smallest.struck.len() == before || search.runs >= MAX_RUNS {
            return search.smallest;
        }
    }
}

struct Search {
    smallest: Box<Failure>,
    runs: usize,
}

/// The promise without names and numbers.
fn promise(failure: &Failure) -> String {
    let words = failure.promise.split_whitespace();
    words.filter(|word| !word.contains(|char: char| char.is_ascii_digit())).collect()
}

impl Search {
    /// Takes the scenario with this change, if it breaks the same promise.
    fn tries(&mut self, change: impl FnOnce(&mut Scenario)) -> bool {
        let mut scenario = self.smallest.scenario.clone();
        change(&mut scenario);
        if self.runs >= MAX_RUNS {
            return false;
        }
        self.runs += 1;
        let Err(failure) = run(&scenario) else { return false };
        let is_same = promise(&failure) == promise(&self.smallest);
        if is_same {
            self.smallest = failure;
        }
        is_same
    }

    fn leave_out_steps(&mut self) {
        // Later faults have no part in it.
        let steps = self.smallest.scenario.steps.min(self.smallest.step + 1);
        self.tries(|scenario| scenario.steps = steps);
        while self.smallest.scenario.steps > 1
            && self.tries(|scenario| scenario.steps -= scenario.steps.div_ceil(4))
        {}
    }

    fn leave_out_kinds(&mut self) {
        let mut kinds: Vec<_> = self.smallest.struck.iter().map(|(fault, _)| *fault).collect();
        kinds.dedup();
        for fault in kinds {
            self.tries(|scenario| _ = scenario.without.insert(fault));
        }
    }

    fn leave_out_clients(&mut self) {
        let Scenario { nodes, frameworks, .. } = self.smallest.scenario;
        let _ = (1..nodes.unwrap_or(5)).any(|most| self.tries(|it| it.nodes = Some(most)));
        let _ =
            (1..frameworks.unwrap_or(4)).any(|most| self.tries(|it| it.frameworks = Some(most)));
    }

    /// Leaves out half of the faults, then a quarter, and so on.
    fn leave_out_single_faults(&mut self) {
        let mut size = self.smallest.struck.len().div_ceil(2);
        while size > 0 {
            let mut from = 0;
            while from < self.smallest.struck.len() {
                let part = self.smallest.struck.iter().skip(from).take(size).copied();
                let part: Vec<_> = part.collect();
                if !self.tries(|scenario| scenario.spared.extend(part)) {
                    from += size;
                }
            }
            size /= 2;
        }
    }
}
