//! Converts the job engine's errors to those of a call.

use headroom_jobs::engine::ResolveError;
use tonic::Status;

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
pub fn unresolved(error: ResolveError) -> Status {
    match error {
        ResolveError::Unknown(_) => Status::not_found(error.to_string()),
        ResolveError::OfOther { .. } => Status::failed_precondition(error.to_string()),
        ResolveError::Ambiguous { .. } => Status::invalid_argument(error.to_string()),
    }
}
