//! The basic types of cman, a cluster manager, which all its other crates share.
//!
//! The machines of a cluster are *nodes*. They agree on a list of members, which is called a
//! *view*, and count their votes to decide whether that view has quorum. On top of this, programs
//! use process groups, barriers and locks.
//!
//! This crate depends on nothing, does no I/O and reads no clock.
//!
//! | module | contents |
//! |---|---|
//! | [`node`] | the identity of a node, and of each run of its daemon |
//! | [`node_set`] | sets of node ids |
//! | [`address`] | which loopback addresses a node may have |
//! | [`view`] | views and their ids |
//! | [`group`] | named sets of processes |
//! | [`barrier`] | the names of barriers, at which nodes wait for each other |
//! | [`lock`] | the names of cluster-wide locks, and requests for them |
//! | [`replacement`] | how a machine finds out that its work has been taken over |
//! | [`config_id`] | the identity of a configuration |
//! | [`vote_state`] | the changes of votes that members store |
//! | [`majority`] | a rule for counting votes |
//! | [`vote_text`] | the vote state as text |
//! | [`vote_options`] | options that change when a view has quorum |
//! | [`witness`] | what a node asks the witness, which breaks a tie between two halves |
//! | [`timeouts`] | the settings from which the protocol's timers are derived |
//! | [`time`] | instants on a node's own monotonic clock |
//! | [`round_trip`] | the estimate of the time until another node answers |
//! | [`span`] | durations as text for operators |
//! | [`hash`] | a hash that is the same in every build |
//! | [`secret`] | which settings must be hidden in output |
//! | [`service_record`] | the names in the files that say which services may be running |
//! | [`text`] | text for people: printable, and with the names of nodes |
//! | [`prng`] | the seeded generator of random numbers |
//! | [`message_sizes`] | how large the message of a program may be |
//! | [`limits`] | limits of the whole product |
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod address;
pub mod barrier;
pub mod config_id;
pub mod group;
pub mod hash;
pub mod limits;
pub mod lock;
pub mod majority;
pub mod message_sizes;
pub mod node;
pub mod node_set;
pub mod prng;
pub mod replacement;
pub mod round_trip;
pub mod secret;
pub mod service_record;
pub mod span;
pub mod text;
pub mod time;
pub mod timeouts;
pub mod view;
pub mod vote_options;
pub mod vote_state;
pub mod vote_text;
pub mod witness;

pub use barrier::BarrierName;
pub use config_id::ConfigId;
pub use group::{GroupName, Process};
pub use majority::Majority;
pub use node::{Incarnation, Member, MemberId, NodeId, Salt};
pub use node_set::NodeSet;
pub use prng::Prng;
pub use round_trip::RoundTrip;
pub use span::Span;
pub use time::Instant;
pub use view::{Epoch, View, ViewId};
pub use vote_options::VoteOptions;
pub use vote_state::{
    Declaration, ExpectedVotes, VoteChange, VoteOverrides, VoteState, VoteVersion,
};
