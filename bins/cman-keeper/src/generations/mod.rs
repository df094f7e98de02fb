//! The *generations* of the services' disks, by which a node tells the right disk from a wrong one
//! or from an old copy. [`cman_service::generation`] explains the idea, and has the decisions.
//!
//! | module | content |
//! |---|---|
//! | `book_file` | the files with what this node knows, and with what the operator has accepted |
//! | `disk` | checks and writes the mark in a file system |
//! | `exchange` | shares the generations with the other nodes |
//! | `renewal` | renews the marks while the data changes |

mod book_file;
mod disk;
mod exchange;
mod renewal;

pub(crate) use book_file::accept;
pub(crate) use disk::{check_and_mark, check_unit, check_uuid, renew, uuid_of};
pub(crate) use exchange::Exchange;
pub(crate) use renewal::renew_in_child;
