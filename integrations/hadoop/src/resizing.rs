//! Decides how much each NodeManager gives to containers. That is less than it holds while the
//! owners of lent resources need them, and nothing while the node takes no new work. Pure functions.

use headroom_proto::v1::{AgentStanding, AgentState};

use crate::capacity::{Capacity, Resize};
use crate::size::Size;
use crate::view::Node;

/// Time for containers to end by themselves before their memory is taken back.
const GRACE_MS: i64 = 20_000;
/// The ResourceManager ends no container, but starts none.
const NEVER: i64 = -1;

/// The changes that are due. `nodes` are sorted by age, the oldest first.
pub(crate) fn resizes(nodes: &[Node], agents: &[AgentState]) -> Vec<Resize> {
    agents.iter().flat_map(|agent| resizes_on(agent, nodes)).collect()
}

fn resizes_on(agent: &AgentState, nodes: &[Node]) -> Vec<Resize> {
    let mut missing = missing(agent);
    // The youngest first, as the agent does when it must end lent tasks.
    let here = nodes.iter().rev().filter(|node| node.agent_id == agent.agent_id);
    let resize = |node: &Node| {
        if agent.standing() != AgentStanding::Active {
            // Its containers may end by themselves.
            return resize(node, Capacity::default(), false);
        }
        if !node.revocable || missing == Size::default() {
            return resize(node, Capacity::of(node.size), false);
        }
        let left = node.size.minus(missing);
        missing = missing.minus(node.size);
        resize(node, Capacity::of(left).rounded(), true)
    };
    here.filter_map(resize).collect()
}

/// What lent tasks hold beyond what the node could lend now.
fn missing(agent: &AgentState) -> Size {
    let Some(forecast) = &agent.forecast else { return Size::default() };
    let peak = Size {
        cpus: forecast.cpus.unwrap_or_default(),
        memory_mib: forecast.memory_mib.unwrap_or_default() as u64,
    };
    let idle = Size::of(agent.total.as_ref()).minus(peak);
    // A node also lends what no task has requested, whatever its forecast is.
    let beyond_forecast = Size::of(agent.total_lendable.as_ref()).minus(idle);
    Size::of(agent.revocable.as_ref()).minus(idle).minus(beyond_forecast)
}

fn resize(node: &Node, capacity: Capacity, ends_containers: bool) -> Option<Resize> {
    let yarn = node.yarn.as_ref()?;
    // The ResourceManager sizes a NodeManager that its administrator drains.
    if yarn.capacity() == capacity || yarn.state == "DECOMMISSIONING" {
        return None;
    }
    // CPUs come back by throttling alone, and memory only with the end of containers.
    let is_full = yarn.used_mib > capacity.memory_mib as i64;
    Some(Resize {
        task_id: node.task_id.clone(),
        node_id: yarn.id.clone(),
        capacity,
        timeout_ms: if ends_containers && is_full { GRACE_MS } else { NEVER },
    })
}

#[cfg(test)]
mod tests {
    use headroom_proto::v1::{Resources, Usage};

    use super::*;
    use crate::manager::YarnNode;

    /// Two lent nodes with 2 CPUs and 4 GiB each. Containers use 3 GiB of that.
    fn nodes() -> [Node; 2] {
        ["old", "new"].map(|name| Node {
            task_id: name.into(),
            agent_id: "a".into(),
            size: Size { cpus: 2.0, memory_mib: 4096 },
            revocable: true,
            yarn: Some(YarnNode {
                id: format!("{name}:1"),
                used_mib: 3072,
                available_mib: 512,
                used_virtual_cores: 3,
                available_virtual_cores: 1,
                ..YarnNode::default()
            }),
            ..Node::default()
        })
    }

    fn agent(forecast_cpus: f64, forecast_mib: f64) -> AgentState {
        let resources =
            |cpus, memory_mib| Some(Resources { cpus, memory_mib, ..Resources::default() });
        AgentState {
            agent_id: "a".into(),
            total: resources(8.0, 16384.0),
            revocable: resources(4.0, 8192.0),
            forecast: Some(Usage { cpus: Some(forecast_cpus), memory_mib: Some(forecast_mib) }),
            standing: AgentStanding::Active.into(),
            ..AgentState::default()
        }
    }

    #[test]
    fn the_youngest_shrinks_first_and_only_as_far_as_needed() {
        assert!(resizes(&nodes(), &[agent(4.0, 8192.0)]).is_empty());
        let resizes = resizes(&nodes(), &[agent(5.0, 9216.0)]);
        let [resize] = &resizes[..] else { panic!("{resizes:?}") };
        assert_eq!((&*resize.node_id, resize.timeout_ms), ("new:1", GRACE_MS));
        assert_eq!(resize.capacity, Capacity { memory_mib: 2560, virtual_cores: 3 });
    }

    #[test]
    fn nothing_shrinks_while_the_node_lends_beyond_its_forecast() {
        let agent = agent(8.0, 16384.0);
        let total_lendable = agent.revocable.clone();
        assert!(resizes(&nodes(), &[AgentState { total_lendable, ..agent }]).is_empty());
    }

    #[test]
    fn missing_cpus_end_no_container() {
        let resizes = resizes(&nodes(), &[agent(6.5, 8192.0)]);
        let changes = resizes.iter().map(|it| (it.capacity.virtual_cores, it.timeout_ms));
        assert_eq!(changes.collect::<Vec<_>>(), [(3, NEVER), (3, NEVER)]);
    }

    #[test]
    fn a_node_that_takes_no_work_starts_no_containers() {
        let standing = AgentStanding::Deactivated.into();
        let resizes = resizes(&nodes(), &[AgentState { standing, ..agent(4.0, 8192.0) }]);
        assert_eq!(resizes.len(), 2);
        for resize in resizes {
            assert_eq!((resize.capacity, resize.timeout_ms), (Capacity::default(), NEVER));
        }
    }
}
