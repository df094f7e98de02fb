//! The parts of the support archive.
//!
//! | module | what |
//! |---|---|
//! | [`archive`] | the file itself |
//! | [`system`] | facts about the machine |

pub(crate) mod archive;
pub(crate) mod system;
