//! The commands about the witness. `cman-witness` does all that needs the store.
//!
//! | module | content |
//! |---|---|
//! | [`add`] | proves a store, and gives it the vote |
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
