//! The exported functions of `libsam`, with which a program has itself supervised and restarted.
//! The names, arguments and results are those of corosync's `sam.h`.

use super::{heartbeats::Check, program};
use crate::{
    error::{Error, run},
    pointer::{In, Out},
};
use std::ffi::{c_int, c_uint};

#[unsafe(no_mangle)]
extern "C" fn sam_initialize(interval_ms: c_int, policy: c_int) -> c_int {
    run(|| program::initialize(interval_ms, policy))
}

#[unsafe(no_mangle)]
extern "C" fn sam_register(instance: Out<c_uint>) -> c_int {
    run(|| {
        instance.put_if_wanted(program::register()?);
        Ok(())
    })
}

#[unsafe(no_mangle)]
extern "C" fn sam_start() -> c_int {
    run(program::start)
}

#[unsafe(no_mangle)]
extern "C" fn sam_stop() -> c_int {
    run(program::stop)
}

#[unsafe(no_mangle)]
extern "C" fn sam_finalize() -> c_int {
    run(program::finalize)
}

#[unsafe(no_mangle)]
extern "C" fn sam_hc_send() -> c_int {
    run(program::send_heartbeat)
}

#[unsafe(no_mangle)]
extern "C" fn sam_hc_callback_register(check: Option<Check>) -> c_int {
    run(|| program::set_health_check(check))
}

#[unsafe(no_mangle)]
extern "C" fn sam_warn_signal_set(signal: c_int) -> c_int {
    run(|| program::set_warn_signal(signal))
}

#[unsafe(no_mangle)]
extern "C" fn sam_mark_failed() -> c_int {
    run(program::mark_failed)
}

#[unsafe(no_mangle)]
extern "C" fn sam_data_getsize(size: Out<usize>) -> c_int {
    run(|| {
        size.require()?;
        size.put(program::stored()?.len())
    })
}

#[unsafe(no_mangle)]
extern "C" fn sam_data_restore(data: Out<u8>, size: usize) -> c_int {
    run(|| {
        data.require()?;
        let stored = program::stored()?;
        if size < stored.len() {
            return Err(Error::INVALID_PARAM);
        }
        // SAFETY: the program has stated the size of its memory.
        unsafe { data.put_all(size, &stored) }
    })
}

#[unsafe(no_mangle)]
extern "C" fn sam_data_store(data: In<u8>, size: usize) -> c_int {
    run(|| {
        let size = if data.is_null() { 0 } else { size };
        // SAFETY: the program has stated the size of its memory.
        program::store(unsafe { data.bytes(size) }?)
    })
}
