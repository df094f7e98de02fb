//! The decisions of the *witness*, which breaks the tie when a cluster splits into equal halves.
//!
//! The witness is not a server. It is a log of numbered records in a *store* that all nodes can
//! reach: a bucket, a shared directory or a shared disk. The last record names the nodes that have
//! one extra vote. A half that wants the vote for itself creates the next record, and the store
//! lets only one such attempt succeed.
//!
//! Each node runs a program that reads and writes this log. This crate has the logic of that
//! program, and does no I/O. `docs/spec/witness.md` has the rules.
//!
//! | module | content |
//! |---|---|
//! | `record` | a record of the log, and its text: [`Record`] |
//! | `voter` | decides what to read and write, and when the node has the vote: [`Voter`] |
//! | `report` | what the program of one node tells the other nodes: [`Report`] |
//! | `problem` | what can be wrong with the witness: [`Problem`] |
//! | [`trial`] | judges whether a new store is suitable, and how often to poll it |
//! | [`disk`] | keeps the log on a shared disk |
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
