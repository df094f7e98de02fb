//! The encoding of one *part* of a frame that is too long for a datagram.
//!
//! A frame is a message between nodes. Each part carries a slice of the long frame's body, and
//! travels as a frame of a special kind. [`crate::parts`] does the splitting and the reassembly.

use crate::{error::WireError, field::Field, frame_limits::FRAME_BODY_MAX, reader::Reader};

/// The frame kind of a part.
pub(crate) const KIND: u8 = 64;

/// The minimum size of the slice in every part but the last. It bounds the number of parts.
pub(crate) const SLICE_MIN: usize = 256;

/// The size of the fields that precede the slice: `message`, `index`, `count` and `kind`.
pub(crate) const PART_HEAD: usize = 4 + 2 + 2 + 1;

/// A part of the body of a long frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Part<'a> {
    /// Identifies the long frame among those that its sender has sent on this UDP port.
    pub message: u32,
    /// The index of the part, from 0.
    pub index: u16,
    /// The number of parts.
    pub count: u16,
    /// The kind of the long frame.
    pub kind: u8,
    /// This part's slice of the body.
    pub bytes: &'a [u8],
}

impl<'a> Part<'a> {
    /// Decodes a part from what follows its frame kind and length.
    pub(crate) fn read(body: &'a [u8]) -> Result<Self, WireError> {
        let mut input = Reader::new(body);
        let message = u32::read(&mut input)?;
        let index = u16::read(&mut input)?;
        let count = u16::read(&mut input)?;
        let kind = input.byte()?;
        let bytes = input.rest();

        if index >= count || usize::from(count) > FRAME_BODY_MAX / SLICE_MIN {
            return Err(WireError::Value("a part's index or count"));
        }
        let is_last = index + 1 == count;
        if bytes.len() < SLICE_MIN && !is_last {
            return Err(WireError::Value("a part's size"));
        }
        Ok(Self { message, index, count, kind, bytes })
    }

    /// Appends the part as a complete frame, including the frame kind and length.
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
