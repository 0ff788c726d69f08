//! Starts a child that uses this process's memory until it executes a program, as posix_spawn(3) does. A fork would
//! copy the page tables, and both processes would then fault on each page that they use.

use nix::{
    errno::Errno,
    sys::prctl::{get_dumpable, set_dumpable},
    unistd::Pid,
};
use std::ffi::{c_int, c_void};

const STACK_BYTES: usize = 96 << 10;

/// Returns when the child has executed a program or has exited. What `child` returns is its exit code.
///
/// # Safety
/// This process must have one thread and no signal handlers. `child` must change no memory but its stack, and so must
/// not allocate: it can be killed at any instruction.
pub unsafe fn vfork<F: Fn() -> c_int>(child: &F) -> Result<Pid, Errno> {
    extern "C" fn run<F: Fn() -> c_int>(child: *mut c_void) -> c_int {
        // SAFETY: this is the reference below, whose owner waits.
        unsafe { (*child.cast::<F>())() }
    }
    // The type aligns it.
    let mut stack = Vec::<u128>::with_capacity(STACK_BYTES / size_of::<u128>());
    let top = stack.spare_capacity_mut().as_mut_ptr_range().end.cast();
    let flags = libc::CLONE_VM | libc::CLONE_VFORK | libc::SIGCHLD;
    let argument = std::ptr::from_ref(child).cast_mut().cast();
    let was_dumpable = get_dumpable()?;
    // SAFETY: the stack and the closure outlive the child's use of them, because this process waits for that.
    let child = Errno::result(unsafe { libc::clone(run::<F>, top, flags, argument) });
    // The flag belongs to the memory, and the kernel clears it when the child changes its user.
    let _ = set_dumpable(was_dumpable);
    child.map(Pid::from_raw)
}
