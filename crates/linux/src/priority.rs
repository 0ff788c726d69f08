//! The nice value and the I/O priority of a thread. Thread 0 is the caller.

const WHO_THREAD: libc::c_int = 1;
pub const IO_CLASS_SHIFT: u32 = 13;
pub const IDLE_IO: libc::c_long = 3 << IO_CLASS_SHIFT;
/// The priority follows from the nice value.
pub const DEFAULT_IO: libc::c_long = 0;
pub const THIS_THREAD: i32 = 0;

/// `None`: the thread has exited.
pub fn io_priority(thread: i32) -> Option<libc::c_long> {
    // SAFETY: takes numbers only.
    let priority = unsafe { libc::syscall(libc::SYS_ioprio_get, WHO_THREAD, thread) };
    (priority >= 0).then_some(priority)
}

pub fn set_nice(thread: i32, nice: i32) {
    // SAFETY: takes numbers only.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, thread.cast_unsigned(), nice) };
}

pub fn set_io_priority(thread: i32, priority: libc::c_long) -> bool {
    // SAFETY: takes numbers only.
    unsafe { libc::syscall(libc::SYS_ioprio_set, WHO_THREAD, thread, priority) == 0 }
}

/// Puts the calling thread and its future children into the idle class. Every user may do that.
pub fn enter_idle_io_class() {
    set_io_priority(THIS_THREAD, IDLE_IO);
}

/// Runs `work` in the idle class.
pub fn in_idle_io_class<T>(work: impl FnOnce() -> T) -> T {
    let before = io_priority(THIS_THREAD).unwrap_or(DEFAULT_IO);
    set_io_priority(THIS_THREAD, IDLE_IO);
    let result = work();
    set_io_priority(THIS_THREAD, before);
    result
}
