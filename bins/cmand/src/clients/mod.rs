//! The rights and the resources of local clients.
//!
//! The engine thread and the client thread both use these modules. The protocol that is spoken on a
//! client's socket is in [`crate::connections`].

pub(crate) mod access;
pub(crate) mod queue;
