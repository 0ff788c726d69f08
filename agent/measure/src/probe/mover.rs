//! Moves threads of guaranteed tasks that wait for a CPU while lent work has another one, and visits CPUs
//! where lent work goes on although somebody else waits: then the scheduler picks again.
//!
//! The kernel program finds them (agent-ebpf/src/waiting.rs). A thread moves when it may no longer use
//! its CPU. So its affinity is narrowed to the new CPU and widened again at once.

use std::{
    fs, io,
    os::fd::AsFd as _,
    thread::{self, JoinHandle},
};

use aya::{
    Btf, Ebpf,
    maps::{Array, MapData, RingBuf},
    programs::tp_btf::BtfTracePointLinkId,
};
use headroom_agent_ebpf::Move;
use nix::{
    sched::{CpuSet, sched_getaffinity, sched_setaffinity},
    sys::prctl,
    unistd::Pid,
};

use super::{
    error::LoadError,
    interrupt::{come_first, stay_on},
    listener::{Listener, Stop},
    object,
};

/// Names of programs in the object, and of their tracepoints.
const FINDER: &str = "sched_wakeup";
const PREPARER: &str = "task_rename";
const MAP: &str = "MOVES";
/// 1 in its only row lets the programs note waiting threads.
const SWITCH: &str = "SEARCHES";
/// The first PID namespace's link in /proc. Its inode number is fixed (`PROC_PID_INIT_INO`).
pub(super) const FIRST_PID_NAMESPACE: &str = "pid:[4026531836]";

/// The thread that moves others. Dropping this ends it, and [`Self::stop`] also waits for its end.
pub(crate) struct Mover {
    stop: Stop,
    thread: JoinHandle<()>,
    /// While the kernel program looks for waiting threads.
    link: Option<BtfTracePointLinkId>,
}

impl Mover {
    pub(crate) fn start(ebpf: &mut Ebpf, btf: &Btf, cpus: usize) -> Result<Self, LoadError> {
        if fs::read_link("/proc/self/ns/pid")?.as_os_str() != FIRST_PID_NAMESPACE {
            return Err(LoadError::OtherPids);
        }
        prepare_timers(ebpf, btf, cpus)?;
        object::program(ebpf, FINDER)?.load(FINDER, btf).map_err(object::from_program)?;
        let orders = object::take_map::<RingBuf<_>>(ebpf, MAP)?;
        let stop = Stop::new()?;
        let listener = stop.listener();
        let thread = thread::Builder::new().name("mover".to_owned());
        let thread = thread.spawn(move || run(&listener, orders))?;
        Ok(Self { stop, thread, link: None })
    }

    /// Ends the thread after its current move. If the process ended in the middle of one, the moved
    /// thread would stay on one CPU for ever.
    pub(crate) fn stop(self) {
        drop(self.stop);
        // It fails if the thread has panicked, and then it moves nobody.
        let _ = self.thread.join();
    }

    /// Switches the search for waiting threads on or off. It costs time at each wake-up, so it runs
    /// only beside lent work.
    pub(crate) fn search(&mut self, ebpf: &mut Ebpf, on: bool) -> Result<(), LoadError> {
        if on == self.link.is_some() {
            return Ok(());
        }
        let switch = ebpf.map_mut(SWITCH).ok_or_else(|| missing(SWITCH))?;
        let mut switch = Array::<_, u32>::try_from(switch).map_err(|_| missing(SWITCH))?;
        switch.set(0, u32::from(on), 0).map_err(io::Error::other)?;
        let program = object::program(ebpf, FINDER)?;
        match self.link.take() {
            Some(link) => program.detach(link).map_err(object::from_program)?,
            None => self.link = Some(program.attach().map_err(object::from_program)?),
        }
        Ok(())
    }

    /// How many threads were moved.
    #[cfg(test)]
    pub(crate) fn moves(&self) -> u64 {
        self.stop.handled()
    }
}

fn missing(map: &str) -> LoadError {
    LoadError::Missing { name: format!("map {map}") }
}

/// Runs until it is stopped.
fn run(listener: &Listener, mut orders: RingBuf<MapData>) {
    let (Ok(everywhere), Ok(())) = (sched_getaffinity(Pid::from_raw(0)), come_first()) else {
        return;
    };
    while listener.wait(orders.as_fd()) {
        while let Some(order) = orders.next() {
            let Some(Move { pid, cpu }) = read(&order) else { return };
            if pid == 0 {
                let _ = stay_on(cpu as usize);
                continue;
            }
            // It fails if the thread has ended.
            if move_thread(Pid::from_raw(pid as i32), cpu as usize, &everywhere).is_ok() {
                listener.count();
            }
        }
    }
}

fn read(order: &[u8]) -> Option<Move> {
    let (pid, cpu) = order.split_at_checked(size_of::<u32>())?;
    let number = |bytes: &[u8]| bytes.try_into().ok().map(u32::from_ne_bytes);
    Some(Move { pid: number(pid)?, cpu: number(cpu)? })
}

/// Moves a thread, unless it has chosen its CPUs. This thread goes to the new CPU first, and comes
/// before all others there. So the moved one cannot run before it is free again: it could change its
/// affinity, or start a process that would stay on this CPU.
fn move_thread(thread: Pid, cpu: usize, everywhere: &CpuSet) -> io::Result<()> {
    stay_on(cpu)?;
    if sched_getaffinity(thread)? != *everywhere {
        return Ok(());
    }
    let mut only = CpuSet::new();
    only.set(cpu)?;
    sched_setaffinity(thread, &only)?;
    Ok(sched_setaffinity(thread, everywhere)?)
}

/// Renames a thread on each CPU, which makes the kernel program prepare the timer there.
fn prepare_timers(ebpf: &mut Ebpf, btf: &Btf, cpus: usize) -> Result<(), LoadError> {
    object::attach(ebpf, PREPARER, PREPARER, btf)?;
    let on_all = || {
        come_first()?;
        // CPUs that are offline have no threads to move.
        for _ in (0..cpus).filter(|cpu| stay_on(*cpu).is_ok()) {
            prctl::set_name(c"mover").map_err(io::Error::from)?;
        }
        Ok(())
    };
    let prepared = thread::scope(|scope| scope.spawn(on_all).join());
    object::program(ebpf, PREPARER)?.unload().map_err(object::from_program)?;
    prepared.unwrap_or_else(|_| Err(io::Error::other("a thread panicked").into()))
}
