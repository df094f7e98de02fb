//! The send queue of this node.

use crate::stream_limits::{MESSAGE_BYTES_MAX, MESSAGE_OVERHEAD, QUEUE_BYTES_MAX};
use bytes::Bytes;
use core::fmt;
use std::collections::VecDeque;

/// A message of a client.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// The content, which may be empty; at most [`MESSAGE_BYTES_MAX`] bytes.
    pub payload: Bytes,
    /// Whether to deliver it only after all members hold it.
    pub safe: bool,
}

/// Why a message was not queued. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum SendError {
    /// The queue is full: retry after [`Queue::reopened`] returned true. R-45m.
    Full,
    /// The message is longer than [`MESSAGE_BYTES_MAX`]: a retry is useless.
    TooLong,
}

impl fmt::Display for SendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full => f.write_str("too many messages wait to be sent; try again later"),
            Self::TooLong => write!(f, "a message has at most {MESSAGE_BYTES_MAX} bytes"),
        }
    }
}

impl core::error::Error for SendError {}

/// A place in the send queue, counted from the first message that it ever had.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct QueuePosition(u64);

/// Messages of this node that are not completely sent. The queue survives view changes. R-40m.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Queue {
    messages: VecDeque<Message>,
    bytes: usize,
    /// How many messages have left the queue.
    departed: u64,
    /// The limit for clients that already have a message here. `None` before the first view.
    bulk_bytes_max: Option<usize>,
    /// Whether a caller was refused and has not been notified of free space since.
    refusing: bool,
}

impl Queue {
    /// An empty queue.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Queues a message. Messages are delivered in the order of these calls.
    ///
    /// # Errors
    /// [`SendError`] if the message does not fit or is too long; then it is not queued.
    pub fn push(&mut self, message: Message) -> Result<(), SendError> {
        if message.payload.len() > MESSAGE_BYTES_MAX {
            return Err(SendError::TooLong);
        }
        if !self.messages.is_empty() && self.bytes + memory_cost(&message) > QUEUE_BYTES_MAX {
            self.refusing = true;
            return Err(SendError::Full);
        }
        self.push_always(message);
        Ok(())
    }

    /// Queues a message without a limit: for the few small messages of the services.
    pub fn push_always(&mut self, message: Message) {
        self.bytes += memory_cost(&message);
        self.messages.push_back(message);
    }

    /// Queues a message without a limit, behind the first `behind` messages.
    pub(crate) fn insert(&mut self, behind: usize, message: Message) {
        self.bytes += memory_cost(&message);
        self.messages.insert(behind.min(self.messages.len()), message);
    }

    /// Limits bulk senders to this many queued bytes: what the stream sends in one round. R-264.
    pub(crate) const fn set_bulk_limit(&mut self, bytes: usize) {
        self.bulk_bytes_max = Some(bytes);
    }

    fn bulk_bytes_max(&self) -> usize {
        self.bulk_bytes_max.unwrap_or(QUEUE_BYTES_MAX)
    }

    /// The position of the last message.
    #[must_use]
    pub fn end(&self) -> QueuePosition {
        QueuePosition(self.departed + self.messages.len() as u64)
    }

    /// Whether there is space for another message of a client, whose `previous` one got this
    /// position. If not, [`Self::reopened`] reports when there is.
    ///
    /// A client whose previous message still waits is a bulk sender. It may fill only a short part
    /// of the queue, so the others always find room, and little in front of them.
    pub fn has_room(&mut self, previous: Option<QueuePosition>) -> bool {
        let is_bulk = previous.is_some_and(|QueuePosition(position)| position > self.departed);
        let room = self.bytes < if is_bulk { self.bulk_bytes_max() } else { QUEUE_BYTES_MAX };
        self.refusing |= !room;
        room
    }

    /// Whether the queue fell below half of its limit after it refused a message. Reports this
    /// once.
    pub fn reopened(&mut self) -> bool {
        let reopened = self.refusing && self.bytes < self.bulk_bytes_max() / 2;
        self.refusing &= !reopened;
        reopened
    }

    /// Whether the queue is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// How many messages are queued.
    #[must_use]
    pub fn len(&self) -> usize {
        self.messages.len()
    }

    /// The size of the queue in bytes, including [`MESSAGE_OVERHEAD`] for each message.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn payload_bytes(&self) -> usize {
        self.bytes - self.messages.len() * MESSAGE_OVERHEAD
    }

    pub(crate) fn front(&self) -> Option<&Message> {
        self.messages.front()
    }

    pub(crate) fn pop(&mut self) {
        if let Some(message) = self.messages.pop_front() {
            self.bytes -= memory_cost(&message);
            self.departed += 1;
        }
    }
}

fn memory_cost(message: &Message) -> usize {
    message.payload.len() + MESSAGE_OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(size: usize) -> Message {
        Message { payload: Bytes::from(vec![7; size]), safe: false }
    }

    /// R-45m: the queue refuses messages while it is full, and reports once that it has room again.
    #[test]
    fn full_then_open_once() {
        let mut queue = Queue::new();
        while queue.push(message(1 << 20)) == Ok(()) {}
        assert_eq!((queue.len(), queue.refusing, queue.reopened()), (7, true, false));
        while queue.bytes() >= QUEUE_BYTES_MAX / 2 {
            assert!(!queue.reopened());
            queue.pop();
        }
        assert!(queue.reopened() && !queue.reopened() && !queue.refusing);
    }

    ///
    #[test]
    fn only_a_client_with_a_waiting_message_is_held_to_the_bulk_limit() {
        let mut queue = Queue::new();
        queue.set_bulk_limit(1000);
        let [first, second] = [10, 2000].map(|size| {
            queue.push_always(message(size));
            Some(queue.end())
        });
        assert_eq!([None, first, second].map(|last| queue.has_room(last)), [true, false, false]);
        queue.pop();
        assert_eq!([first, second].map(|last| queue.has_room(last)), [true, false]);
    }

    #[test]
    fn one_message_always_fits() {
        let mut queue = Queue::new();
        assert_eq!(queue.push(message(MESSAGE_BYTES_MAX + 1)), Err(SendError::TooLong));
        assert_eq!(queue.push(message(MESSAGE_BYTES_MAX)), Ok(()));
        assert_eq!(queue.push(message(0)), Err(SendError::Full));
    }

    #[test]
    fn empty_messages_are_not_free() {
        let mut queue = Queue::new();
        while queue.push(message(0)) == Ok(()) {}
        assert_eq!(queue.len(), QUEUE_BYTES_MAX / MESSAGE_OVERHEAD);
    }
}
