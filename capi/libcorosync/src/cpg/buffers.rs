//! The "zero-copy" buffers of `cpg_zcb_alloc`, in which a program prepares its messages. corosync
//! shares them with its daemon. Here they are ordinary memory, so that programs in containers need
//! no shared file system.

use crate::error::{Error, Result};
use bytes::Bytes;
use std::{collections::BTreeMap, ffi::c_void};

/// The buffers of a handle, by address.
#[derive(Debug, Default)]
pub(super) struct Buffers(BTreeMap<usize, Box<[u64]>>);

impl Buffers {
    /// Allocates at least `size` bytes.
    pub(super) fn allocate(&mut self, size: usize) -> Result<*mut c_void> {
        let mut words = Vec::new();
        let len = size.div_ceil(size_of::<u64>()).max(1);
        words.try_reserve_exact(len).map_err(|_| Error::NO_MEMORY)?;
        words.resize(len, 0);
        let mut buffer = words.into_boxed_slice();
        let address: *mut c_void = buffer.as_mut_ptr().cast();
        self.0.insert(address.addr(), buffer);
        Ok(address)
    }

    /// Frees a buffer.
    pub(super) fn free(&mut self, address: *const c_void) -> Result<()> {
        self.0.remove(&address.addr()).map(drop).ok_or(Error::INVALID_PARAM)
    }

    /// Copies the first `size` bytes of a buffer.
    pub(super) fn copy(&self, address: *const c_void, size: usize) -> Result<Bytes> {
        let buffer = self.0.get(&address.addr()).ok_or(Error::INVALID_PARAM)?;
        if size > size_of_val::<[u64]>(buffer) {
            return Err(Error::INVALID_PARAM);
        }
        // SAFETY: the buffer has that many bytes. The program writes to them through the pointer
        // that it received, not while it sends them.
        let bytes = unsafe { std::slice::from_raw_parts(address.cast::<u8>(), size) };
        Ok(Bytes::copy_from_slice(bytes))
    }
}
