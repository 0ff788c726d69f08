//! Warns when little is left of something that all users share, and names the user who holds most of it.

use headroom_allocator_core::{
    agents::MAX_TASKS_AN_AGENT, frameworks::MAX_FRAMEWORKS, machine::State, seat::MAX_SEATS,
};
use headroom_allocator_service::access::rights::Rights;
use std::collections::BTreeMap;

/// Below the three quarters at which a sole user is refused.
const NEAR_PERCENT: usize = 70;
/// Ports and tasks of a node come free by themselves, so only the last ones are worth a warning.
const NODE_NEAR_PERCENT: usize = 90;
const MAX_NAMED_NODES: usize = 10;

pub(super) fn warnings(state: &State, rights: &Rights) -> Vec<String> {
    let describe = |what: &str, bound: usize, holdings: &mut dyn Iterator<Item = (&str, usize)>| {
        let (user, held, total) = largest_holder(holdings)?;
        let user = if rights.may_see_user(user) && !user.is_empty() { user } else { "one user" };
        Some(format!("{total} of the {bound} {what} are in use, and {user} has {held} of them"))
    };
    let mut warnings = Vec::new();
    let frameworks = || state.frameworks.values().map(|framework| &framework.info);
    let advice =
        |text| format!("{text}; `headroom limit set --max-jobs` bounds what a user submits");
    if is_near(state.frameworks.len(), MAX_FRAMEWORKS, NEAR_PERCENT) {
        let mut holdings = frameworks().map(|info| (info.person(), 1));
        warnings.extend(
            describe("possible live jobs and frameworks", MAX_FRAMEWORKS, &mut holdings)
                .map(advice),
        );
    }
    if is_near(state.seats.len(), MAX_SEATS, NEAR_PERCENT) {
        let mut holdings = frameworks().map(|info| (info.person(), info.roles.len()));
        warnings.extend(
            describe("possible roles of all frameworks", MAX_SEATS, &mut holdings).map(advice),
        );
    }
    let of_nodes = state.agents.iter().flat_map(|agent| {
        let tasks = agent.tasks.iter().filter_map(|handle| {
            let task = state.tasks.by_handle.get(handle)?;
            Some((state.frameworks.get(&task.framework)?.info.person(), task))
        });
        let hostname = &agent.node.hostname;
        let port_count = agent.total.ports.count() as usize;
        let mut of_node = Vec::new();
        if is_near(agent.held.ports.count() as usize, port_count, NODE_NEAR_PERCENT) {
            let holding = tasks.clone().filter(|(_, task)| !task.state.is_terminal());
            let mut holdings =
                holding.map(|(user, task)| (user, task.request.ports.count() as usize));
            of_node.extend(describe(&format!("ports of {hostname}"), port_count, &mut holdings));
        }
        if is_near(agent.tasks.len(), MAX_TASKS_AN_AGENT, NODE_NEAR_PERCENT) {
            let mut holdings = tasks.map(|(user, _)| (user, 1));
            of_node.extend(describe(
                &format!("possible tasks of {hostname}"),
                MAX_TASKS_AN_AGENT,
                &mut holdings,
            ));
        }
        of_node
    });
    warnings.extend(of_nodes.take(MAX_NAMED_NODES));
    warnings
}

const fn is_near(used: usize, bound: usize, percent: usize) -> bool {
    used > 0 && used * 100 >= bound * percent
}

/// The user who holds most, how much that is, and how much all hold.
fn largest_holder<'a>(
    holdings: impl Iterator<Item = (&'a str, usize)>,
) -> Option<(&'a str, usize, usize)> {
    let mut by_user = BTreeMap::<&str, usize>::new();
    for (user, count) in holdings {
        *by_user.entry(user).or_default() += count;
    }
    let total = by_user.values().sum();
    let (user, held) = by_user.into_iter().max_by_key(|(_, held)| *held)?;
    (held > 0).then_some((user, held, total))
}
