//! All the logic of one cluster node, without any I/O.
//!
//! [`Node`] joins the session layer, which authenticates and encrypts datagrams, to the protocol
//! engine and to the services that clients use. It opens no socket, reads no clock, and derives its
//! random numbers from a seed. So the daemon and the simulator can run the same code. The
//! documentation of [`Node`] explains how to drive it.
#![forbid(unsafe_code)]

pub mod client_requests;
mod commands;
mod found_state;
pub mod input;
mod link_set;
pub mod locks;
mod memory;
mod names;
mod node;
mod notices;
mod operator_text;
mod outages;
pub mod output;
mod path_probes;
mod paths;
mod patience;
mod quorum_device;
mod readers;
mod reconfiguration;
mod recorded;
mod routing;
mod services;
pub mod session_layer;
mod silence_wait;
mod status;
mod views;
mod witness;

pub use client_requests::{PortUnknown, Refused};
pub use cman_order::{Message, SendError, Stats as StreamStats};
pub use cman_proto::event::{Deliver, Rejection};
pub use cman_quorum::{ClusterConfig, DeviceError, Safeguards, Timing, VoteChangeError, VoteRules};
pub use cman_replicated::locks::DepartureNotice;
pub use cman_replicated::{
    BarrierChange, BarrierError, BarrierEvent, BarrierName, BarrierOptions, BarrierRegistration,
    BarrierRequest, ClientError, ClientEvent, ClientRequest, FenceError, FenceEvent, FenceProgress,
    FenceRecord, FenceRequest, FenceStep, GroupError, GroupEvent, GroupMessage, GroupName,
    GroupRequest, PortError, PortEvent, PortRequest, PortSet, Process, Session,
};
pub use cman_wire::{WIRE_VERSION, frame::ConfigFile};
pub use found_state::{ConfigSource, FoundState, StateFile};
pub use input::{Command, CommandError, Lane, NodeConfig, Setup};
pub use link_set::{LinkSet, Links};
pub use memory::Blockade;
pub use names::NodeNames;
pub use node::Node;
pub use operator_text::MULTICAST_ADVICE;
pub use outages::{NearMiss, Outage};
pub use output::{
    Destination, DeviceStatus, Event, LastWill, MemberChange, NodeStatus, Rejected, State, Status,
    Store, Transmit, ViewEvent,
};
pub use paths::{PathStatus, SizeLimit};
pub use patience::Patience;
pub use readers::{Backlog, Readers};
