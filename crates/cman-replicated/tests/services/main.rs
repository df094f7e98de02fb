//! The services of several nodes, over a stream of messages that all receive in the same order.
#![expect(clippy::unwrap_used, clippy::cast_possible_truncation, reason = "a test fails by panic")]

mod barriers;
mod barriers_random;
mod cluster;
mod cpg;
mod fencing;
mod hostile;
mod locks;
mod ports;
mod ports_random;
mod random;
mod sync;
