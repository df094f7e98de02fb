//! Splits frames that are too long for a datagram into parts, and packs short ones together.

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

/// Most incomplete frames of one sender.
pub const PARTIAL_MAX: usize = 4;

/// An incomplete frame is dropped after this many parts of other frames.
pub const OTHER_PARTS_MAX: u32 = 2048;

/// Most long frames whose numbers a sender stores.
const NUMBERS_MAX: usize = 64;

/// Packs frames into as few datagrams as their order allows.
#[derive(Debug)]
pub struct Packer {
    /// Bytes of frames that fit one datagram.
    room: usize,
    numbers: Numbers,
    /// The frames of the current datagram.
    datagram: Vec<u8>,
}

impl Packer {
    /// For datagrams that carry at most `room` bytes of frames, at least 512.
    #[must_use]
    pub fn new(room: usize) -> Self {
        let room = room.max(SLICE_MIN * 2);
        Self { room, numbers: Numbers::default(), datagram: Vec::with_capacity(2 * room) }
    }

    /// Calls `send` with the content of each datagram, with the frames in the given order. Returns
    /// how many frames were longer than [`FRAME_BODY_MAX`] and therefore not sent.
    pub fn pack(&mut self, frames: &[Frame], mut send: impl FnMut(&[u8])) -> usize {
        let mut left_out = 0;
        self.datagram.clear();
        for frame in frames {
            let start = self.datagram.len();
            codec::encode(frame, &mut self.datagram);
            if self.datagram.len() <= self.room {
                continue;
            }
            let (before, encoded) = self.datagram.split_at(start);
            if !before.is_empty() {
                send(before);
            }
            if encoded.len() <= self.room {
                self.datagram.drain(..start);
                continue;
            }
            let body = encoded.get(FRAME_HEAD..).unwrap_or_default();
            if body.len() <= FRAME_BODY_MAX {
                let kind = codec::kind(frame);
                cut(self.numbers.of(kind, body), kind, body, self.room, &mut send);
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

/// The numbers of long frames. A repeated frame keeps its number, so its parts complete those that
/// arrived before: under loss a frame of many parts would hardly ever arrive completely at once.
#[derive(Debug, Default)]
struct Numbers {
    next: u32,
    /// Hashes and numbers of the last long frames, oldest first.
    last: VecDeque<(u64, u32)>,
}

impl Numbers {
    fn of(&mut self, kind: u8, body: &[u8]) -> u32 {
        let mut hasher = DefaultHasher::new();
        hasher.write_u8(kind);
        hasher.write(body);
        let hash = hasher.finish();
        if let Some(&(_, number)) = self.last.iter().find(|(sent, _)| *sent == hash) {
            return number;
        }
        let number = self.next;
        self.next = number.wrapping_add(1);
        if self.last.len() == NUMBERS_MAX {
            self.last.pop_front();
        }
        self.last.push_back((hash, number));
        number
    }
}

/// Sends `body` in parts, each of which fills a datagram.
fn cut(message: u32, kind: u8, body: &[u8], room: usize, send: &mut impl FnMut(&[u8])) {
    let slice = room - FRAME_HEAD - PART_HEAD;
    let count = u16::try_from(body.len().div_ceil(slice)).unwrap_or(u16::MAX);
    let mut datagram = Vec::with_capacity(room);
    for (index, bytes) in (0..count).zip(body.chunks(slice)) {
        datagram.clear();
        Part { message, index, count, kind, bytes }.write(&mut datagram);
        send(&datagram);
    }
}

/// A long frame with missing parts.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Partial {
    message: u32,
    count: u16,
    kind: u8,
    size: usize,
    /// The value of [`Assembly::parts_seen`] when its last part arrived.
    touched: u32,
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

/// The incomplete long frames of one sender on one lane.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Assembly {
    /// The least recently updated one first.
    partial: Vec<Partial>,
    parts_seen: u32,
}

impl Assembly {
    /// Adds a part. Returns the kind and the body of the frame if the part completes it.
    ///
    /// Holds at most [`PARTIAL_MAX`] frames and [`FRAME_BODY_MAX`] bytes. The least recently
    /// updated frame is dropped first.
    ///
    /// # Errors
    /// The part contradicts another one of the same frame, which is then dropped.
    pub fn add(&mut self, part: &Part<'_>) -> Result<Option<(u8, Vec<u8>)>, WireError> {
        self.parts_seen = self.parts_seen.wrapping_add(1);
        let seen = self.parts_seen;
        self.partial.retain(|partial| seen.wrapping_sub(partial.touched) <= OTHER_PARTS_MAX);
        let mut partial = self.take_or_begin(part);
        if partial.count != part.count || partial.kind != part.kind {
            return Err(WireError::Value("a part's count or kind"));
        }
        partial.touched = seen;
        if let Entry::Vacant(place) = partial.parts.entry(part.index) {
            place.insert(part.bytes.to_vec());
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

    /// Removes the frame of this part from the list, or starts it.
    fn take_or_begin(&mut self, part: &Part<'_>) -> Partial {
        let at = self.partial.iter().position(|partial| partial.message == part.message);
        at.map(|at| self.partial.remove(at)).unwrap_or_else(|| Partial {
            message: part.message,
            count: part.count,
            kind: part.kind,
            size: 0,
            touched: self.parts_seen,
            parts: BTreeMap::new(),
        })
    }

    /// Drops frames until there is room for another one of this size.
    fn make_room(&mut self, more: usize) {
        while !self.partial.is_empty()
            && (self.partial.len() >= PARTIAL_MAX || self.size() + more > FRAME_BODY_MAX)
        {
            self.partial.remove(0);
        }
    }

    /// The number of incomplete frames, and their bytes.
    #[cfg(test)]
    pub(crate) fn held(&self) -> (usize, usize) {
        (self.partial.len(), self.size())
    }

    fn size(&self) -> usize {
        self.partial.iter().map(|partial| partial.size).sum()
    }
}
