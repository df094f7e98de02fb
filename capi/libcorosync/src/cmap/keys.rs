//! Reads and checks the names and values that a program passes to `libcmap`.

use super::Cmap;
use crate::{
    error::{Error, NULL_POINTER, Result},
    handle::Handle,
    key_requests::{
        BINARY, DOUBLE, FLOAT, INT8, INT16, INT32, INT64, TEXT, UINT8, UINT16, UINT32, UINT64,
    },
    pointer::{In, Text},
};
use cman_client::ipc::corosync::KeyValue;
use std::ffi::c_int;

/// `CMAP_KEYNAME_MAXLEN`
pub(super) const KEY_SIZE_MAX: usize = 255;
/// The longest value in bytes.
const VALUE_SIZE_MAX: usize = 16_384;

/// Reads the name of a key.
pub(super) fn name(key: Text) -> Result<String> {
    // Valid keys are ASCII, so a name that this conversion changes is invalid anyway.
    Ok(String::from_utf8_lossy(key.read(KEY_SIZE_MAX)?).into_owned())
}

/// Reads a name that may be missing.
pub(super) fn name_or_empty(key: Text) -> Result<String> {
    match name(key) {
        Err(NULL_POINTER) => Ok(String::new()),
        name => name,
    }
}

/// Reads a value that the program wants to store; `None` for NULL, and for a value that does not
/// fit its type.
///
/// # Safety
/// The pointer is NULL or points to a value of this type, of at most `len` bytes.
pub(super) unsafe fn value<'a>(from: In<u8>, len: usize, kind: c_int) -> Option<(u8, &'a [u8])> {
    if from.is_null() {
        return None;
    }
    let kind = u8::try_from(kind).ok()?;
    let fits = match kind {
        INT8 | UINT8 => len == 1,
        INT16 | UINT16 => len == 2,
        INT32 | UINT32 | FLOAT => len == 4,
        INT64 | UINT64 | DOUBLE => len == 8,
        TEXT => {
            // SAFETY: the text ends within `len` bytes, or has as many.
            let text = unsafe { from.until_zero(len) }.ok()?;
            // `len` may or may not include the terminating zero.
            return (len <= text.len().saturating_add(1)).then_some((kind, text));
        }
        BINARY => len <= VALUE_SIZE_MAX,
        _ => false,
    };
    if !fits {
        return None;
    }
    // SAFETY: the length is that of the type.
    Some((kind, unsafe { from.bytes(len) }.ok()?))
}

impl Handle<Cmap> {
    /// The value of a key.
    pub(super) fn value_of(&self, key: Text) -> Result<KeyValue> {
        let key = name(key)?;
        if !self.library.map.contains(&key) {
            return Err(Error::NOT_EXIST);
        }
        self.connection.key(key)?.ok_or(Error::NOT_EXIST)
    }

    /// Refuses a key that belongs to the other of the two maps: see [`super::Map`].
    pub(super) fn own_key(&self, key: String) -> Result<String> {
        if self.library.map.contains(&key) { Ok(key) } else { Err(Error::ACCESS) }
    }
}
