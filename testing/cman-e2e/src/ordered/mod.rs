//! Tests the guarantees of process groups, whose members all receive the same messages in the same
//! order. Test members record everything that they send and receive, and the records are compared
//! afterwards.
//!
//! | module | content |
//! |---|---|
//! | [`session`] | the record of one connection of a member |
//! | [`member`] | a member on one node, which reconnects when its daemon restarts |
//! | [`members`] | a member on each node of a cluster |
//! | [`mod@check`] | the checks of all sessions together |

pub mod check;
pub mod member;
pub mod members;
pub mod session;

pub use check::check;
pub use member::{Load, Member};
pub use members::Members;
pub use session::{Entry, Received, Seen, Session, View};
