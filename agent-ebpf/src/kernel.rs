//! Reads the kernel's structs, at offsets that the agent found in BTF.
#![cfg(target_arch = "bpf")]

use aya_ebpf::Global;

use crate::offsets::{
    CGROUP_KN, CGROUP_SELF, CSET_CGROUP, CSS_CGROUP, IS_UNIFIED, KN_ID, TASK_CSET, TASK_GROUP,
    TASK_GROUP_CSS,
};

/// Loads the field at `offset`. The result is zero if `base` is null or invalid: the kernel handles
/// the fault.
///
/// # Safety
/// The verifier must know the type that `base` points to, and `T` must be the type of the field.
#[inline(always)]
pub(crate) unsafe fn load<T: Copy>(base: *const u8, offset: &Global<u32>) -> T {
    // SAFETY: the verifier checks offset and size against the struct, or rejects the program.
    unsafe { core::ptr::read_volatile(base.add(offset.load() as usize).cast::<T>()) }
}

/// A thread: a `struct task_struct *` and its PID.
#[derive(Clone, Copy)]
pub(crate) struct Task {
    pub(crate) task: *const u8,
    pub(crate) pid: u32,
}

impl Task {
    /// The thread's cgroup in the hierarchy in which the agent searches for owners.
    #[inline(always)]
    pub(crate) fn css(self) -> Css {
        // SAFETY: `css_set.dfl_cgrp` and `task_struct.sched_task_group` point to structs that contain a css.
        unsafe {
            if IS_UNIFIED.load() != 0 {
                let cgroup = load::<*const u8>(load(self.task, &TASK_CSET), &CSET_CGROUP);
                return Css::new(cgroup.add(CGROUP_SELF.load() as usize));
            }
            let group = load::<*const u8>(self.task, &TASK_GROUP);
            Css::new(group.add(TASK_GROUP_CSS.load() as usize))
        }
    }
}

/// A `struct cgroup_subsys_state`: the state of a cgroup in one controller.
#[derive(Clone, Copy)]
pub(crate) struct Css(*const u8);

impl Css {
    /// # Safety
    /// `pointer` must point to a `struct cgroup_subsys_state`.
    #[inline(always)]
    pub(crate) unsafe fn new(pointer: *const u8) -> Self {
        Self(pointer)
    }

    #[inline(always)]
    pub(crate) fn cgroup_id(self) -> u64 {
        // SAFETY: `self` points to a css, and its cgroup and kernfs node live as long as the css.
        unsafe {
            let cgroup = load::<*const u8>(self.0, &CSS_CGROUP);
            let node = load::<*const u8>(cgroup, &CGROUP_KN);
            load::<u64>(node, &KN_ID)
        }
    }

    #[inline(always)]
    pub(crate) fn parent(self) -> Self {
        // SAFETY: `self` points to a css. The root's parent is null, and loads from null return
        // zero.
        unsafe { Self(load::<*const u8>(self.0, &crate::offsets::CSS_PARENT)) }
    }

    /// The first value that `find` has for the ID of this cgroup or of an ancestor below the root.
    #[inline(always)]
    pub(crate) fn nearest(mut self, find: impl Fn(u64) -> Option<*const u32>) -> Option<u32> {
        const MAX_LEVELS: u32 = 8;
        const ROOT_ID: u64 = 1;
        for _ in 0..MAX_LEVELS {
            let id = self.cgroup_id();
            if id <= ROOT_ID {
                break;
            }
            if let Some(value) = find(id) {
                // SAFETY: the verifier checks that the value is in a map.
                return Some(unsafe { *value });
            }
            self = self.parent();
        }
        None
    }
}
