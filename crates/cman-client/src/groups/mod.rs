//! Process groups: the members of a group, on all nodes, receive the same messages and membership
//! changes in the same order.
//!
//! [`Groups`] blocks; `groups::tokio::Groups` (feature `tokio`) is for asynchronous programs. Both
//! use one connection:
//!
//! - Messages are collected and sent together: when there are enough of them, when the program
//!   receives, or when it calls [`flush`](Groups::flush). While the daemon's queue is full, sending
//!   waits and reads events meanwhile. [`Groups::open_within`] limits that time; without it a
//!   program waits as long as the daemon hangs.
//! - The daemon disconnects a program that does not read its events. Other programs are not
//!   affected. Events that arrive while a call waits for the daemon are buffered, up to 64 MiB.
//!   After that the call fails with [`Error::Unread`].
//! - A sender receives its own messages too, at the same position in the order as all other
//!   members. Only then does it know that a message was sent. If the connection breaks earlier, the
//!   others may or may not have received the message. [`Lost`] counts such messages.
//!
//! ```no_run
//! use cman_client::groups::{GroupName, Groups, Incoming};
//! use cman_client::ipc::GroupEvent;
//! use std::path::Path;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut groups = Groups::open(Path::new("/run/cman"), "example")?;
//! let chat = GroupName::new(b"chat")?;
//! groups.join(&chat)?;
//! groups.send(&chat, b"hello", false)?;
//! while let Some(incoming) = groups.receive(None)? {
//!     if let Incoming::Group(GroupEvent::Message(message)) = incoming {
//!         println!("{}: {:?}", message.sender, message.payload);
//!     }
//! }
//! # Ok(())
//! # }
//! ```

mod blocking;
mod protocol;
#[cfg(test)]
mod tests;
#[cfg(feature = "tokio")]
pub mod tokio;

pub use blocking::Groups;
pub use cman_types::{
    GroupName, Process,
    group::{GROUP_MESSAGE_MAX, NameTooLong, Reason},
};

pub use cman_ipc::ListedGroup;

#[cfg(doc)]
use crate::Error;
use cman_ipc::{EventMessage, GroupEvent};

/// A received event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Incoming {
    /// An event of the cluster: views and quorum for subscribers, the daemon's shutdown for every
    /// client.
    Cluster(EventMessage),
    /// An event of a group that this process is a member of.
    Group(GroupEvent),
}

/// The state that is lost with a connection.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Lost {
    /// Groups that this process was a member of, or had requested to join. It is no longer a
    /// member, and it receives nothing about their later events.
    pub groups: Vec<GroupName>,
    /// Messages of this process that it has not received back. Each of them was delivered either to
    /// all members that stayed in the group, or to none.
    pub unconfirmed: u64,
}
