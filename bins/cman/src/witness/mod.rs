//! The commands about the witness. `cman-witness` does all that needs the store.
//!
//! | module | content |
//! |---|---|
//! | [`add`] | proves a store, and gives it the vote |
//! | [`status`] | what each member knows of the witness |
//! | [`take`] | makes the witness vote for the members of this node |
//! | [`members`] | reads the reports of the members from the daemon |
//! | [`program`] | runs `cman-witness` |

pub(crate) mod add;
pub(crate) mod members;
mod program;
pub(crate) mod status;
pub(crate) mod take;
