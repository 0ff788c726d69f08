//! Tasks that have no place yet, and why.

use super::task_lookup::ambiguous;
use headroom_allocator_core::{
    frameworks::Framework,
    machine::State,
    seat::Seat,
    wants::{Wanted, Wants},
};
use headroom_allocator_service::convert::amounts::resources_out;
use headroom_proto::v1;
use headroom_types::time::Time;
use tonic::Status;

/// Waiting tasks are listed: at most.
const MAX_WAITING: usize = 1_000;
/// Maximum number of reasons in an answer. Every agent is examined for one.
const MAX_REASONS: usize = 20;

/// Those that have waited longest come first.
pub(super) fn waiting(state: &State, now: Time) -> Vec<v1::WaitingTask> {
    let of_seat = |(framework, seat): (&'_ Framework, &'_ Seat)| {
        let role = state.roles.get(seat.role).name.to_string();
        // Also those that have been offered a place: they are no tasks yet.
        let wants = seat.wanted.iter().flat_map(Wants::all);
        wants.map(|(name, want)| row(framework, &role, name, want, now)).collect::<Vec<_>>()
    };
    let mut rows: Vec<_> = seats(state).flat_map(of_seat).collect();
    rows.sort_by(|a, b| b.waited_ms.cmp(&a.waited_ms).then_with(|| a.name.cmp(&b.name)));
    rows.truncate(MAX_WAITING);
    for row in rows.iter_mut().take(MAX_REASONS) {
        row.reason = state.why(now, &row.name).map(|why| why.summary).unwrap_or_default();
    }
    rows
}

/// The waiting task called `name`. `framework` is an ID, a name, or empty.
pub(super) fn find_waiting(
    state: &State,
    name: &str,
    framework: &str,
    now: Time,
) -> Result<Option<v1::WaitingTask>, Status> {
    let meant = |of: &Framework| {
        framework.is_empty() || of.info.name == framework || of.id.to_string() == framework
    };
    let wants = seats(state).filter_map(|(of, seat)| {
        let want = seat.wanted.as_ref()?.get(name)?;
        meant(of).then_some((of, seat, want))
    });
    let found: Vec<_> = wants.collect();
    match found.as_slice() {
        [] => Ok(None),
        [(of, seat, want)] => {
            let role = state.roles.get(seat.role).name.to_string();
            Ok(Some(row(of, &role, name, want, now)))
        }
        several => Err(ambiguous(state, name, several.iter().map(|(of, ..)| of.id))),
    }
}

/// The roles of all connected frameworks.
fn seats(state: &State) -> impl Iterator<Item = (&Framework, &Seat)> {
    let connected = state.frameworks.values().filter(|framework| framework.connected);
    connected
        .flat_map(move |framework| state.seats.of(framework).map(move |seat| (framework, seat)))
}

fn row(framework: &Framework, role: &str, name: &str, want: &Wanted, now: Time) -> v1::WaitingTask {
    let waited_ms = now.since(want.since).as_millis();
    v1::WaitingTask {
        name: name.to_owned(),
        framework_id: framework.id.to_string(),
        framework_name: framework.info.name.clone(),
        role: role.to_owned(),
        resources: Some(resources_out(&want.request.named())),
        waited_ms: u64::try_from(waited_ms).unwrap_or(u64::MAX),
        reason: String::new(),
    }
}
