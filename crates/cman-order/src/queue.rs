//! The queue in which this node's messages wait until they can be sent.
//!
//! An accepted message is never dropped, so the queue pushes back instead: it refuses messages
//! while it is full, and later reports once that it has room again (R-45m).
//!
//! One client that sends as fast as it can could fill all of the queue, and another client's lock
//! request would then wait behind megabytes of data. So there is a second, much lower limit for
//! *bulk senders*, which are the clients whose previous message is still in the queue.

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
    /// The queue is full. Try again after [`Queue::reopened`] has returned true.
    Full,
    /// The message is longer than [`MESSAGE_BYTES_MAX`], so it is useless to try again.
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

/// The messages of this node that have not been sent completely. The queue outlasts view changes
/// (R-40m).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Queue {
    messages: VecDeque<Message>,
    /// The sum of [`memory_cost`] over all messages.
    bytes: usize,
    /// How many messages have left the queue.
    departed: u64,
    /// The limit for bulk senders. It is `None` until the node has its first view.
    bulk_bytes_max: Option<usize>,
    /// Whether a caller was refused and has not been notified of free space since.
    refusing: bool,
}

impl Queue {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Queues a message. Messages are delivered in the order of these calls.
    ///
    /// # Errors
    /// Fails if the queue is full, or if the message is too long. An empty queue takes a message of
    /// any permitted length.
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

    /// Queues a message even if the queue is full. This is for the few small messages that the
    /// daemon itself sends.
    pub fn push_always(&mut self, message: Message) {
        self.bytes += memory_cost(&message);
        self.messages.push_back(message);
    }

    /// Queues a message at `index`, even if the queue is full.
    pub(crate) fn insert(&mut self, index: usize, message: Message) {
        self.bytes += memory_cost(&message);
        self.messages.insert(index.min(self.messages.len()), message);
    }

    /// Sets the limit for bulk senders. The caller passes as much as this node can send in
    /// about one round trip, so the queue stays short in time on any network.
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

    /// Whether there is room for another message of a client. `previous` is what [`Self::end`]
    /// returned after that client's previous message was queued. If there is no room,
    /// [`Self::reopened`] reports when there is.
    pub fn has_room(&mut self, previous: Option<QueuePosition>) -> bool {
        let is_bulk_sender =
            previous.is_some_and(|QueuePosition(position)| position > self.departed);
        let limit = if is_bulk_sender { self.bulk_bytes_max() } else { QUEUE_BYTES_MAX };
        let has_room = self.bytes < limit;
        if !has_room {
            self.refusing = true;
        }
        has_room
    }

    /// Returns true once after a refusal, as soon as the queue has drained to less than half of the
    /// limit for bulk senders.
    pub fn reopened(&mut self) -> bool {
        let reopened = self.refusing && self.bytes < self.bulk_bytes_max() / 2;
        if reopened {
            self.refusing = false;
        }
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

    /// Only seven messages of 1 MiB fit into 8 MiB, because each has an overhead (R-45m).
    #[test]
    fn a_full_queue_reports_once_that_it_has_room_again() {
        let mut queue = Queue::new();
        while queue.push(message(1 << 20)) == Ok(()) {}
        assert_eq!((queue.len(), queue.refusing, queue.reopened()), (7, true, false));

        while queue.bytes() >= QUEUE_BYTES_MAX / 2 {
            assert!(!queue.reopened());
            queue.pop();
        }
        assert!(queue.reopened());
        assert!(!queue.reopened());
        assert!(!queue.refusing);
    }

    /// Two clients have one message each in the queue, and a third has none.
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
    fn an_empty_queue_takes_a_message_of_the_greatest_length() {
        let mut queue = Queue::new();
        assert_eq!(queue.push(message(MESSAGE_BYTES_MAX + 1)), Err(SendError::TooLong));
        assert_eq!(queue.push(message(MESSAGE_BYTES_MAX)), Ok(()));
        assert_eq!(queue.push(message(0)), Err(SendError::Full));
    }

    #[test]
    fn empty_messages_count_towards_the_limit() {
        let mut queue = Queue::new();
        while queue.push(message(0)) == Ok(()) {}
        assert_eq!(queue.len(), QUEUE_BYTES_MAX / MESSAGE_OVERHEAD);
    }
}
