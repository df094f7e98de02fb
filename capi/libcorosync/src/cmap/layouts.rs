//! The C structures of corosync's `cmap.h`.

use cman_client::ipc::corosync::KeyValue;
use std::{
    ffi::{c_char, c_int, c_void},
    mem::offset_of,
    ptr,
};

/// `struct cmap_notify_value`
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct NotifyValue {
    kind: c_int,
    len: usize,
    data: *const c_void,
}

impl NotifyValue {
    /// Points to the memory of a value. The system's allocator aligns it for all types.
    pub(super) fn of(value: &KeyValue) -> Self {
        let KeyValue { kind, bytes } = value;
        let data = if bytes.is_empty() { ptr::null() } else { bytes.as_ptr().cast() };
        Self { kind: c_int::from(*kind), len: bytes.len(), data }
    }
}

/// `cmap_notify_fn_t`
pub(crate) type Notify = unsafe extern "C-unwind" fn(
    u64,
    u64,
    i32,
    *const c_char,
    NotifyValue,
    NotifyValue,
    *mut c_void,
);

const _: () = {
    assert!(size_of::<NotifyValue>() == 24);
    assert!(offset_of!(NotifyValue, len) == 8 && offset_of!(NotifyValue, data) == 16);
};
