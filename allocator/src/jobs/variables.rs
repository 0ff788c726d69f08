//! Tells a launch its job, its node and its earlier starts (`JobTask.with_job_variables`).

use crate::job_table::JobTable;
use headroom_allocator_core::{command::Command, machine::State};
use headroom_proto::{
    jobs::{JOB_VARIABLE, NODE_VARIABLE, RESTARTS_VARIABLE},
    v1::TaskInfo,
};
use prost::Message as _;

/// Adds the variables to the launches of a command. If its offer is gone, the core refuses them anyway.
pub(super) fn add(state: &State, jobs: &JobTable, mut command: Command) -> Command {
    if let Command::Accept { caller, offers, actions, .. } = &mut command
        && let Some(number) = jobs.of_framework(caller.framework)
        && let Some(offer) = offers.first().and_then(|id| state.offers.get(*id))
    {
        for (launch, _) in &mut actions.launches {
            let Ok(mut task) = TaskInfo::decode(&*launch.payload) else { continue };
            let variables = [
                (JOB_VARIABLE, number.to_string()),
                (NODE_VARIABLE, offer.made.node.hostname.clone()),
                (RESTARTS_VARIABLE, jobs.starts_of(number, &launch.name).to_string()),
            ];
            let environment = &mut task.command.get_or_insert_default().environment;
            environment.extend(variables.map(|(name, value)| (name.to_owned(), value)));
            launch.payload = task.encode_to_vec();
        }
    }
    command
}
