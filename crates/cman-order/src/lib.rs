//! Delivers the messages of all members to all members, in one agreed order.
//!
//! The nodes of a cluster keep their copies of shared state equal by applying the same messages in
//! the same order. The network does not provide that: it loses, repeats and reorders datagrams. If
//! n2 and n3 ask for a lock at the same moment, and each sees its own request first, both believe
//! that they hold it.
//!
//! So one member decides the order. A *view* is the list of members that the nodes have agreed on,
//! and one of them is its *coordinator*. A sender packs its messages into *units* that fit a
//! datagram, and sends these directly to all members. The coordinator gives each unit a sequence
//! number, and announces that in an *order record*. Every member delivers by these numbers:
//!
//! ```text
//!  n2 sends A, and n3 sends B, to all members.
//!  n1, the coordinator, receives B first. It announces: B is number 1, A is number 2.
//!  n3 has both, and delivers B and then A.
//!  n2 has A, but B was lost on the way. It asks for B, and only then delivers B and A.
//! ```
//!
//! Members acknowledge what they have received. A unit that all of them have is *stable*. Until
//! then they keep it, so that they can *repair* a loss at another member. A message that is marked
//! as *safe* is delivered only when it is stable, or when its view ends. Each sender also limits
//! how much it has in flight, so that it does not overrun slower members or the network.
//!
//! When a member dies, its last messages may have reached only some of the others. So at the end of
//! a view, the remaining members *freeze* their streams, and report what they hold. The node that
//! proposes the next view turns the reports into one *plan*, and each member fetches what it lacks.
//! Members that move to the next view together have therefore delivered the same messages in the
//! same order. This is known as *virtual synchrony*.
//!
//! # Using a stream
//!
//! A [`Stream`] is one member's part in one view. It does no I/O, reads no clock, and takes its
//! random numbers from a seed. It does not know how views are agreed on; that is the job of its
//! caller, `cman-proto`. The caller
//!
//! 1. passes in the messages of clients ([`Stream::send`]) and the frames of other members
//!    ([`Stream::on_data`], [`Stream::on_sequence`], [`Stream::on_repair_request`],
//!    [`Stream::on_ack`], [`Stream::on_probe_reply`]);
//! 2. calls [`Stream::flush`] after all pending input, and no later than [`Stream::due`];
//! 3. takes the results from [`Stream::poll_frame`], [`Stream::poll_probe`] and
//!    [`Stream::poll_delivery`];
//! 4. ends the stream when the view ends. It calls [`Stream::freeze`], and sends
//!    [`Stream::holdings`] to the proposer, which computes a [`plan`] from the holdings of all
//!    members. It then calls [`Stream::recover`] and [`Stream::close`].
//!
//! Messages that have not been sent yet wait in a [`Queue`], which is passed on to the next view.
//!
//! # Where to read on
//!
//! `docs/spec/order.md` has the promises (P1 to P7), and the rules to which the numbers in this
//! crate refer. In the code, start at `stream`, which combines the other modules.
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
//! | `stats` | counters for the metrics |
//! | `stream` | combines all of these |
//! | `stream_limits`, `setup`, `backoff` | limits and intervals, with their reasons |
//!
//! # Invariants
//!
//! 1. A message is delivered only after everything before it in the sequence.
//! 2. Only units that are stable and delivered here are freed, so no member can lack a freed one.
//! 3. Contiguous records name each sender's units by number, without gaps. So *held*, the number
//!    up to which a member has every record and unit, advances one run of consecutive units at a
//!    time, and the sequence number of a unit is found by arithmetic.
//! 4. At most one of this member's messages is partly sent: the first in the queue. It stays there
//!    until its last fragment is sent.
//! 5. Memory is bounded whatever other members send, and every received number is checked.
//! 6. Once all members have everything, and know that they do, no more frames are sent.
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
