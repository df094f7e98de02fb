//! Whether a cluster does its work, and what the loss of a node would stop. Every program that
//! judges a cluster does so with these functions, which do no I/O.
//!
//! | module | content |
//! |---|---|
//! | [`planned`] | the redundancy that a configuration gives if everything works |
//! | [`losses`] | what a loss of members stops, and how many may fail |
#![forbid(unsafe_code)]

pub mod losses;
pub mod planned;
