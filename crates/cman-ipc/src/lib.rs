//! The messages between clients and the daemon, and their encoding.
//!
//! This crate does no I/O: [`encode`] converts a [`Message`] into bytes, and a [`Decoder`] converts
//! received bytes into messages.
//!
//! # The connection
//! 1. The client connects to [`paths::PUBLIC_SOCKET`] or [`paths::ADMIN_SOCKET`] in the run
//!    directory and sends [`Hello`] with the range of its protocol versions.
//! 2. The daemon answers with [`Welcome`] and the version for all further messages, or with an
//!    [`ErrorReply`] with [`ErrorCode::Version`], and closes the connection.
//! 3. The client sends [`Request`]s. Each has exactly one [`Reply`], in order. A long reply,
//!    such as that to [`Request::Logs`], comes in several chunks, of which the last is marked.
//! 4. A client that joins a process group receives the [`GroupEvent`]s of the group. Whether its
//!    own messages to groups have replies depends on the [`hello::Channel`] that it has chosen.
//! 5. Messages to ports, a feature of the [`classic`] interface, have no reply. The daemon
//!    processes them even while an earlier request of the client is pending.
//! 6. Requests for locks ([`locks::KeeperRequest`]) have no reply either. The daemon reports their
//!    outcome with [`locks::KeeperEvent`]s.
//! 7. After [`Request::Subscribe`] the client receives [`EventMessage`]s. The current view, the
//!    quorum state and links that are down come first, so that nothing is missed.
//!    [`Request::PastEvents`] and [`Request::MemberEvents`] return recent events before their last
//!    reply.
//!
//! # The frame
//! All integers are little endian.
//!
//! | bytes | content |
//! |---|---|
//! | 0..4 | length of the body, at most [`frame::BODY_MAX`], or [`group::GROUP_BODY_MAX`] |
//! | 4..6 | kind of the message, see [`kind`] |
//! | 6..8 | protocol version of the body |
//! | 8.. | the body in postcard format; messages to groups have their own, see [`group`] |
//!
//! # Compatibility
//! An unknown kind is not an error: the decoder returns [`Message::Unknown`], the daemon replies
//! with [`ErrorCode::Unsupported`], and a client ignores the message. Any other change of a body
//! needs a new protocol version. `Hello` and `Welcome` never change their layout; fields may only
//! be added at the end.
//!
//! | module | content |
//! |---|---|
//! | [`frame`] | encodes and decodes frames |
//! | [`kind`] | the numbers of the message kinds |
//! | [`message`] | all messages |
//! | [`hello`], [`request`], [`reply`], [`event`] | the parts of messages |
//! | [`group`] | events of groups |
//! | [`locks`] | requests for locks, and their events |
//! | [`services`] | where the services of the configuration run |
//! | [`outages`] | the times in which a service did not work |
//! | [`copies`] | the state of the data that a service mirrors with DRBD |
//! | [`classic`], [`notice`] | requests and events of the interface of the original `libcman` |
//! | [`corosync`] | requests and events of the corosync interface |
//! | [`status`], [`nodes`] | the replies about this node, and about all nodes |
//! | [`diagnosis`], [`problems`] | what is wrong, and what the loss of a node would cost |
//! | [`cluster_state`] | the reply that has all of these at one instant |
//! | [`sentences`] | the texts that programs parse |
//! | [`network_paths`] | the paths to other nodes |
//! | [`paths`] | the names of sockets and files |
#![forbid(unsafe_code)]
#![warn(missing_docs)]
#![deny(clippy::indexing_slicing)]

pub mod access;
mod body;
pub mod classic;
pub mod cluster_state;
pub mod copies;
pub mod corosync;
pub mod diagnosis;
mod error;
pub mod event;
pub mod fencing;
pub mod frame;
pub mod group;
mod header;
pub mod hello;
mod ids;
pub mod kind;
pub mod locks;
pub mod message;
pub mod network_paths;
pub mod nodes;
pub mod notice;
pub mod outages;
pub mod paths;
pub mod problems;
pub mod reply;
pub mod request;
pub mod sentences;
pub mod services;
pub mod status;
#[cfg(test)]
mod tests;
pub mod witness;

pub use classic::ClassicRequest;
pub use cluster_state::ClusterState;
pub use corosync::{CorosyncEvent, CorosyncRequest};
pub use error::{ErrorCode, ErrorReply};
pub use event::{Event, EventMessage};
pub use frame::{DecodeError, Decoder, EncodeError, encode};
pub use group::{GroupConfig, GroupEvent, GroupMessage, GroupRefused, ListedGroup};
pub use hello::{Channel, Hello, Welcome};
pub use message::Message;
pub use network_paths::{NetworkPath, NetworkPathsReply};
pub use nodes::{NodeStatus, NodesReply};
pub use notice::Notice;
pub use reply::Reply;
pub use request::Request;
pub use status::StatusReply;
