//! The witness without I/O: a log of records on storage, of which the last one names the nodes that
//! have the deciding vote. `docs/spec/witness.md` has the rules.
//!
//! | module | content |
//! |---|---|
//! | `record` | a record, and its text: [`Record`] |
//! | `voter` | reads and extends the log, and votes by it: [`Voter`] |
//! | `report` | what the program of one node shows to all nodes: [`Report`] |
//! | `problem` | what is wrong with the witness: [`Problem`] |
//! | [`trial`] | whether a store has passed the races, and the times that fit it |
//! | [`disk`] | the log on a shared disk |
#![forbid(unsafe_code)]
#![deny(clippy::indexing_slicing)]

pub mod disk;
mod problem;
mod record;
mod report;
pub mod trial;
mod voter;

pub use problem::{Problem, ProblemKind};
pub use record::{CLOSING_MARK, FencedNodes, RECORD_BYTES_MAX, Record, Stamp};
pub use report::Report;
pub use voter::{Answer, Consent, NetworkFaults, Output, Request, RequestId, Standing, Voter};
