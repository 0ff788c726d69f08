//! What `headroom lending` prints: what each node lends, and what limits that.

use headroom_proto::v1::{AgentState, Cluster, ForecastResource, LendingMode};

use crate::render::output::{Output, Tone, cell, number};
use crate::{amount, render::protection};

/// A node is full if less than this share of its CPUs is idle.
const FULL_SHARE: f64 = 0.1;

/// What is switched off in the whole cluster, a line each.
pub(crate) fn switches(cluster: &Cluster) -> Vec<String> {
    let mut lines = match cluster.lending() {
        LendingMode::On | LendingMode::Unspecified => Vec::new(),
        LendingMode::Shadow => vec!["lending is in shadow mode: nothing is lent".to_owned()],
        LendingMode::Off => vec!["lending is off".to_owned()],
    };
    let roles = cluster.roles_lent_nothing.iter();
    lines.extend(roles.map(|role| format!("lending to role {role} is off")));
    lines
}

pub(super) fn page(cluster: &Cluster, output: Output) -> String {
    let mut lines = switches(cluster);
    if lines.is_empty() {
        lines.push("lending is on".to_owned());
    }
    let headings =
        ["NODE", "LENDS", "LENT", "LENDABLE", "WOULD LEND", "FORECASTS EXCEEDED", "PROTECTION"];
    let mut table = output.table(&headings);
    for agent in &cluster.agents {
        let (word, tone) =
            if agent.lending { ("yes", Tone::Good) } else { ("no", Tone::Attention) };
        table.add_row([
            cell(&agent.hostname, Tone::Strong),
            cell(word, tone),
            number(amount::both(&agent.revocable.clone().unwrap_or_default())),
            number(amount::both(&agent.lendable.clone().unwrap_or_default())),
            number(amount::both(&agent.would_lend.clone().unwrap_or_default())),
            number(exceeded(agent)),
            cell(agent.guard.as_ref().map_or("-", |guard| &guard.protection), Tone::Plain),
        ]);
        lines.extend(notes(agent));
    }
    if cluster.agents.is_empty() {
        return lines.join("\n");
    }
    format!("{}\n\n{table}", lines.join("\n"))
}

/// What keeps a node from lending more, and what its guard does, a line each.
pub(crate) fn notes(agent: &AgentState) -> Vec<String> {
    let host = &agent.hostname;
    let mut lines = Vec::from_iter(full(agent));
    if !agent.lending && !agent.lending_reason.is_empty() {
        lines.push(format!("{host} does not lend: {}", agent.lending_reason));
    }
    lines.extend(agent.lending_notes.iter().map(|note| format!("{host}: {note}")));
    lines.extend(limits(agent));
    lines
}

/// The active limits of a node's guard, a line each.
pub(crate) fn limits(agent: &AgentState) -> impl Iterator<Item = String> {
    let limits = agent.guard.iter().flat_map(|guard| &guard.limits);
    limits.map(|limit| format!("{}: {}", agent.hostname, protection::sentence(limit)))
}

/// Why nothing is lent, if other work keeps nearly all CPUs of the node busy.
fn full(agent: &AgentState) -> Option<String> {
    let (used, total) = (agent.usage?.cpus?, agent.total.as_ref()?.cpus);
    let lends_none = agent.revocable.as_ref().is_none_or(|lent| lent.cpus == 0.0);
    (lends_none && agent.lending && used > (1.0 - FULL_SHARE) * total).then(|| {
        let (used, total) = (amount::cpus(used), amount::cpus(total));
        format!("{} has no idle CPU to lend: {used} of {total} are in use", agent.hostname)
    })
}

/// The share of CPU forecasts that the real peak exceeded, and the target.
fn exceeded(agent: &AgentState) -> String {
    let mut of_cpus = agent.forecast_quality.iter();
    let quality = of_cpus.find(|of| of.resource() == ForecastResource::Cpus);
    let rate = quality.and_then(|of| Some((of.violation_rate?, of.target)));
    rate.map_or("-".into(), |(rate, target)| {
        format!("{:.2}% (aim {:.2}%)", 100.0 * rate, 100.0 * target)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::{ForecastQuality, Guard, GuardLimit, Resources, Usage};

    #[test]
    fn a_busy_node_says_why_it_lends_nothing() {
        let busy = |lent| AgentState {
            hostname: "node7".into(),
            lending: true,
            total: Some(Resources { cpus: 8.0, ..Default::default() }),
            usage: Some(Usage { cpus: Some(7.9), memory_mib: None }),
            revocable: Some(Resources { cpus: lent, ..Default::default() }),
            ..Default::default()
        };
        let reported = full(&busy(0.0));
        assert_eq!(reported.as_deref(), Some("node7 has no idle CPU to lend: 7.9 of 8 are in use"));
        assert_eq!(full(&busy(1.0)), None, "lent work keeps it busy");
    }

    #[test]
    fn the_page_shows_what_would_be_lent_and_how_often_that_was_wrong() {
        let quality = ForecastQuality {
            resource: ForecastResource::Cpus.into(),
            violation_rate: Some(0.005),
            target: 0.01,
            ..Default::default()
        };
        let agent = AgentState {
            hostname: "node7".into(),
            lending_reason: "set to shadow mode by an operator, for the cluster".into(),
            would_lend: Some(Resources { cpus: 3.5, memory_mib: 2048.0, ..Default::default() }),
            forecast_quality: vec![quality],
            total: Some(Resources { cpus: 8.0, ..Default::default() }),
            usage: Some(Usage { cpus: Some(0.5), memory_mib: None }),
            lending_notes: vec!["it keeps 3 CPUs free".into()],
            guard: Some(Guard {
                protection: "strict".into(),
                limits: vec![GuardLimit { owner: "db".into(), ..Default::default() }],
                ..Default::default()
            }),
            ..Default::default()
        };
        let cluster = Cluster {
            agents: vec![agent],
            lending: LendingMode::Shadow.into(),
            roles_lent_nothing: vec!["batch".into()],
            ..Default::default()
        };
        let output = Output { json: false, color: false, color_errors: false };
        let page = page(&cluster, output);
        for part in [
            "shadow mode: nothing is lent",
            "lending to role batch is off",
            "3.5 CPU, 2 GiB",
            "0.50% (aim 1.00%)",
            "node7 does not lend: set to shadow mode",
            "node7: it keeps 3 CPUs free",
            "strict",
            "to protect db",
        ] {
            assert!(page.contains(part), "no {part:?} in\n{page}");
        }
    }
}
