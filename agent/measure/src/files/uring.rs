//! Reads a batch of files with a single io_uring submission.

use std::io;
use std::mem;
use std::os::fd::RawFd;

use io_uring::{IoUring, opcode, types};

/// Maximum size of a file. This suffices for an io.stat with about 150 devices.
pub const BUFFER_BYTES: usize = 16 << 10;
/// Number of files in one submission. Larger batches take several. All buffers together take 1 MiB.
pub(super) const BATCH_FILES: usize = 64;

/// An io_uring instance with room for `entries` reads.
pub(super) struct Ring {
    ring: IoUring,
    entries: usize,
}

impl Ring {
    /// Creates a ring. This fails if `kernel.io_uring_disabled` or a seccomp profile forbids it.
    pub(super) fn new(entries: u32) -> io::Result<Ring> {
        Ok(Ring { ring: IoUring::new(entries)?, entries: entries as usize })
    }

    /// Reads the start of each file into its part of `buffer` (`size` bytes each). Stores a length
    /// or a negative error number for each in `answers`.
    ///
    /// After an error the answers are undefined, `buffer` has been replaced, and the ring must not
    /// be used again.
    pub(super) fn read(
        &mut self,
        fds: &[RawFd],
        buffer: &mut Vec<u8>,
        size: usize,
        answers: &mut [i32],
    ) -> io::Result<()> {
        let fits = fds.len() <= self.entries
            && answers.len() >= fds.len()
            && buffer.len() >= fds.len() * size;
        if !fits {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the batch is too big"));
        }
        let done = self.submit(fds, buffer, size).and_then(|()| self.wait(fds.len(), answers));
        if done.is_err() {
            // The kernel may still write into the old buffer, so it is leaked.
            let fresh = vec![0; buffer.len()];
            mem::forget(mem::replace(buffer, fresh));
        }
        done
    }

    fn submit(&mut self, fds: &[RawFd], buffer: &mut [u8], size: usize) -> io::Result<()> {
        let mut submission = self.ring.submission();
        for (index, (fd, part)) in fds.iter().zip(buffer.chunks_exact_mut(size)).enumerate() {
            let read = opcode::Read::new(types::Fd(*fd), part.as_mut_ptr(), size as u32)
                .offset(0)
                .build()
                .user_data(index as u64);
            // SAFETY: the buffer stays valid until the kernel has completed the read. `read` waits
            // for all completions, and leaks the buffer if that fails.
            unsafe { submission.push(&read) }
                .map_err(|_| io::Error::other("the submission queue is full"))?;
        }
        Ok(())
    }

    fn wait(&mut self, count: usize, answers: &mut [i32]) -> io::Result<()> {
        let mut seen = 0;
        while seen < count {
            match self.ring.submit_and_wait(count - seen) {
                Ok(_) => {}
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
            for completion in self.ring.completion() {
                if let Some(answer) = answers.get_mut(completion.user_data() as usize) {
                    *answer = completion.result();
                }
                seen += 1;
            }
        }
        Ok(())
    }
}
