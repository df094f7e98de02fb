//! The exported functions of `libcmap` that get or set a value of one type, such as
//! `cmap_get_uint32`.

use super::{Cmap, keys::name};
use crate::{
    error::{Error, Result},
    handle,
    key_requests::{self, TEXT},
    pointer::{Out, Text},
};
use cman_client::ipc::corosync::KeyValue;
use std::ffi::{c_char, c_int};

/// Stores a number, given as its bytes in memory.
fn set(id: u64, key: Text, kind: u8, memory: &[u8]) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        handle.connection.set_key(handle.own_key(name(key)?)?, kind, memory)
    })
}

/// Copies the number in a key to the program. The key must have the type `kind`.
fn get<T: Copy, const SIZE: usize>(
    id: u64,
    key: Text,
    kind: u8,
    to: Out<T>,
    from_memory: fn([u8; SIZE]) -> T,
) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        let memory = of_kind(handle.value_of(key)?, kind)?;
        to.put(from_memory(memory.try_into().map_err(|_| Error::INVALID_PARAM)?))
    })
}

fn of_kind(value: KeyValue, kind: u8) -> Result<Vec<u8>> {
    if value.kind == kind { Ok(value.bytes) } else { Err(Error::INVALID_PARAM) }
}

/// Defines the two functions of a type.
macro_rules! functions_of {
    ($($type:ty: $kind:ident, $set:ident, $get:ident;)*) => {$(
        #[unsafe(no_mangle)]
        extern "C" fn $set(id: u64, key: Text, value: $type) -> c_int {
            set(id, key, key_requests::$kind, &value.to_ne_bytes())
        }

        #[unsafe(no_mangle)]
        extern "C" fn $get(id: u64, key: Text, to: Out<$type>) -> c_int {
            get(id, key, key_requests::$kind, to, <$type>::from_ne_bytes)
        }
    )*};
}

functions_of! {
    i8: INT8, cmap_set_int8, cmap_get_int8;
    u8: UINT8, cmap_set_uint8, cmap_get_uint8;
    i16: INT16, cmap_set_int16, cmap_get_int16;
    u16: UINT16, cmap_set_uint16, cmap_get_uint16;
    i32: INT32, cmap_set_int32, cmap_get_int32;
    u32: UINT32, cmap_set_uint32, cmap_get_uint32;
    i64: INT64, cmap_set_int64, cmap_get_int64;
    u64: UINT64, cmap_set_uint64, cmap_get_uint64;
    f32: FLOAT, cmap_set_float, cmap_get_float;
    f64: DOUBLE, cmap_set_double, cmap_get_double;
}

#[unsafe(no_mangle)]
extern "C" fn cmap_set_string(id: u64, key: Text, text: Text) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        let key = name(key)?;
        let text = text.read(usize::MAX)?;
        handle.connection.set_key(handle.own_key(key)?, TEXT, text)
    })
}

/// The program frees the text.
#[unsafe(no_mangle)]
extern "C" fn cmap_get_string(id: u64, key: Text, text: Out<*mut c_char>) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        text.require()?;
        let bytes = of_kind(handle.value_of(key)?, TEXT)?;
        // SAFETY: `strndup` reads no more than the given length.
        let copy = unsafe { libc::strndup(bytes.as_ptr().cast(), bytes.len()) };
        if copy.is_null() {
            return Err(Error::NO_MEMORY);
        }
        text.put(copy)
    })
}
