//! Lets a thread log without waiting for the disk, or for a reader of stderr.

use std::{
    cell::OnceCell,
    io::{self, Write},
    sync::mpsc::{SyncSender, sync_channel},
    thread,
};

/// Maximum number of lines that wait. Further ones are dropped.
const MAX_LINES: usize = 1_024;

type WriteLine = fn(&[u8]) -> io::Result<()>;

thread_local! {
    static QUEUE: OnceCell<SyncSender<(WriteLine, Vec<u8>)>> = const { OnceCell::new() };
}

/// From now on, another thread writes what this one logs. If none can be started, nothing changes.
pub fn never_block_this_thread() {
    let (queue, lines) = sync_channel::<(WriteLine, Vec<u8>)>(MAX_LINES);
    let write = move || lines.into_iter().for_each(|(write, line)| _ = write(&line));
    if thread::Builder::new().name("headroom-log".to_owned()).spawn(write).is_ok() {
        QUEUE.with(|own| _ = own.set(queue));
    }
}

/// Takes one whole line at each call, as `tracing` writes them.
pub(super) struct Writer(pub(super) WriteLine);

impl Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let queued =
            QUEUE.try_with(|own| own.get().map(|it| _ = it.try_send((self.0, line.to_vec()))));
        if queued.ok().flatten().is_none() {
            self.0(line)?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_hangs_does_not_stop_the_thread() {
        let mut writer = Writer(|_| {
            loop {
                thread::park();
            }
        });
        never_block_this_thread();
        for _ in 0..2 * MAX_LINES {
            assert_eq!(writer.write(b"a line\n").ok(), Some(7));
        }
    }
}
