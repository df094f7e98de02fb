//! The settings of `libsam` that survive a restart of the program. The program sends each change to
//! its supervisor, and the next instance inherits the supervisor's copy when it is forked.

use std::{ffi::c_int, sync::Mutex};

pub(super) static SETTINGS: Mutex<InstanceSettings> =
    Mutex::new(InstanceSettings { warn_signal: libc::SIGTERM, data: Vec::new() });

#[derive(Debug)]
pub(super) struct InstanceSettings {
    /// The signal that warns the program before it is killed.
    pub(super) warn_signal: c_int,
    /// What the program has stored with `sam_data_store`.
    pub(super) data: Vec<u8>,
}
