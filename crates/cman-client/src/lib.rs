//! Connects programs to the cluster daemon of this machine.
//!
//! The interface blocks; it uses the Unix sockets of the standard library and needs no runtime.
//! Each method of a [`Connection`] sends a request and waits for the reply.
//! [`Connection::subscribe`] turns a connection into a stream of [`Events`]. [`Groups`] has a
//! connection of its own. [`Lease`] reads from shared memory whether this node has quorum, so its
//! answer is correct even while the daemon hangs.
//!
//! ```no_run
//! use cman_client::{Connection, Socket};
//! use std::path::Path;
//!
//! # fn main() -> Result<(), cman_client::Error> {
//! let run_dir = Path::new("/run/cman");
//! let mut daemon = Connection::open(run_dir, Socket::Public, "example")?;
//! println!("{} is {}", daemon.status()?.node_name, daemon.status()?.state);
//! for event in daemon.subscribe()? {
//!     println!("{:?}", event?.event);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! | module | content |
//! |---|---|
//! | [`connection`] | requests and their replies |
//! | [`events`] | events as an iterator |
//! | [`split_connection`] | requests and events on separate connections, for libraries |
//! | [`groups`] | process groups with totally ordered messages |
//! | [`locks`] | names that one program of the cluster holds at a time |
//! | [`lease`] | the quorum lease, read from a shared page |
//! | [`environment`] | the daemon's run directory, and the name of this program |
//! | [`process`] | detects a running daemon that does not answer |
//! | [`error`] | errors, with advice for each |
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod connection;
mod daemon_socket;
pub mod environment;
pub mod error;
pub mod events;
#[cfg(any(test, feature = "fake-daemon"))]
pub mod fake_daemon;
pub mod groups;
pub mod lease;
pub mod locks;
pub mod process;
pub mod split_connection;
#[cfg(test)]
mod tests;
mod wire;

pub use bytes::Bytes;
pub use cman_io::{clock::now as boot_time, lease_page::LeaseError};
pub use cman_ipc as ipc;
pub use cman_types as types;
pub use cman_types::{Instant, NodeId};
pub use connection::{Connection, MemberRecords, Socket};
pub use error::Error;
pub use events::Events;
pub use groups::Groups;
pub use lease::Lease;
pub use locks::{Lock, LockSession};
pub use split_connection::{EventConnection, RequestConnection};

/// Compiles the example of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
