//! An output that all attempts of a task write to. Only the latest one does: it repeats whatever an earlier one has not
//! written yet.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::repeated_output::{Position, Written};
use super::stdout_file::FileStart;
use crate::log_reader::OutputSink;

#[derive(Clone, Debug)]
pub(super) struct SharedOutput(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    sink: OutputSink,
    written: Written,
    /// Set if what was written can be taken back.
    file_start: Option<FileStart>,
    /// The number of the latest attempt, and its position.
    attempt: usize,
    position: Position,
}

impl SharedOutput {
    pub(super) fn new(sink: OutputSink) -> Self {
        let file_start = if sink.has_prefix() { None } else { FileStart::here() };
        let state = State {
            sink,
            written: Written::default(),
            file_start,
            attempt: 0,
            position: Position::default(),
        };
        Self(Arc::new(Mutex::new(state)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the next bytes of the attempt with this number. Later attempts have higher ones.
    pub(super) fn write(&self, attempt: usize, data: &[u8]) -> io::Result<()> {
        let state = &mut *self.state();
        if attempt < state.attempt {
            return Ok(());
        }
        if attempt > state.attempt {
            state.attempt = attempt;
            state.position = Position::default();
            if let Some(start) = state.file_start
                && state.written.bytes > 0
                && start.take_back(state.written.bytes)?
            {
                state.written = Written::default();
            }
        }
        state.sink.write(state.position.advance(&mut state.written, data))
    }

    /// Writes an incomplete last line. No attempt goes on with it any more.
    pub(super) fn finish(&self) -> io::Result<()> {
        self.state().sink.finish()
    }

    /// Whether it has bytes that its latest attempt has not written.
    pub(super) fn is_mixed(&self) -> bool {
        let state = self.state();
        !state.position.has_written_own_output(&state.written)
    }
}
