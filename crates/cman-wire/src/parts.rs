//! Fits frames, the messages between nodes, into datagrams.
//!
//! The sender's [`Packer`] puts several short frames into one datagram, and splits a long frame
//! into *parts*, one per datagram. The receiver's [`Assembly`] puts the parts together again.
//!
//! Lost parts are not requested one by one. Instead, the protocol that sent the frame repeats all
//! of it. The repetition gets the same number as the original, so its parts fill the gaps.
//! Otherwise a frame of many parts would hardly ever get through a lossy network.

use crate::{
    codec,
    error::WireError,
    frame::Frame,
    frame_limits::{FRAME_BODY_MAX, FRAME_HEAD},
    part::{PART_HEAD, Part, SLICE_MIN},
};
use std::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    hash::{DefaultHasher, Hasher},
};

/// How many incomplete frames an [`Assembly`] keeps at most.
pub const PARTIAL_MAX: usize = 4;

/// An incomplete frame is dropped when more than this many parts in a row belong to other frames.
pub const OTHER_PARTS_MAX: u32 = 2048;

/// How many long frames a sender remembers, in order to recognize repetitions.
const NUMBERS_MAX: usize = 64;

/// Packs frames into as few datagrams as their order allows.
#[derive(Debug)]
pub struct Packer {
    /// How many bytes of frames fit into one datagram.
    room: usize,
    numbers: FrameNumbers,
    /// The content of the datagram that is being filled.
    datagram: Vec<u8>,
}

impl Packer {
    /// Creates a packer that puts at most `room` bytes into a datagram. A `room` below 512 is
    /// raised to 512.
    #[must_use]
    pub fn new(room: usize) -> Self {
        // A part of the minimum size must fit, together with its head.
        let room = room.max(SLICE_MIN * 2);
        Self { room, numbers: FrameNumbers::default(), datagram: Vec::with_capacity(2 * room) }
    }

    /// Packs the frames in their order, and calls `send` with the content of each datagram. Returns
    /// the number of frames that were not sent because they exceed [`FRAME_BODY_MAX`].
    pub fn pack(&mut self, frames: &[Frame], mut send: impl FnMut(&[u8])) -> usize {
        let mut left_out = 0;
        self.datagram.clear();
        for frame in frames {
            let start = self.datagram.len();
            codec::encode(frame, &mut self.datagram);
            if self.datagram.len() <= self.room {
                continue;
            }

            // The frame has overfilled the datagram. Send the frames that precede it, and move it
            // to the start of the next datagram if it fits there.
            let (before, encoded) = self.datagram.split_at(start);
            if !before.is_empty() {
                send(before);
            }
            if encoded.len() <= self.room {
                self.datagram.drain(..start);
                continue;
            }

            // The frame is too long for any datagram.
            let body = encoded.get(FRAME_HEAD..).unwrap_or_default();
            if body.len() <= FRAME_BODY_MAX {
                let kind = codec::kind(frame);
                let number = self.numbers.number_for(kind, body);
                send_in_parts(number, kind, body, self.room, &mut send);
            } else {
                left_out += 1;
            }
            self.datagram.clear();
        }

        if !self.datagram.is_empty() {
            send(&self.datagram);
        }
        left_out
    }
}

/// Assigns numbers to long frames. A repeated frame, which is recognized by its hash, gets the same
/// number as before.
#[derive(Debug, Default)]
struct FrameNumbers {
    next: u32,
    /// The hash and the number of each recent long frame, oldest first.
    recent: VecDeque<(u64, u32)>,
}

impl FrameNumbers {
    fn number_for(&mut self, kind: u8, body: &[u8]) -> u32 {
        let mut hasher = DefaultHasher::new();
        hasher.write_u8(kind);
        hasher.write(body);
        let hash = hasher.finish();
        if let Some(&(_, number)) = self.recent.iter().find(|(sent, _)| *sent == hash) {
            return number;
        }

        let number = self.next;
        self.next = number.wrapping_add(1);
        if self.recent.len() == NUMBERS_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((hash, number));
        number
    }
}

