//! Types for the pointers that a C program passes to an exported function. Both C libraries use
//! this file.
//!
//! Exported functions declare their parameters with these types. Rust code cannot create them, so
//! each value comes from C. The libraries trust the program in one respect: a pointer that is not
//! NULL points to what the header says, and no other thread uses that memory during the call.
//! Programs need not have aligned it. Only lengths remain for the caller to check.

use crate::error::{NULL_POINTER, Result, TEXT_TOO_LONG};
use std::ffi::c_char;

/// `const T *`: a value that the program passes.
#[derive(Clone, Copy, Debug)]
#[repr(transparent)]
pub(crate) struct In<T>(*const T);

/// `T *`: the place for a result.
#[derive(Clone, Copy, Debug)]
#[repr(transparent)]
pub(crate) struct Out<T>(*mut T);

/// `const char *`: a text with a zero at its end.
#[derive(Clone, Copy, Debug)]
#[repr(transparent)]
pub(crate) struct Text(*const c_char);

impl<T: Copy> In<T> {
    pub(crate) const fn is_null(self) -> bool {
        self.0.is_null()
    }

    /// Reads the value. NULL is an error.
    pub(crate) fn read(self) -> Result<T> {
        // SAFETY: see the module.
        unsafe { self.read_at(0) }
    }

    /// For a parameter whose type depends on another one.
    ///
    /// # Safety
    /// The program passed a value of the type `V`.
    pub(crate) const unsafe fn cast<V>(self) -> In<V> {
        In(self.0.cast())
    }

    /// Reads a value of an array. NULL is an error.
    ///
    /// # Safety
    /// The array has more than `index` values.
    pub(crate) unsafe fn read_at(self, index: usize) -> Result<T> {
        if self.is_null() {
            return Err(NULL_POINTER);
        }
        // SAFETY: the pointer is not NULL, and the caller has checked the index.
        Ok(unsafe { self.0.wrapping_add(index).read_unaligned() })
    }
}

impl In<u8> {
    /// Reads bytes. NULL is an error unless there are none.
    ///
    /// # Safety
    /// The program passed at least `len` bytes, and the result is not used after the call.
    pub(crate) unsafe fn bytes<'a>(self, len: usize) -> Result<&'a [u8]> {
        match len {
            0 => Ok(&[]),
            _ if self.is_null() => Err(NULL_POINTER),
            // SAFETY: the pointer is not NULL, and the caller has checked the length.
            _ => Ok(unsafe { std::slice::from_raw_parts(self.0, len) }),
        }
    }

    /// Reads bytes up to the first zero, at most `len`. NULL is an error.
    ///
    /// # Safety
    /// The program passed a zero or `len` bytes, and the result is not used after the call.
    pub(crate) unsafe fn until_zero<'a>(self, len: usize) -> Result<&'a [u8]> {
        if self.is_null() {
            return Err(NULL_POINTER);
        }
        // SAFETY: the function reads up to the first zero, and at most `len` bytes.
        let len = unsafe { libc::strnlen(self.0.cast(), len) };
        // SAFETY: these bytes were just read.
        unsafe { self.bytes(len) }
    }
}

impl<T: Copy> Out<T> {
    pub(crate) const fn is_null(self) -> bool {
        self.0.is_null()
    }

    /// Fails for NULL. A function checks this before it does anything else.
    pub(crate) const fn require(self) -> Result<()> {
        if self.is_null() { Err(NULL_POINTER) } else { Ok(()) }
    }

    /// Reads what the program has stored there before the call. NULL is an error.
    pub(crate) fn read(self) -> Result<T> {
        In(self.0.cast_const()).read()
    }

    /// Writes the result. NULL is an error.
    pub(crate) fn put(self, value: T) -> Result<()> {
        // SAFETY: see the module.
        unsafe { self.put_all(1, &[value]) }
    }

    /// Writes a result that the program may decline with NULL.
    pub(crate) fn put_if_wanted(self, value: T) {
        let _declined = self.put(value);
    }

