//! Says why a daemon finds no place.

use headroom_proto::v1::AgentState;

use crate::error::YarnError;
use crate::scaling::Demand;
use crate::size::Size;

/// What this machine lacks for a wish; an error if it can never fulfil it.
pub(crate) fn explain(
    demand: Demand,
    agents: &[AgentState],
    hostname: &str,
) -> Result<String, YarnError> {
    let daemon = if demand.is_manager { "the ResourceManager" } else { "a NodeManager" };
    let needs = format!("{daemon} needs {}", demand.least);
    let Some(agent) = agents.iter().find(|agent| agent.hostname == hostname) else {
        return Ok(format!("{needs} on this machine, and no node is called {hostname}"));
    };
    // After a restart, the allocator does not know a node's size until it has connected.
    if !agent.connected {
        return Ok(format!("{needs}, and {hostname} is not connected"));
    }
    let total = Size::of(agent.total.as_ref());
    if !demand.least.fits_into(total) {
        return Err(YarnError::TooSmall(format!("{needs}, and {hostname} has {total}")));
    }
    if !demand.revocable && agent.lends_only {
        return Ok(format!("{needs}, and {hostname} only lends; start YARN with --lent"));
    }
    if !demand.revocable {
        let free = total.minus(Size::of(agent.guaranteed.as_ref()));
        return Ok(format!("{needs}, and {hostname} has {free} free"));
    }
    if !agent.lending {
        return Ok(format!("{needs}, and {hostname} lends nothing: {}", agent.lending_reason));
    }
    let lendable = Size::of(agent.lendable.as_ref());
    Ok(format!("{needs}, and {hostname} can lend {lendable} now"))
}

/// The same for a lent NodeManager that may run on any node.
pub(crate) fn explain_all(demand: Demand, agents: &[AgentState]) -> Result<String, YarnError> {
    let most = |agent: &&AgentState| {
        let total = Size::of(agent.total.as_ref());
        (
            demand.least.fits_into(total) || !agent.connected,
            agent.connected,
            agent.lending,
            Size::of(agent.lendable.as_ref()).memory_mib,
            total.memory_mib,
        )
    };
    match agents.iter().max_by_key(most) {
        Some(best) => explain(demand, agents, &best.hostname),
        None => Ok(format!("a NodeManager needs {}, and the cluster has no node", demand.least)),
    }
}

#[cfg(test)]
mod tests {
    use headroom_proto::v1::Resources;

    use super::*;

    #[test]
    fn what_is_missing_is_named() {
        let resources =
            |cpus, memory_mib| Some(Resources { cpus, memory_mib, ..Resources::default() });
        let agent = AgentState {
            hostname: "here".into(),
            connected: true,
            total: resources(2.0, 4096.0),
            guaranteed: resources(1.9, 1024.0),
            lending_reason: "it learns".into(),
            ..AgentState::default()
        };
        let least = Size { cpus: 0.5, memory_mib: 2048 };
        let demand = Demand { is_manager: false, least, most: least, revocable: false };
        let why = |demand, hostname| explain(demand, std::slice::from_ref(&agent), hostname);
        let busy = why(demand, "here").expect("it can wait");
        assert!(busy.ends_with("here has 0.1 CPUs and 3072 MiB free"), "{busy}");
        let lent = why(Demand { revocable: true, ..demand }, "here").expect("it can wait");
        assert!(lent.ends_with("lends nothing: it learns"), "{lent}");
        assert!(why(demand, "there").expect("it can wait").contains("no node is called there"));
        let large = Size { cpus: 3.0, memory_mib: 2048 };
        assert!(why(Demand { least: large, ..demand }, "here").is_err());
        let away = AgentState { hostname: "away".into(), ..AgentState::default() };
        let unknown = explain_all(Demand { least: large, ..demand }, &[agent, away]);
        assert!(unknown.expect("it can wait").ends_with("away is not connected"));
    }
}