/// Sends `body` in parts, each of which fills a datagram. `message` is the number of the frame.
fn send_in_parts(message: u32, kind: u8, body: &[u8], room: usize, send: &mut impl FnMut(&[u8])) {
    let slice_size = room - FRAME_HEAD - PART_HEAD;
    let count = u16::try_from(body.len().div_ceil(slice_size)).unwrap_or(u16::MAX);
    let mut datagram = Vec::with_capacity(room);
    for (index, bytes) in (0..count).zip(body.chunks(slice_size)) {
        datagram.clear();
        Part { message, index, count, kind, bytes }.write(&mut datagram);
        send(&datagram);
    }
}

/// A long frame of which some parts have arrived.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Partial {
    /// The number that the sender has given to the frame.
    message: u32,
    count: u16,
    kind: u8,
    /// The total number of bytes in `parts`.
    size: usize,
    /// The value of [`Assembly::parts_seen`] when the latest part of this frame arrived.
    updated_at: u32,
    /// The slices of the body, by the index of their part.
    parts: BTreeMap<u16, Vec<u8>>,
}

impl Partial {
    fn into_body(self) -> Vec<u8> {
        let mut body = Vec::with_capacity(self.size);
        for slice in self.parts.into_values() {
            body.extend_from_slice(&slice);
        }
        body
    }
}

/// Reassembles the long frames that arrive from one sender on one UDP port.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Assembly {
    /// The incomplete frames, with the least recently updated one first.
    partial: Vec<Partial>,
    /// Counts all parts that have arrived. It is the clock by which incomplete frames expire.
    parts_seen: u32,
}

impl Assembly {
    /// Adds a part. Returns the kind and the body of the frame if the part completes it.
    ///
    /// At most [`PARTIAL_MAX`] frames and [`FRAME_BODY_MAX`] bytes are kept. To make room, the
    /// least recently updated frame is dropped.
    ///
    /// If the part contradicts an earlier part of its frame, or makes the frame too long, the frame
    /// is dropped and an error is returned.
    pub fn add(&mut self, part: &Part<'_>) -> Result<Option<(u8, Vec<u8>)>, WireError> {
        self.parts_seen = self.parts_seen.wrapping_add(1);
        let seen = self.parts_seen;
        self.partial.retain(|partial| seen.wrapping_sub(partial.updated_at) <= OTHER_PARTS_MAX);

        // The frame is taken out of the list, and returns to it only if it remains valid and
        // incomplete.
        let mut partial = self.take_or_begin(part);
        if partial.count != part.count || partial.kind != part.kind {
            return Err(WireError::Value("a part's count or kind"));
        }
        partial.updated_at = seen;
        if let Entry::Vacant(entry) = partial.parts.entry(part.index) {
            entry.insert(part.bytes.to_vec());
            partial.size += part.bytes.len();
        }

        if partial.size > FRAME_BODY_MAX {
            return Err(WireError::TooMany("bytes in the parts of a frame"));
        }
        if partial.parts.len() == usize::from(partial.count) {
            return Ok(Some((partial.kind, partial.into_body())));
        }

        self.make_room(partial.size);
        self.partial.push(partial);
        Ok(None)
    }

    /// Removes the frame to which `part` belongs from the list and returns it, or returns a new,
    /// empty frame.
    fn take_or_begin(&mut self, part: &Part<'_>) -> Partial {
        let position = self.partial.iter().position(|partial| partial.message == part.message);
        match position {
            Some(position) => self.partial.remove(position),
            None => Partial {
                message: part.message,
                count: part.count,
                kind: part.kind,
                size: 0,
                updated_at: self.parts_seen,
                parts: BTreeMap::new(),
            },
        }
    }

    /// Drops frames until there is room for one more, which has `needed` bytes.
    fn make_room(&mut self, needed: usize) {
        while !self.partial.is_empty()
            && (self.partial.len() >= PARTIAL_MAX || self.size() + needed > FRAME_BODY_MAX)
        {
            self.partial.remove(0);
        }
    }

    /// Returns the number of incomplete frames, and their total size.
    #[cfg(test)]
    pub(crate) fn held(&self) -> (usize, usize) {
        (self.partial.len(), self.size())
    }

    fn size(&self) -> usize {
        self.partial.iter().map(|partial| partial.size).sum()
    }
}
