//! Deterministic simulation of clusters. Several nodes run the real protocol code in one process,
//! in simulated time, with clocks, disks, sockets and a network that fail as the seed decides.
//!
//! A seed determines a run completely. A run has two phases: first faults, with the invariants
//! checked at every step; then everything is healed, and all nodes must be in one view again in
//! bounded time.
//!
//! | module | contents |
//! |---|---|
//! | [`world`] | hosts, network and time: stands in for the daemon and the machine |
//! | [`cluster`], [`host`], [`clock`], [`disk`], [`network`], [`cipher`] | parts of a world |
//! | [`frame_inspector`], [`view_ends`] | decoded datagrams; lost messages at the end of views |
//! | [`history`], [`checkers`] | past events, and the invariants |
//! | [`faults`], [`triggers`] | faults drawn at random, and faults at certain frames |
//! | [`bottlenecks`] | slow links and slow readers in random runs |
//! | `fencing` | machines that fence lost nodes by themselves |
//! | `locks` | keepers of locks on such machines |
//! | `deployment`, [`conf`] | runs with a real `cluster.conf`, its services, and an operator |
//! | [`random_run`], [`permanent_faults`] | runs with temporary faults; with one that never ends |
//! | [`scenarios`], [`scale`] | named sequences of faults; traffic of large clusters |
//! | [`schedules`] | sequences of faults that most seeds begin with |
//! | [`text`] | scenarios as text files, with the expected output |
//! | [`coverage`] | counts of interesting situations |
//! | [`replay`] | recordings of real daemons, replayed |
//! | [`columns`] | the log, one column per node |
//! | [`digest`] | fingerprints of runs, to compare two builds |
//! | [`runner`] | runs many seeds in parallel |
#![forbid(unsafe_code)]

pub mod bottlenecks;
pub mod capacity;
pub mod checkers;
pub mod cipher;
pub mod clock;
pub mod cluster;
pub mod columns;
pub mod conf;
pub mod coverage;
pub mod data_port;
pub mod decisions;
mod deployment;
pub mod digest;
pub mod dirty_clients;
pub mod disk;
pub mod faults;
mod fencing;
pub mod frame_inspector;
pub mod history;
pub mod host;
mod locks;
pub mod network;
pub mod permanent_faults;
pub mod queue;
pub mod quorum_device;
pub mod random_run;
pub mod replay;
pub mod runner;
pub mod scale;
pub mod scenarios;
pub mod schedules;
pub mod text;
pub mod triggers;
pub mod view_ends;
pub mod violation;
pub mod witness;
pub mod world;

#[cfg(test)]
mod checker_tests;
#[cfg(test)]
mod testing;
