//! The exported functions for cluster-wide locks. A lock needs no handle: it has a connection of
//! its own.
//!
//! `include/libcman.h` documents each function. [`ffi_call`] turns an error into -1 and `errno`.

use crate::{
    error::Result,
    ffi_call::{self, number_of, pointer_of},
    guard::guarded,
    handle_table::Table,
    lock::Lock,
    pointer::{Out, Text},
};
use cman_client::locks::LockName;
use rustix::io::Errno;
use std::ffi::{c_int, c_void};

static LOCKS: Table<Lock> = Table::new();

/// Looks up a lock, and runs a function with it that does not block.
fn with(lock: *mut c_void, what: impl FnOnce(&Lock) -> Result<c_int> + Copy) -> c_int {
    ffi_call::or_failed(guarded(|| what(&*LOCKS.find(number_of(lock))?)), -1)
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_lock_acquire(
    name: Text,
    timeout_ms: c_int,
    lock: Out<*mut c_void>,
) -> c_int {
    ffi_call::run(async move || {
        lock.require()?;
        let name = LockName::new(name.read(LockName::SIZE_MAX)?).map_err(|_| Errno::INVAL)?;
        if name.is_reserved() {
            return Err(Errno::INVAL);
        }
        let held = Lock::acquire(name, timeout_ms).await?;
        lock.put(pointer_of(LOCKS.add(held))).map(|()| 0)
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_lock_get_token(lock: *mut c_void, token: Out<u64>) -> c_int {
    with(lock, |lock| token.put(lock.token()).map(|()| 0))
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_lock_is_held(lock: *mut c_void) -> c_int {
    with(lock, |lock| Ok(lock.is_held().into()))
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_lock_get_fd(lock: *mut c_void) -> c_int {
    with(lock, |lock| Ok(lock.descriptor()))
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_lock_wait(lock: *mut c_void, timeout_ms: c_int) -> c_int {
    ffi_call::run(async move || Ok(LOCKS.find(number_of(lock))?.wait(timeout_ms).await))
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_lock_release(lock: *mut c_void) -> c_int {
    ffi_call::run(async move || {
        LOCKS.remove(number_of(lock))?.release().await;
        Ok(0)
    })
}
