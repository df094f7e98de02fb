//! Memory that processes share through a file.

use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};
use std::{
    io,
    os::fd::AsFd,
    ptr::{self, NonNull},
    sync::atomic::AtomicU64,
};

/// The first `SIZE` bytes of a file. Dropping it removes the mapping.
#[derive(Debug)]
pub(crate) struct Mapping<const SIZE: usize>(NonNull<u8>);

// SAFETY: the mapping belongs to the process and not to a thread. Safe code reaches only atomic
// words through it.
unsafe impl<const SIZE: usize> Send for Mapping<SIZE> {}
// SAFETY: as above.
unsafe impl<const SIZE: usize> Sync for Mapping<SIZE> {}

impl<const SIZE: usize> Mapping<SIZE> {
    /// The file must have this length. It is sealed, or only trusted processes can shorten it.
    pub(crate) fn new(file: impl AsFd, access: ProtFlags) -> io::Result<Self> {
        // SAFETY: needed to share memory with other processes. The kernel chooses the address, so
        // no other mapping is replaced.
        let place = unsafe { mmap(ptr::null_mut(), SIZE, access, MapFlags::SHARED, file, 0) }?;
        NonNull::new(place.cast()).map(Self).ok_or_else(|| io::ErrorKind::Other.into())
    }

    /// The address of the byte at this offset.
    pub(crate) const fn byte(&self, at: usize) -> *mut u8 {
        self.0.as_ptr().wrapping_add(at)
    }

    /// The word at this offset.
    pub(crate) const fn word(&self, at: usize) -> &AtomicU64 {
        assert!(at < SIZE && at.is_multiple_of(8), "a word of the mapping");
        // SAFETY: the word is aligned, and mapped until `self` is dropped. All processes use atomic
        // operations for it.
        unsafe { AtomicU64::from_ptr(self.byte(at).cast()) }
    }
}

impl<const SIZE: usize> Drop for Mapping<SIZE> {
    fn drop(&mut self) {
        // SAFETY: `new` mapped it with this length, and no reference outlives `self`.
        let _cannot_fail = unsafe { munmap(self.0.as_ptr().cast(), SIZE) };
    }
}
