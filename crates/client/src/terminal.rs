//! The terminal of a command that stands for a process in a task.

use crossterm::terminal;
use headroom_proto::v1::TerminalSize;

/// For a command whose output goes to no terminal.
const USUAL_SIZE: (u16, u16) = (80, 24);

/// While it lives, every key goes to the task, also Ctrl-C.
#[derive(Debug)]
pub struct RawMode(());

impl RawMode {
    /// `None`: this process has no terminal.
    #[must_use]
    pub fn enable() -> Option<Self> {
        terminal::enable_raw_mode().ok().map(Self)
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        let _ = terminal::disable_raw_mode();
    }
}

#[must_use]
pub fn size() -> TerminalSize {
    let own = terminal::window_size().ok().map(|size| (size.columns, size.rows));
    let (columns, rows) = own.filter(|(columns, _)| *columns > 0).unwrap_or(USUAL_SIZE);
    TerminalSize { columns: columns.into(), rows: rows.into() }
}
