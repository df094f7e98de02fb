//! Reads and writes C structures as bytes, without `unsafe` code. The caller gives the offset of
//! each field, and numbers have the byte order of this machine.

use crate::errno::Errno;

/// Writes a structure. Bytes that are never written are zero.
#[derive(Debug)]
pub(crate) struct StructWriter(Vec<u8>);

impl StructWriter {
    /// Starts a structure of `size` bytes.
    pub(crate) fn new(size: usize) -> Self {
        Self(vec![0; size])
    }

    /// Writes a field at an offset. Bytes beyond the end are dropped.
    pub(crate) fn put(mut self, at: usize, field: &[u8]) -> Self {
        let places = self.0.iter_mut().skip(at);
        for (place, byte) in places.zip(field) {
            *place = *byte;
        }
        self
    }

    /// Writes an `int`.
    pub(crate) fn int(self, at: usize, value: i32) -> Self {
        self.put(at, &value.to_ne_bytes())
    }

    /// Writes an `unsigned int`.
    pub(crate) fn unsigned(self, at: usize, value: u32) -> Self {
        self.put(at, &value.to_ne_bytes())
    }

    /// Writes a terminated string, cut to `room` bytes with its terminator.
    pub(crate) fn text(self, at: usize, room: usize, text: &[u8]) -> Self {
        let fitting = text.get(..room.saturating_sub(1)).unwrap_or(text);
        self.put(at, fitting)
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

/// Reads a structure. A field outside of it is an error.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StructReader<'a>(pub(crate) &'a [u8]);

impl<'a> StructReader<'a> {
    fn array<const SIZE: usize>(self, at: usize) -> Result<[u8; SIZE], Errno> {
        let field = self.0.get(at..).and_then(<[u8]>::first_chunk);
        field.copied().ok_or(Errno::INVAL)
    }

    pub(crate) fn byte(self, at: usize) -> Result<u8, Errno> {
        self.array(at).map(|[byte]| byte)
    }

    /// Reads an `int`.
    pub(crate) fn int(self, at: usize) -> Result<i32, Errno> {
        self.array(at).map(i32::from_ne_bytes)
    }

    /// Reads an `unsigned int`.
    pub(crate) fn unsigned(self, at: usize) -> Result<u32, Errno> {
        self.array(at).map(u32::from_ne_bytes)
    }

    /// Reads a 64-bit number.
    pub(crate) fn long(self, at: usize) -> Result<u64, Errno> {
        self.array(at).map(u64::from_ne_bytes)
    }

    /// Reads a string that ends with a zero, after `room` bytes, or with the structure.
    pub(crate) fn text(self, at: usize, room: usize) -> Result<&'a [u8], Errno> {
        let rest = self.0.get(at..).ok_or(Errno::INVAL)?;
        let rest = rest.get(..room).unwrap_or(rest);
        Ok(rest.split(|byte| *byte == 0).next().unwrap_or_default())
    }

    /// Reads everything from an offset on.
    pub(crate) fn rest(self, at: usize) -> Result<&'a [u8], Errno> {
        self.0.get(at..).ok_or(Errno::INVAL)
    }
}
