//! Handles the signals that end a command.

use std::future::pending;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

use crate::failure::Failure;

/// After this many signals, the process exits at once.
const IMPATIENT: u32 = 3;
/// Capacity of the queue. Further signals at the same moment are dropped.
const QUEUE: usize = 8;

/// The signals that ask for the end.
const ENDING: [fn() -> SignalKind; 4] =
    [SignalKind::interrupt, SignalKind::terminate, SignalKind::hangup, SignalKind::quit];

/// Handles the signals that ask for the end, unless they are ignored, so that `nohup` and a script's `&`
/// keep their usual effect.
#[derive(Debug)]
pub(crate) struct Signals {
    heard: mpsc::Receiver<i32>,
}

/// Resolves to the number of the third signal, even while a call hangs.
pub(crate) type ThirdSignal = oneshot::Receiver<i32>;

impl Signals {
    pub(crate) fn listen() -> Result<(Self, ThirdSignal), Failure> {
        let ignored = ignored_signals();
        let listen = |kind: SignalKind| {
            if ignored >> (kind.as_raw_value() - 1) & 1 == 1 {
                return Ok(None);
            }
            let listening = signal(kind).map(Some);
            listening
                .map_err(|source| Failure::Io { action: "cannot install signal handlers", source })
        };
        let (gather, mut gathered) = mpsc::channel(QUEUE);
        for kind in ENDING.map(|kind| kind()) {
            let Some(mut source) = listen(kind)? else { continue };
            let gather = gather.clone();
            tokio::spawn(async move {
                while source.recv().await.is_some() {
                    gather.send(kind.as_raw_value()).await.ok();
                }
            });
        }
        let (tell, heard) = mpsc::channel(QUEUE);
        let (force_exit, third_signal) = oneshot::channel();
        tokio::spawn(async move {
            // Keeps the channel open though all signals are ignored.
            let _gather = gather;
            let (mut force_exit, mut count) = (Some(force_exit), 0);
            while let Some(signal) = gathered.recv().await {
                count += 1;
                // A full queue contains enough signals.
                tell.try_send(signal).ok();
                if count == IMPATIENT
                    && let Some(tell) = force_exit.take()
                {
                    tell.send(signal).ok();
                }
            }
        });
        Ok((Signals { heard }, third_signal))
    }

    /// Waits for the next signal and returns its number.
    pub(crate) async fn next(&mut self) -> i32 {
        match self.heard.recv().await {
            Some(signal) => signal,
            None => pending().await,
        }
    }
}

/// The bits of SigIgn (proc_pid_status(5)); zero if the file can't be read.
fn ignored_signals() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let bits = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    bits.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ignored_ones_are_read() {
        // Rust's runtime ignores SIGPIPE (13) in every program.
        assert_eq!(ignored_signals() >> 12 & 1, 1);
    }
}
