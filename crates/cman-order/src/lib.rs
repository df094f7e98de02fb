//! The ordered messages of one view, as a state machine.
//!
//! A [`Stream`] is one member's part in one view. It does no I/O, reads no clock, takes random
//! numbers from a seed and is independent of how views are agreed on. The caller
//!
//! 1. passes in messages of clients ([`Stream::send`]) and frames of other members
//!    ([`Stream::on_data`], [`Stream::on_sequence`], [`Stream::on_repair_request`],
//!    [`Stream::on_ack`], [`Stream::on_probe_reply`]),
//! 2. calls [`Stream::flush`] after all pending input, and at the latest at [`Stream::due`],
//! 3. handles [`Stream::poll_frame`], [`Stream::poll_probe`] and [`Stream::poll_delivery`],
//! 4. ends the stream with its view: [`Stream::freeze`]; [`Stream::holdings`] for the proposer,
//!    which computes a [`plan`] from those of all members; [`Stream::recover`]; [`Stream::close`].
//!
//! Messages to send wait in a [`Queue`], which survives view changes. Rule numbers (R-xx) and
//! promises (P1 to P7) are those of the protocol specification.
//!
//! | module | contents |
//! |---|---|
//! | `queue`, `fragmenter`, `fragment` | the send queue, and how messages are packed into units |
//! | `window`, `congestion`, `pacer` | what is in flight, how much may be, and at which rate |
//! | `bottleneck` | which member slows this sender down |
//! | `units`, `records`, `store` | the received units, their order records, and both together |
//! | `sequencer` | at the coordinator: assigns sequence numbers, tracks all members |
//! | `ack_schedule` | when a member acknowledges what it holds |
//! | `unit_requests`, `record_requests`, `peers` | requests for missing units and records |
//! | `repair_responses` | responses to such requests |
//! | `forwarding`, `tail_relay` | help for members without a path to or from the coordinator |
//! | `delivery`, `reassembly` | units back to messages, in sequence |
//! | `recovery`, `ranges` | how the sequence of a view ends |
//! | `waits` | measures round trips, and derives the waits for repairs from them |
//! | `stream` | combines all of these |
//! | `stream_limits`, `setup`, `backoff` | limits and intervals, with their reasons |
//!
//! # Invariants
//!
//! 1. A message is delivered only after everything before it in the sequence.
//! 2. Only units that are stable and delivered here are freed, so no member can lack a freed one.
//! 3. Contiguous records name each sender's units by number, without gaps. So *held* advances run
//!    by run, and the sequence number of a unit is found by arithmetic.
//! 4. At most one own message is partly sent: the first of the queue. It stays in the queue until
//!    its last fragment is sent.
//! 5. Memory is bounded whatever other members send, and every received number is checked.
//! 6. When all members hold everything and have received that, no frames are sent.
//!
//! # Example
//!
//! In a view of one member a message is delivered by the next flush.
//!
//! ```
//! use bytes::Bytes;
//! use cman_order::{Message, Queue, Setup, Stream};
//! use cman_types::{Epoch, Incarnation, Instant, MemberId, NodeId, Salt, ViewId};
//! use core::time::Duration;
//!
//! let node = NodeId::new(1).unwrap();
//! let coordinator = MemberId { node, incarnation: Incarnation(1), salt: Salt::default() };
//! let setup = Setup {
//!     view: ViewId { epoch: Epoch(1), coordinator },
//!     members: 1,
//!     me: 0,
//!     coordinator: 0,
//!     room: 1300,
//!     heartbeat_interval: Duration::from_millis(167),
//!     token: Duration::from_secs(2),
//!     lag_timeout: Duration::from_secs(4),
//!     seed: 1,
//! };
//! let mut stream = Stream::open(Instant::ZERO, setup, Queue::new());
//! stream.send(Message { payload: Bytes::from_static(b"hello"), safe: true }).unwrap();
//! stream.flush(Instant::ZERO);
//! let delivery = stream.poll_delivery().unwrap();
//! assert_eq!((delivery.number, &delivery.payload[..]), (1, &b"hello"[..]));
//! assert_eq!((stream.poll_frame(), stream.due()), (None, Instant::FAR));
//! ```
#![forbid(unsafe_code)]

mod ack_schedule;
mod backoff;
mod bottleneck;
mod congestion;
mod delivery;
mod forwarding;
mod fragment;
mod fragmenter;
mod pacer;
mod peers;
mod queue;
mod ranges;
mod reassembly;
mod record_requests;
mod records;
mod recovery;
mod repair_responses;
mod sequencer;
mod setup;
mod stats;
mod store;
mod stream;
pub mod stream_limits;
mod tail_relay;
mod unit_requests;
mod units;
mod waits;
mod window;

pub use delivery::Delivery;
pub use queue::{Message, Queue, QueuePosition, SendError};
pub use recovery::plan;
pub use setup::Setup;
pub use stats::Stats;
pub use stream::{Closed, Outgoing, Stream};