    /// Writes at most `room` values. NULL is an error unless none is written.
    ///
    /// # Safety
    /// The program has memory for `room` values of the type `V` there.
    pub(crate) unsafe fn put_all<V: Copy>(self, room: usize, values: &[V]) -> Result<()> {
        for (index, value) in values.iter().take(room).enumerate() {
            self.require()?;
            // SAFETY: the pointer is not NULL, and the index is below `room`.
            unsafe { self.0.cast::<V>().wrapping_add(index).write_unaligned(*value) };
        }
        Ok(())
    }
}

impl Text {
    /// Reads the text. NULL is an error, and so is a text of more than `max` bytes, of which only
    /// one further byte is read.
    pub(crate) fn read(&self, max: usize) -> Result<&[u8]> {
        // SAFETY: see the module.
        let text = unsafe { In(self.0.cast::<u8>()).until_zero(max.saturating_add(1)) }?;
        if text.len() > max { Err(TEXT_TOO_LONG) } else { Ok(text) }
    }
}

/// Converts a text to a C array of `ROOM` characters. The text is cut if necessary, so that at
/// least one zero follows it.
pub(crate) fn padded<const ROOM: usize>(text: &[u8]) -> [u8; ROOM] {
    let mut room = [0; ROOM];
    for (place, byte) in room.iter_mut().take(ROOM.saturating_sub(1)).zip(text) {
        *place = *byte;
    }
    room
}

/// Copies a message into aligned memory, because programs cast messages to their own structures.
pub(crate) fn aligned(payload: &[u8]) -> Vec<u64> {
    let (words, rest) = payload.as_chunks();
    let mut copy = Vec::with_capacity(words.len() + 1);
    copy.extend(words.iter().map(|word| u64::from_ne_bytes(*word)));
    // An empty message has this word too, so that its pointer is valid.
    copy.push(u64::from_ne_bytes(padded(rest)));
    copy
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{ffi::CStr, ptr};

    #[test]
    fn texts_are_read_up_to_their_end_or_the_limit() {
        let text_of = |from: &CStr, max| Text(from.as_ptr()).read(max).map(<[u8]>::to_vec);
        assert_eq!(text_of(c"", 3), Ok(b"".to_vec()));
        assert_eq!(text_of(c"abc", 3), Ok(b"abc".to_vec()));
        assert_eq!(text_of(c"abc", usize::MAX), Ok(b"abc".to_vec()));
        assert_eq!(text_of(c"abcd", 3), Err(TEXT_TOO_LONG));
        assert_eq!(Text(ptr::null()).read(3), Err(NULL_POINTER));
    }

    #[test]
    fn no_more_is_written_than_there_is_room_for() {
        let mut room = [0_u32; 3];
        // SAFETY: there is room for two, and for one more that must stay.
        assert_eq!(unsafe { Out(room.as_mut_ptr()).put_all(2, &[7_u32, 8, 9]) }, Ok(()));
        assert_eq!(room, [7, 8, 0]);
        // SAFETY: as above.
        assert_eq!(unsafe { Out(room.as_mut_ptr()).put_all(3, &[1_u32]) }, Ok(()));
        assert_eq!(room, [1, 8, 0]);
    }

    #[test]
    fn null_is_an_error_unless_nothing_is_copied() {
        let from = In(ptr::null::<u8>());
        let to = Out(ptr::null_mut::<u8>());
        assert_eq!((from.read(), to.put(1)), (Err(NULL_POINTER), Err(NULL_POINTER)));
        // SAFETY: NULL is allowed.
        let read = |len| unsafe { from.bytes(len) }.map(<[u8]>::len);
        assert_eq!((read(0), read(1)), (Ok(0), Err(NULL_POINTER)));
        // SAFETY: as above.
        assert_eq!(unsafe { to.put_all(0, &[1_u8]) }, Ok(()));
    }

    #[test]
    fn a_text_always_has_an_end() {
        assert_eq!(padded::<4>(b"ab"), *b"ab\0\0");
        assert_eq!(padded::<4>(b"abcdef"), *b"abc\0");
    }

    #[test]
    fn an_aligned_copy_has_all_bytes() {
        for len in 0..20 {
            let payload: Vec<u8> = (1..=len).collect();
            let copy: Vec<u8> = aligned(&payload).into_iter().flat_map(u64::to_ne_bytes).collect();
            assert!(!copy.is_empty() && copy.starts_with(&payload), "{len}");
        }
    }
}
