//! The `cman witness` commands.
//!
//! The *witness* is a tie-breaker that needs no server. It is a log in a *store*, which is a
//! bucket, a shared directory or a shared disk. The last record of the log names the nodes that
//! have its vote. These commands never access the store themselves, but run the program
//! `cman-witness`.
//!
//! | module | content |
//! |---|---|
//! | [`add`] | tests a store, and gives it the vote |
//! | [`keys`] | replaces the keys of a bucket |
//! | [`remove`] | removes the witness, and closes its log |
//! | [`new_vote`] | waits for the vote of a node that has started |
//! | [`status`] | what each member knows of the witness |
//! | [`take`] | makes the witness vote for the members of this node |
//! | [`members`] | reads the reports of the members from the daemon |
//! | [`prepare`] | lets `cman-witness` read and test new settings |
//! | [`program`] | runs `cman-witness` |

pub(crate) mod add;
pub(crate) mod keys;
pub(crate) mod members;
pub(crate) mod new_vote;
mod prepare;
mod program;
pub(crate) mod remove;
pub(crate) mod status;
pub(crate) mod take;
