//! Warns about standard input that was meant for a task and has not reached it.
//!
//! Passing it on unasked would swallow the input of a script's `while read` loop, as ssh does.

use std::io;
use std::os::fd::AsFd as _;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::stat::{SFlag, fstat};
use nix::unistd::{Whence, lseek};

use crate::output::{self, Output, Tone, paint};

pub(super) fn warn(hint: &str, output: Output) {
    if has_data() && !output.json {
        let text = format!("headroom: the task has not read this command's standard input; {hint}");
        output::note(paint(text, Tone::Attention, output.color_errors));
    }
}

fn has_data() -> bool {
    let stdin = io::stdin();
    let Ok(file) = fstat(&stdin) else { return false };
    match SFlag::from_bits_truncate(file.st_mode) & SFlag::S_IFMT {
        // A loop that reads it has moved on from its beginning.
        SFlag::S_IFREG => file.st_size > 0 && lseek(&stdin, 0, Whence::SeekCur) == Ok(0),
        SFlag::S_IFIFO => {
            let mut polled = [PollFd::new(stdin.as_fd(), PollFlags::POLLIN)];
            let _ = poll(&mut polled, PollTimeout::ZERO);
            polled[0].revents().is_some_and(|events| events.contains(PollFlags::POLLIN))
        }
        _ => false,
    }
}
