//! One part of a frame that is too long for a datagram.

use crate::{error::WireError, field::Field, frame_limits::FRAME_BODY_MAX, reader::Reader};

/// The frame kind of a part.
pub(crate) const KIND: u8 = 64;

/// Least bytes of a frame in each of its parts except the last. This bounds the number of parts.
pub(crate) const SLICE_MIN: usize = 256;

/// Bytes of a part besides those of the frame: message, index, count and kind.
pub(crate) const PART_HEAD: usize = 4 + 2 + 2 + 1;

/// A part of the body of a long frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Part<'a> {
    /// The number of the frame among those of this sender and lane.
    pub message: u32,
    /// The index of the part, from 0.
    pub index: u16,
    /// The number of parts.
    pub count: u16,
    /// The kind of the frame.
    pub kind: u8,
    /// The bytes.
    pub bytes: &'a [u8],
}

impl<'a> Part<'a> {
    pub(crate) fn read(body: &'a [u8]) -> Result<Self, WireError> {
        let mut input = Reader::new(body);
        let (message, index, count) =
            (u32::read(&mut input)?, u16::read(&mut input)?, u16::read(&mut input)?);
        let kind = input.byte()?;
        let bytes = input.rest();
        if index >= count || usize::from(count) > FRAME_BODY_MAX / SLICE_MIN {
            return Err(WireError::Value("a part's index or count"));
        }
        if bytes.len() < SLICE_MIN && index + 1 < count {
            return Err(WireError::Value("a part's size"));
        }
        Ok(Self { message, index, count, kind, bytes })
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.push(KIND);
        u16::try_from(PART_HEAD + self.bytes.len()).unwrap_or(u16::MAX).write(out);
        self.message.write(out);
        self.index.write(out);
        self.count.write(out);
        self.kind.write(out);
        out.extend_from_slice(self.bytes);
    }
}
