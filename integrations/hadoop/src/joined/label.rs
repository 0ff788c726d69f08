//! The node label that keeps application masters off lent nodes.
//!
//! An application can fail with its master: YARN repeats none that is allowed one attempt, and Spark's master counts
//! preempted attempts too. The CapacityScheduler gives a non-exclusive label's nodes to all containers but masters.

use crate::error::YarnError;
use crate::label_step::{LABEL, LabelStep};
use crate::manager::{Manager, NodeLabel};
use crate::site::Site;

/// With these, a NodeManager has the label from its registration on.
pub(super) const NODE_MANAGER_PROPERTIES: [(&str, &str); 2] = [
    ("yarn.nodemanager.node-labels.provider", "config"),
    ("yarn.nodemanager.node-labels.provider.configured-node-partition", LABEL),
];
const CAPACITY_SCHEDULER: &str =
    "org.apache.hadoop.yarn.server.resourcemanager.scheduler.capacity.CapacityScheduler";
/// Properties of the ResourceManager, each with the value that is needed and with Hadoop's default.
const MANAGER_PROPERTIES: [(&str, &str, &str); 4] = [
    ("yarn.resourcemanager.scheduler.class", CAPACITY_SCHEDULER, CAPACITY_SCHEDULER),
    ("yarn.node-labels.enabled", "true", "false"),
    ("yarn.node-labels.configuration-type", "distributed", "centralized"),
    ("yarn.resourcemanager.node-labels.am.allow-non-exclusive-allocation", "false", "false"),
];

/// Asks the ResourceManager itself, because the team's folder may have only the settings of clients.
pub(super) async fn check(manager: &Manager) -> Result<(), YarnError> {
    let labels = manager.labels().await?;
    let steps = missing_steps(&manager.configuration().await?, &labels);
    if steps.is_empty() { Ok(()) } else { Err(YarnError::MastersOnLentNodes { steps }) }
}

fn missing_steps(configuration: &Site, labels: &[NodeLabel]) -> Vec<LabelStep> {
    let mut steps = Vec::new();
    for (property, value, default) in MANAGER_PROPERTIES {
        let actual = configuration.get(property);
        if !actual.as_deref().unwrap_or(default).eq_ignore_ascii_case(value) {
            steps.push(LabelStep::SetProperty { property, value });
        }
    }
    match labels.iter().find(|label| label.name == LABEL) {
        Some(label) if label.is_exclusive => {
            steps.extend([LabelStep::RemoveExclusiveLabel, LabelStep::AddLabel]);
        }
        Some(_) => {}
        None => steps.push(LabelStep::AddLabel),
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_that_would_let_masters_onto_lent_nodes_is_named() {
        let mut ready = Site::from_iter([
            ("yarn.node-labels.enabled", "TRUE"),
            ("yarn.node-labels.configuration-type", "distributed"),
        ]);
        let label = |is_exclusive| [NodeLabel { name: LABEL.into(), is_exclusive }];
        assert_eq!(missing_steps(&ready, &label(false)), []);
        assert_eq!(missing_steps(&ready, &[]), [LabelStep::AddLabel]);
        assert_eq!(
            missing_steps(&ready, &label(true)),
            [LabelStep::RemoveExclusiveLabel, LabelStep::AddLabel]
        );
        for (property, value, _) in MANAGER_PROPERTIES {
            ready.set(property, "other");
            let step = LabelStep::SetProperty { property, value };
            assert_eq!(missing_steps(&ready, &label(false)), [step]);
            ready.set(property, value);
        }
    }
}
