//! Invitations, with which a new machine joins a cluster.
//!
//! A member of the cluster prints an invitation as one line of text, and the operator copies it to
//! the new machine. With it, that machine connects to the member, and fetches the configuration and
//! the key of the cluster.
//!
//! | module | content |
//! |---|---|
//! | `line` | the line that the operator copies to the new machine |
//! | [`channel`] | the encrypted connection, over any stream |
#![forbid(unsafe_code)]

pub mod channel;
pub mod line;

pub use channel::{Channel, Connection};
pub use line::{Invitation, Secret};
