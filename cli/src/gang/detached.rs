//! `headroom gang --detach`: the allocator starts the tasks, and this command leaves.

use headroom_proto::v1::JobGang;

use super::args::GangArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::Output;
use crate::run::plan::Plan;
use crate::run::queued;

pub(super) async fn run(
    mut plan: Plan,
    args: &GangArgs,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    let job = plan.start_again(false, 0);
    let (terms, max_restarts) = (Some(args.terms()), args.max_restarts);
    job.gang = Some(JobGang { terms, max_restarts, ..JobGang::default() });
    for one in &mut job.tasks {
        (one.first_index, one.last_index) = (Some(0), Some(args.size - 1));
    }
    queued::hand_over(plan, Vec::new(), "", client, output).await
}
