//! The C structures and callback types of corosync's `quorum.h`, which also names their parameters.

use crate::ring_id::RingId;
use std::{ffi::c_int, mem::offset_of};

pub(crate) type QuorumNotifyV0 = unsafe extern "C-unwind" fn(u64, u32, u64, u32, *mut u32);
pub(crate) type QuorumNotify = unsafe extern "C-unwind" fn(u64, u32, RingId, u32, *const u32);
pub(crate) type NodelistNotify =
    unsafe extern "C-unwind" fn(u64, RingId, u32, *const u32, u32, *const u32, u32, *const u32);

/// `quorum_callbacks_t`
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct CallbacksV0 {
    pub(super) notify: Option<QuorumNotifyV0>,
}

/// `quorum_model_v0_data_t`
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct ModelV0 {
    model: c_int,
    pub(super) notify: Option<QuorumNotifyV0>,
}

/// `quorum_model_v1_data_t`
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct ModelV1 {
    model: c_int,
    pub(super) quorum_notify: Option<QuorumNotify>,
    pub(super) nodelist_notify: Option<NodelistNotify>,
}

const _: () = {
    assert!(size_of::<CallbacksV0>() == 8);
    assert!(size_of::<ModelV0>() == 16 && offset_of!(ModelV0, notify) == 8);
    assert!(size_of::<ModelV1>() == 24 && offset_of!(ModelV1, quorum_notify) == 8);
    assert!(offset_of!(ModelV1, nodelist_notify) == 16);
};
