//! Tests of the replicated state with several nodes, on the simulated cluster in `cluster`.
//!
//! A *service* here is one part of that state: groups, ports, barriers, fencing or locks.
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
mod seizures;
mod sync;
