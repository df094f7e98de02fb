//! The state that all members of a cluster share: process groups, locks, the record of fencings,
//! and a few smaller parts.
//!
//! The layers below agree on *views*, which are lists of members, and deliver the messages of a
//! view to all members in the same order. Each member applies these messages, the *operations*, to
//! its own copy of the state, so the copies stay equal. When a view brings together members with
//! different histories, they first exchange *snapshots* of their state. That exchange is a *sync*.
//!
//! The protocol calls the parts of the state *services*. They are unrelated to the services that
//! users add, which are built on [`locks`]. `docs/spec/replicated-state.md` specifies what all
//! parts have in common, and each part has its own page beside it.
//!
//! The crate does no I/O, reads no clock and uses no random numbers. The caller passes in views,
//! delivered messages and requests of clients, and handles the outputs: messages to multicast and
//! events for clients.
//!
//! # Modules
//!
//! | module | what |
//! |---|---|
//! | [`state`] | [`ReplicatedState`], the entry point, which passes each input to the services |
//! | [`client`] | requests, events and errors of clients |
//! | [`output`] | the other inputs and outputs: [`ViewInfo`], [`Session`], [`Output`] |
//! | `sync` | synchronizes members that come from different views |
//! | `message` | the messages that members multicast |
//! | [`announcements`] | one value that each member publishes, such as its version |
//! | [`barriers`] | named points where nodes wait for each other |
//! | [`fencing`] | which nodes have to be fenced, and which have been |
//! | [`groups`] | groups of processes that exchange messages, like corosync's CPG |
//! | [`locks`] | names that one program holds at a time |
//! | `pauses` | holds back the senders of a group or port for a slow reader |
//! | [`ports`] | numbered ports that clients bind, and messages to them |
//!
//! # Invariants
//!
//! 1. Members that have stayed together since a sync have the same state after the same deliveries.
//! 2. Groups, ports and barriers contain only nodes that are members of the view. For groups,
//!    [`ReplicatedState::stale_entries`] lists the violations.
//! 3. A sync that is interrupted by the next view has changed nothing.
//!
//! # Adding a service
//!
//! Add a variant to each type in [`client`] and to `message::Message`, and a field with a new tag
//! to `message::Snapshots`. Then call the service wherever [`ReplicatedState`] calls all others.
//! All members must know the new operations, so the version of the wire has to rise.
//!
//! # Example
//!
//! ```
//! use cman_replicated::{GroupName, GroupRequest, Output, ReplicatedState, Session, ViewInfo};
//! use cman_types::{Epoch, Incarnation, Instant, Member, MemberId, NodeId, Salt, View, ViewId};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = NodeId::new(1).ok_or("not a node id")?;
//! let me = MemberId { node, incarnation: Incarnation(1), salt: Salt::default() };
//! let mut state = ReplicatedState::new(me, std::time::Duration::from_secs(2));
//!
//! // In a view of this node alone there is nothing to synchronize.
//! let id = ViewId { epoch: Epoch(1), coordinator: me };
//! let view = View { id, members: vec![Member { id: me, address: "127.0.0.1:5405".parse()? }] };
//! let info = ViewInfo { view: &view, transitional: &[node], departed: &[] };
//! state.on_view(Instant::ZERO, &info);
//! assert_eq!(state.poll(), Some(Output::Synced { view: id }));
//!
//! // A client joins. That takes effect only when its operation is delivered.
//! let group = GroupName::new(b"editors")?;
//! let join = GroupRequest::Join { group: group.clone(), pid: 4711 };
//! state.on_client(Instant::ZERO, Session(1), join.into())?;
//! let Some(Output::Multicast { payload, .. }) = state.poll() else { panic!() };
//! assert!(state.members(&group).is_empty());
//!
//! // In a real cluster, the message would now travel to all members, including this one.
//! state.on_deliver(me, payload);
//! assert_eq!(state.members(&group).len(), 1);
//! let Some(Output::Group { listeners, .. }) = state.poll() else { panic!("no recipient") };
//! assert_eq!(*listeners, [Session(1)]);
//! # Ok(())
//! # }
//! ```
#![forbid(unsafe_code)]

pub mod announcements;
pub mod barriers;
pub mod client;
pub mod fencing;
pub mod groups;
pub mod locks;
mod message;
pub mod output;
mod pauses;
pub mod ports;
pub mod state;
mod sync;

pub use barriers::{
    BarrierChange, BarrierError, BarrierEvent, BarrierOptions, BarrierRegistration, BarrierRequest,
};
pub use client::{ClientError, ClientEvent, ClientRequest};
pub use cman_types::{BarrierName, GroupName, Process, group::Reason};
pub use fencing::{FenceError, FenceEvent, FenceProgress, FenceRecord, FenceRequest, FenceStep};
pub use groups::{GroupConfig, GroupError, GroupEvent, GroupMessage, GroupRequest};
pub use locks::{LockError, LockEvent, LockOutcome, LockRequest, LockRules};
pub use output::{Output, Session, ViewInfo};
pub use ports::{PortError, PortEvent, PortRequest, PortSet};
pub use state::ReplicatedState;
