//! The typed payloads that cman's own programs exchange through the table of locks (LK-19).
//!
//! All members list the requests for locks in the same order, and a request disappears with the
//! program or the node that has made it. That makes the table a good carrier for whatever is true
//! only while its author is alive, such as the state of a service, or a question to all nodes. So
//! each request can carry one payload, and a type that implements [`Content`] is such a payload.
//!
//! This crate has the encoding, and the contents that the table itself has to understand. The
//! others are defined beside their users, and [`Topic`] lists them all.
#![forbid(unsafe_code)]

mod content;
mod departure;
mod holder_state;
mod job_mark;
mod reason;
mod service_report;

pub use content::{Clause, Content, Topic, clause};
pub use departure::DepartureNotice;
pub use holder_state::HolderState;
pub use job_mark::JobMark;
pub use reason::{PlannedStop, Reason};
pub use service_report::{Candidacy, ServiceReport};
