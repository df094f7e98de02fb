//! The log on a shared disk, which has only reads and writes. `docs/spec/disk-witness.md` has the
//! rules.
//!
//! | module | content |
//! |---|---|
//! | `slot` | what one node stores: [`Slot`], [`State`] |
//! | `client` | answers the requests of a voter by Disk Paxos: [`Client`] |
//! | `layout` | the bytes on the disk: [`Layout`] |
//! | `survey` | whether a disk may be overwritten: [`survey()`] |

mod client;
mod layout;
mod slot;
mod survey;

pub use client::{Client, Step, pause_after_conflict};
pub use layout::{Area, BLOCK_BYTES, Damage, Layout, RESERVED_BYTES, SLOTS, TEXT_BYTES_MAX};
pub use slot::{Ballot, Proposal, Slot, State};
pub use survey::{Occupant, survey};
