//! What callers see of tasks that are not theirs: everything but the command.

use crate::{containers::Command, tasks::View};
use headroom_allocator_core::authorize::Principal;
use headroom_server::users;
use std::{collections::BTreeMap, sync::Arc};

pub(super) fn seen_by(principal: &Principal, view: Arc<View>) -> Arc<View> {
    if *principal == Principal::Operator {
        return view;
    }
    let uid = principal.own_user().map(|user| user.uid);
    let mut seen = View::clone(&view);
    // Many tasks have the same user, and looking one up may be slow.
    let mut known = BTreeMap::new();
    for task in seen.tasks.iter_mut().chain(&mut seen.ended) {
        let user = task.user.clone().unwrap_or_default();
        let is_own = known
            .entry(user)
            .or_insert_with_key(|user| uid.is_some() && users::uid_of(user) == uid);
        if !*is_own {
            task.command = Command::Argv(Vec::new());
        }
    }
    Arc::new(seen)
}
