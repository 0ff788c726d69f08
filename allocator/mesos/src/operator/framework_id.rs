//! The ids by which operators know frameworks: their own, if they chose one.

use headroom_allocator_core::command::FrameworkInfo;
use headroom_allocator_service::state::history::History;
use headroom_types::ids::FrameworkId;
use std::sync::Arc;

/// The id of a framework that described itself so.
pub(super) fn id_of(id: FrameworkId, info: &FrameworkInfo) -> Arc<str> {
    if info.given_id.is_empty() { id.to_string().into() } else { info.given_id.as_str().into() }
}

/// The id of a framework that may have ended.
pub(super) fn shown_id(history: &History, id: FrameworkId) -> Arc<str> {
    let ended = || history.ended_frameworks().find(|ended| ended.id == id);
    let known = history.framework(id).or_else(|| ended().map(|ended| &ended.known));
    known.map_or_else(|| id.to_string().into(), |known| id_of(id, &known.info))
}
