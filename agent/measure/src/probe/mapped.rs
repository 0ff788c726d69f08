//! Access to an array map of the kernel through shared memory, without system calls.

use std::{io, marker::PhantomData, num::NonZeroUsize, os::fd::AsFd, ptr::NonNull};

use nix::sys::mman::{MapFlags, ProtFlags, mmap, munmap};

/// A `BPF_F_MMAPABLE` array of `T`.
pub(crate) struct Mapped<T> {
    address: NonNull<T>,
    bytes: NonZeroUsize,
    entries: usize,
    _rows: PhantomData<T>,
}

// SAFETY: the mapping is ordinary memory, not bound to a thread.
unsafe impl<T: Send> Send for Mapped<T> {}
// SAFETY: shared references only read, and every read is volatile.
unsafe impl<T: Sync> Sync for Mapped<T> {}

impl<T: Copy> Mapped<T> {
    /// Maps the first `entries` rows. The kernel aligns rows to 8 bytes.
    ///
    /// # Safety
    /// The map's values must be of type `T`, and every bit pattern must be a valid `T`.
    pub(crate) unsafe fn with_protection(
        map: impl AsFd,
        entries: usize,
        protection: ProtFlags,
    ) -> io::Result<Self> {
        const { assert!(size_of::<T>().is_multiple_of(8)) };
        let bytes = entries.checked_mul(size_of::<T>()).and_then(NonZeroUsize::new);
        let bytes = bytes.ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))?;
        // SAFETY: the kernel chooses the address, and checks the length against the map.
        let address = unsafe { mmap(None, bytes, protection, MapFlags::MAP_SHARED, map, 0)? };
        Ok(Self { address: address.cast(), bytes, entries, _rows: PhantomData })
    }

    /// Number of rows.
    pub(crate) fn len(&self) -> usize {
        self.entries
    }

    /// A pointer to a row. Read it with volatile operations, because the kernel writes at the same
    /// time.
    pub(crate) fn row(&self, index: usize) -> Option<*const T> {
        // SAFETY: the index is inside the mapping.
        (index < self.entries).then(|| unsafe { self.address.as_ptr().add(index).cast_const() })
    }

    /// Fills a row with zeros.
    ///
    /// # Safety
    /// The mapping must be writable.
    pub(crate) unsafe fn clear(&mut self, index: usize) {
        if let Some(row) = self.row(index) {
            // SAFETY: the row is in the mapping, and every bit pattern is a valid `T`.
            unsafe { row.cast_mut().write_volatile(std::mem::zeroed()) };
        }
    }

    /// A copy of a row. Each word is consistent, but words may be from different moments.
    pub(crate) fn copy(&self, index: usize) -> Option<T> {
        // SAFETY: `row` returns a pointer into the mapping, and every bit pattern is a valid `T`.
        self.row(index).map(|row| unsafe { row.read_volatile() })
    }
}

impl<T> Drop for Mapped<T> {
    fn drop(&mut self) {
        // SAFETY: this is the mapping created in `with_protection`, and no reference to it outlives `self`.
        let _ = unsafe { munmap(self.address.cast(), self.bytes.get()) };
    }
}
