//! The replicated state: all members of a view apply the same operations in the same order, and so
//! have the same state. `docs/spec/replicated-state.md` specifies what all its parts share, and
//! each part has a page beside it. The protocol calls these parts *services*. They are unrelated to
//! the services that users add, which are built on [`locks`].
//!
//! The crate does no I/O, reads no clock and uses no random numbers. The caller passes in views,
//! delivered messages and requests of clients, and handles the outputs: messages to multicast and
//! events for clients.
//!
//! | module | what |
//! |---|---|
//! | [`state`] | [`ReplicatedState`] combines the rest: `on_*` in, `poll` out |
//! | [`client`] | requests, events and errors of clients |
//! | [`output`] | the inputs and outputs: [`ViewInfo`], [`Session`], [`Output`] |
//! | `sync` | synchronizes members that come from different views |
//! | `message` | the messages that members multicast |
//! | [`announcements`] | what members make known to all others |
//! | [`barriers`] | named points where nodes wait for each other |
//! | [`fencing`] | which nodes have to be fenced, and which were |
//! | [`groups`] | closed process groups |
//! | [`locks`] | names that one program holds at a time |
//! | `pauses` | holds back the senders of a group or port for a slow reader |
//! | [`ports`] | bound ports, and messages to ports |
//!
//! To add a service: add a variant to each type in [`client`] and to `message::Message`, a field
//! with a new tag to `message::Snapshots`, and call the service wherever [`ReplicatedState`] calls
//! all others. Earlier releases ignore both, so the service needs a new feature level, and refuses
//! its clients below it: see [`ReplicatedState::feature_level`].
//!
//! Invariants: (1) members that stayed together since a sync have the same state after the same
//! deliveries; (2) groups, ports and barriers contain only nodes that are members of the view:
//! [`ReplicatedState::stale_entries`] is empty; (3) an aborted sync has changed nothing.
//!
//! ```
//! use cman_replicated::{GroupName, GroupRequest, Output, ReplicatedState, Session, ViewInfo};
//! use cman_types::{
//!     Epoch, FeatureLevel, Incarnation, Instant, Member, MemberId, NodeId, Salt, View, ViewId,
//! };
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = NodeId::new(1).ok_or("not a node id")?;
//! let me = MemberId { node, incarnation: Incarnation(1), salt: Salt::default() };
//! let mut state = ReplicatedState::new(me, std::time::Duration::from_secs(2));
//!
//! // In a view of this node alone there is nothing to synchronize.
//! let id = ViewId { epoch: Epoch(1), coordinator: me };
//! let view = View { id, members: vec![Member { id: me, address: "127.0.0.1:5405".parse()? }] };
//! let level = FeatureLevel::BASE;
//! let info = ViewInfo { view: &view, transitional: &[node], departed: &[], level };
//! state.on_view(Instant::ZERO, &info);
//! assert_eq!(state.poll(), Some(Output::Synced { view: id }));
//!
//! // A client joins. The operation is multicast and applied when it is delivered.
//! let group = GroupName::new(b"editors")?;
//! let join = GroupRequest::Join { group: group.clone(), pid: 4711 };
//! state.on_client(Instant::ZERO, Session(1), join.into())?;
//! let Some(Output::Multicast { payload, .. }) = state.poll() else { panic!() };
//! assert!(state.members(&group).is_empty());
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
