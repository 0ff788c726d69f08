//! Converts the results of tasks' checks.

use headroom_allocator_core::tasks::CheckResult;
use headroom_proto::v1::{self, check_status::Kind as Found};

pub(super) use headroom_server::wire::result_out;

pub(super) fn result_in(status: v1::CheckStatus) -> Option<CheckResult> {
    Some(match status.kind? {
        Found::Command(found) => CheckResult::Command(found.exit_code),
        Found::Http(found) => CheckResult::Http(found.status_code),
        Found::Tcp(found) => CheckResult::Tcp(found.succeeded),
    })
}
