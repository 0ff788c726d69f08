//! Jobs belong to a name, so whoever gets a name gets those of its earlier holder.

use headroom_allocator_core::names::shell_word;
use headroom_proto::v1::ListJobsRequest;

use crate::client::Client;
use crate::job_client;
use crate::output::note;

const MAX_COUNTED_JOBS: usize = 10_000;

/// Says what the holder of a new key or token for `name` inherits, if anything.
pub(crate) async fn warn(name: &str, client: &Client) {
    let request =
        ListJobsRequest { all: true, owner: name.to_owned(), ..ListJobsRequest::default() };
    let (mut jobs, has_more) = match job_client::list(client, request, MAX_COUNTED_JOBS).await {
        Ok(listed) => listed,
        Err(failure) => return note(format_args!("cannot tell what {name} inherits: {failure}")),
    };
    jobs.retain(|job| job.principal == name);
    let finished = jobs.iter().filter(|job| job.state().is_final()).count();
    let live = jobs.len() - finished;
    let at_least = if has_more { "at least " } else { "" };
    let word = shell_word(name);
    if live > 0 {
        note(format_args!(
            "warning: {name} inherits {at_least}{live} live job(s) of that name, whose waiting tasks can start now; \
             `headroom job cancel --owner {word}` cancels them"
        ));
    }
    if finished > 0 {
        note(format_args!(
            "warning: {name} inherits the logs and results of {at_least}{finished} finished job(s) of that name; \
             `headroom job list --all --owner {word}` lists them. Give another person another name"
        ));
    }
}
