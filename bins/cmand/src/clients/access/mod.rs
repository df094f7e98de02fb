//! Where clients connect, what they may do there, and how many there may be.

pub(crate) mod access_log;
pub(crate) mod client_limits;
pub(crate) mod client_sockets;
pub(crate) mod pacemaker_account;
pub(crate) mod peer;
