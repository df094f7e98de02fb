//! Keeps the log of a witness on a shared disk.
//!
//! The witness breaks the tie when a cluster splits into equal halves. It is a log of numbered
//! records, and relies on only one node being able to create the next record. A disk offers only
//! reads and writes, so the nodes agree on each record by Disk Paxos (Gafni and Lamport).
//!
//! Each node writes only its own [`Slot`], and reads all of them. [`Client`] decides what to write,
//! [`Layout`] converts between slots and bytes, and [`survey()`] checks that formatting a disk
//! would destroy nothing. The caller does all I/O. The rules are in `docs/spec/disk-witness.md`.

mod client;
mod layout;
mod slot;
mod survey;

pub use client::{Client, Step, pause_after_conflict};
pub use layout::{Area, BLOCK_BYTES, Damage, Layout, RESERVED_BYTES, SLOTS, TEXT_BYTES_MAX};
pub use slot::{Ballot, Proposal, Slot, State};
pub use survey::{Occupant, survey};
