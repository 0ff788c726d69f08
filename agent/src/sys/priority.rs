//! The nice value and the I/O priority of a thread. Thread 0 is the caller.

const WHO_THREAD: libc::c_int = 1;

/// `None`: the thread has exited.
pub(crate) fn io_priority(thread: i32) -> Option<libc::c_long> {
    // SAFETY: takes numbers only.
    let priority = unsafe { libc::syscall(libc::SYS_ioprio_get, WHO_THREAD, thread) };
    (priority >= 0).then_some(priority)
}

pub(crate) fn set_nice(thread: i32, nice: i32) {
    // SAFETY: takes numbers only.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, thread.cast_unsigned(), nice) };
}

pub(crate) fn set_io_priority(thread: i32, priority: libc::c_long) -> bool {
    // SAFETY: takes numbers only.
    unsafe { libc::syscall(libc::SYS_ioprio_set, WHO_THREAD, thread, priority) == 0 }
}
