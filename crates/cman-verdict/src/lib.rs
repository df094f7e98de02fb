//! Judges whether a cluster is doing its job, and what the loss of a node would stop. That
//! judgement is the *verdict*. Every program that shows one computes it with these functions, which
//! do no I/O.
//!
//! | module | content |
//! |---|---|
//! | [`planned`] | the redundancy that a configuration gives if everything works |
//! | [`losses`] | what a loss of members stops, and how many may fail |
//! | [`failover`] | how the others go on after a loss, and how long that takes |
//! | [`problems`] | the problems that follow from the state of nodes, paths and services |
//! | [`verdict`] | [`Verdict::of`]: the health, the problems, and the text that describes them |
//! | [`alerts`] | when the operator is told about problems, and by which node |
//! | [`words`] | formats lists of names, and the effect of a loss |
#![forbid(unsafe_code)]

pub mod alerts;
pub mod failover;
pub mod losses;
pub mod planned;
pub mod problems;
pub mod verdict;
pub mod words;

mod facts;
mod finding;
mod service_problems;

use facts::Facts;
pub use finding::{Finding, start_promise};
pub use verdict::{Health, Verdict};
