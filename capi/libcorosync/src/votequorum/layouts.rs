//! The C structures and callback types of corosync's `votequorum.h`, which also names their
//! parameters.

use crate::ring_id::RingId;
use std::{ffi::c_int, mem::offset_of};

/// `VOTEQUORUM_QDEVICE_MAX_NAME_LEN`
pub(super) const DEVICE_NAME_SIZE: usize = 255;

/// `struct votequorum_info`
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct Info {
    pub(super) node_id: u32,
    pub(super) node_state: u32,
    pub(super) node_votes: u32,
    pub(super) node_expected_votes: u32,
    pub(super) highest_expected: u32,
    pub(super) total_votes: u32,
    pub(super) quorum: u32,
    pub(super) flags: u32,
    pub(super) qdevice_votes: u32,
    pub(super) qdevice_name: [u8; DEVICE_NAME_SIZE],
}

/// `votequorum_node_t`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(C)]
pub(crate) struct Node {
    pub(super) nodeid: u32,
    pub(super) state: u32,
}

pub(crate) type QuorumNotify = unsafe extern "C-unwind" fn(u64, u64, u32, u32, *mut Node);
pub(crate) type ExpectedNotify = unsafe extern "C-unwind" fn(u64, u64, u32);
pub(crate) type NodelistNotify = unsafe extern "C-unwind" fn(u64, u64, RingId, u32, *mut u32);

/// `votequorum_callbacks_t`
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Callbacks {
    pub(super) quorum: Option<QuorumNotify>,
    pub(super) expected: Option<ExpectedNotify>,
    pub(super) nodelist: Option<NodelistNotify>,
}

pub(crate) type ExtraInfoNotify =
    unsafe extern "C-unwind" fn(u64, u64, u32, u32, *mut std::ffi::c_void);

/// `votequorum_model_v1_data_t`
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct ModelV1 {
    /// `VOTEQUORUM_MODEL_V1`, which is 1.
    pub(super) model: c_int,
    pub(super) callbacks: Callbacks,
    pub(super) extra_info: Option<ExtraInfoNotify>,
}

const _: () = {
    assert!(size_of::<ModelV1>() == 40 && offset_of!(ModelV1, extra_info) == 32);
    assert!(size_of::<Info>() == 292 && align_of::<Info>() == 4);
    assert!(offset_of!(Info, flags) == 28 && offset_of!(Info, qdevice_name) == 36);
    assert!(size_of::<Node>() == 8);
    assert!(size_of::<Callbacks>() == 24 && offset_of!(Callbacks, nodelist) == 16);
};
