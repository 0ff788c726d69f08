//! Finds standard input that may be meant for a task, and would not reach it.
//!
//! Passing it on unasked would swallow the input of a script's `while read` loop, as ssh does.

use std::io;
use std::os::fd::AsFd as _;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::stat::{SFlag, fstat};
use nix::unistd::{Whence, lseek};

use crate::failure::Failure;

/// `hint`: how to pass it on.
pub(super) fn refusal(hint: &str) -> Failure {
    Failure::Call {
        action: "nothing was started",
        message: format!("the task would not get this command's standard input; {}", choices(hint)),
    }
}

pub(super) fn missed(task_id: &str, hint: &str) -> Failure {
    Failure::Call {
        action: "its result may be wrong",
        message: format!(
            "{task_id} was submitted without this command's standard input; {}",
            choices(hint)
        ),
    }
}

fn choices(hint: &str) -> String {
    format!("{hint}, and `< /dev/null` runs the task without it")
}

pub(super) fn has_data() -> bool {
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
