//! The C structures and callback types of corosync's `cpg.h`, which also names their parameters.

use crate::{
    error::{Error, Result},
    pointer::In,
    ring_id::RingId,
};
use cman_types::{GroupName, Process, group::Reason};
use std::{
    ffi::{c_int, c_void},
    mem::offset_of,
};

/// `CPG_MAX_NAME_LENGTH`
pub(super) const NAME_SIZE: usize = GroupName::SIZE_MAX;

/// `struct cpg_name`
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct Name {
    length: u32,
    value: [u8; NAME_SIZE],
}

/// `struct cpg_address`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(C)]
pub(crate) struct Address {
    pub(super) nodeid: u32,
    pub(super) pid: u32,
    pub(super) reason: u32,
}

/// `struct cpg_iteration_description_t`
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct Description {
    pub(super) group: Name,
    pub(super) nodeid: u32,
    pub(super) pid: u32,
}

/// `struct iovec`: a part of a message.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct Part {
    pub(super) base: In<u8>,
    pub(super) len: usize,
}

pub(crate) type Deliver =
    unsafe extern "C-unwind" fn(u64, *const Name, u32, u32, *mut c_void, usize);
pub(crate) type Confchg = unsafe extern "C-unwind" fn(
    u64,
    *const Name,
    *const Address,
    usize,
    *const Address,
    usize,
    *const Address,
    usize,
);
pub(crate) type TotemConfchg = unsafe extern "C-unwind" fn(u64, RingId, u32, *const u32);

/// `cpg_callbacks_t`
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Callbacks {
    pub(super) deliver: Option<Deliver>,
    pub(super) confchg: Option<Confchg>,
}

/// `cpg_model_v1_data_t`
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct ModelV1 {
    pub(super) model: c_int,
    pub(super) deliver: Option<Deliver>,
    pub(super) confchg: Option<Confchg>,
    pub(super) totem_confchg: Option<TotemConfchg>,
    pub(super) flags: u32,
}

impl Name {
    pub(super) fn new(name: &GroupName) -> Self {
        let mut value = [0; NAME_SIZE];
        for (place, byte) in value.iter_mut().zip(name.as_bytes()) {
            *place = *byte;
        }
        Self { length: u32::try_from(name.as_bytes().len()).unwrap_or_default(), value }
    }

    /// Reads the name of a group.
    pub(super) fn read(from: In<Self>) -> Result<GroupName> {
        let Self { length, value } = from.read()?;
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let bytes = value.get(..length).ok_or(Error::NAME_TOO_LONG)?;
        GroupName::new(bytes).map_err(|_| Error::NAME_TOO_LONG)
    }
}

impl Address {
    pub(super) const fn member(process: &Process) -> Self {
        Self { nodeid: process.node.get(), pid: process.pid, reason: 0 }
    }

    /// A process that has joined or left. The numbers are those of `cpg_reason_t`.
    pub(super) const fn changed((process, reason): &(Process, Reason)) -> Self {
        let reason = match reason {
            Reason::Join => 1,
            Reason::Leave => 2,
            Reason::NodeDown => 3,
            Reason::NodeUp => 4,
            Reason::ProcessDown => 5,
        };
        Self { reason, ..Self::member(process) }
    }
}

const _: () = {
    assert!(size_of::<Name>() == 132 && align_of::<Name>() == 4);
    assert!(offset_of!(Name, value) == 4);
    assert!(size_of::<Address>() == 12 && offset_of!(Address, reason) == 8);
    assert!(size_of::<Description>() == 140);
    assert!(offset_of!(Description, nodeid) == 132 && offset_of!(Description, pid) == 136);
    assert!(size_of::<Part>() == size_of::<libc::iovec>() && offset_of!(Part, len) == 8);
    assert!(size_of::<Callbacks>() == 16 && offset_of!(Callbacks, confchg) == 8);
    assert!(size_of::<ModelV1>() == 40 && offset_of!(ModelV1, deliver) == 8);
    assert!(offset_of!(ModelV1, totem_confchg) == 24 && offset_of!(ModelV1, flags) == 32);
};
