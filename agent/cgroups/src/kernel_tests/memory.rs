//! The limit on page cache, and the mark of a preemption.

use super::{Own, spawn_in};
use crate::{CacheLimit, Class, LimitValue};

const MIB: u64 = 1 << 20;

#[test]
fn lent_cache_is_dropped_and_only_the_agents_own_limit_is_cleared() {
    let Some(own) = Own::any() else { return };
    // Not in /tmp, which may be a tmpfs.
    let file = tempfile::NamedTempFile::new_in("/var/tmp").expect("a file");
    file.as_file().set_len(96 * MIB).expect("a hole");
    let task = own.0.container(Class::Revocable, "reader").expect("a cgroup");
    let read = format!("exec cat {} > /dev/null", file.path().display());
    assert!(spawn_in(&task, &read).wait().expect("its exit").success());
    let limit = CacheLimit::open(&own.0.revocable()).expect("its files");
    let cache_mib = || limit.usage().expect("its usage").cache_bytes / MIB;
    assert!(cache_mib() > 64, "{:?}", limit.usage());

    let ceiling = LimitValue::Foreign(512 * MIB);
    limit.set(ceiling).expect("the operator's limit");
    limit.trim(32 * MIB).expect("trimmed");
    assert!((16..40).contains(&cache_mib()), "{:?}", limit.usage());
    limit.clear().expect("nothing to clear");
    assert_eq!(limit.value().ok(), Some(ceiling));

    limit.set(LimitValue::Own(8 * MIB)).expect("the agent's limit");
    assert!(cache_mib() < 16, "{:?}", limit.usage());
    let next_agent = CacheLimit::open(&own.0.revocable()).expect("its files");
    next_agent.clear().expect("cleared");
    assert_eq!(limit.value().ok(), Some(ceiling));
}

#[test]
fn a_container_is_either_preempted_or_promoted() {
    for own in [Own::any(), Own::v1()].into_iter().flatten() {
        let task = own.0.container(Class::Revocable, "task").expect("a cgroup");
        assert!(task.mark_promoted() && task.mark_promoted());
        assert!(!task.mark_preempted("no memory").expect("a mark") && task.preemption().is_none());
        task.unmark_promoted();
        assert!(task.mark_preempted("no memory").expect("a mark") && !task.mark_promoted());
        task.unmark_promoted();
        assert_eq!(task.preemption().as_deref(), Some("no memory"));
    }
}
