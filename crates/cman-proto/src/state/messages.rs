//! Holds the *stream*, which delivers the messages of programs to all members of a view in the same
//! order. Each view has a stream of its own.

use cman_order::{Queue, Stream};
use cman_types::Instant;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct MessageState {
    pub stream: StreamState,
    /// Whether the stream has had input since it was last flushed. It is flushed once after a whole
    /// batch of inputs.
    pub has_input: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum StreamState {
    /// This node has not been in a view yet, so messages are queued.
    Waiting(Queue),
    /// The stream of the last view. It stops delivering when that view ends.
    Open(Box<Stream>),
}

impl MessageState {
    pub(crate) fn new() -> Self {
        Self { stream: StreamState::Waiting(Queue::default()), has_input: false }
    }

    /// When the stream next has work to do.
    pub(crate) const fn due(&self, now: Instant) -> Instant {
        if self.has_input {
            return now;
        }
        match &self.stream {
            StreamState::Waiting(_) => Instant::FAR,
            StreamState::Open(stream) => stream.due(),
        }
    }

    pub(crate) const fn stream_mut(&mut self) -> Option<&mut Stream> {
        match &mut self.stream {
            StreamState::Waiting(_) => None,
            StreamState::Open(stream) => Some(stream),
        }
    }
}
