//! The I/O for services that use DRBD. [`cman_service::drbd`] makes the decisions.
//!
//! | module | content |
//! |---|---|
//! | `resource` | runs `drbdadm` and `drbdsetup` |
//! | `handler` | the command `fence-peer`, and the socket on which it asks the keeper |
//! | `copy` | carries out the actions for the copy of one service |

mod copy;
mod handler;
mod resource;

pub(crate) use copy::CopyIo;
pub(crate) use handler::{Call, Caller, ask_keeper, fence_peer, listen};
pub(crate) use resource::{Resource, take_down};
