//! Names the cause when a task waits for a node with Docker. The core only knows that an attribute is missing.

use crate::agents::Directory;
use headroom_allocator_core::explain::{CONSTRAINT_HINT, lacks_attribute};
use headroom_proto::v1::{WhyAgent, WhyAnswer};
use std::sync::LazyLock;

/// How the core words the constraint of a task with an image.
static CONSTRAINT: LazyLock<String> = LazyLock::new(|| lacks_attribute("docker"));
/// The absence in which an agent reports why it cannot use Docker.
const ABSENCE: &str = "Docker";
const HINT: &str =
    "run `sudo headroom doctor` on that node; its agent notices a repaired Docker by itself";

/// Replaces the constraint in `why` with what each node reports.
pub(super) fn explain(mut why: WhyAnswer, directory: &Directory) -> WhyAnswer {
    if why.agents.iter().any(|agent| agent.reason.contains(&*CONSTRAINT)) {
        let introductions = directory.snapshot();
        let cause = |agent: &WhyAgent| {
            let absences = &introductions.get(&agent.agent_id.parse().ok()?)?.absences;
            Some(absences.iter().find(|absence| absence.signal == ABSENCE)?.reason.clone())
        };
        let causes = why.agents.iter().map(cause).collect();
        name_causes(&mut why, causes);
    }
    why
}

/// `causes`: one for each of the agents in `why`.
fn name_causes(why: &mut WhyAnswer, causes: Vec<Option<String>>) {
    let is_everywhere = causes.iter().all(Option::is_some);
    let mut first = None;
    for (WhyAgent { hostname, reason, .. }, cause) in why.agents.iter_mut().zip(causes) {
        let Some(cause) = cause.filter(|_| reason.contains(&*CONSTRAINT)) else { continue };
        *reason =
            reason.replace(&*CONSTRAINT, &format!("it cannot run Docker containers: {cause}"));
        first.get_or_insert_with(|| format!("{hostname}: {cause}"));
    }
    let (Some(first), Some((before, after))) = (first, why.summary.split_once(&*CONSTRAINT)) else {
        return;
    };
    why.summary = match before.split_once(" waits: ") {
        Some((name, _)) if is_everywhere => {
            format!("{name} waits: no node can run Docker containers: {first}{after}")
        }
        _ => format!("{before}it needs Docker: {first}{after}"),
    };
    why.hints.retain(|hint| hint != CONSTRAINT_HINT);
    why.hints.push(HINT.to_owned());
}
