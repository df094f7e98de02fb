//! Services: addresses and steps that run on one node at a time, under a cluster-wide lock.
//!
//! This crate decides when a service starts and stops, and what the requests for its lock mean. It
//! does no I/O. The program `cman-services` carries the decisions out, and the daemon, the commands
//! and the simulator all read the state of a service through this crate.
//!
//! Each module uses only those below it. Start reading at [`keeper`].
//!
//! | module | content |
//! |---|---|
//! | [`keeper`] | the state machine that starts, stops and moves a service |
//! | [`status`] | the state of a service as users see it |
//! | [`copies`] | whether this node's copy of replicated data has every acknowledged write |
//! | [`drbd`], [`postgresql`] | the two kinds of such copies |
//! | [`generation`] | whether a disk has the data that the service last wrote |
//! | [`balance`] | which services move so that each node runs the same number |
//! | [`placement`] | whether a service has started on the best node that can run it |
//! | [`sides`] | which side of a split could run more services |
//! | [`reports`] | what each node reports about a service, and which node holds it |
//! | [`details`] | the warnings about a service, and the details of its failures |
//! | [`check_result`] | what the exit status of a check means |
//! | [`inquiry`] | questions from commands to the keepers of all nodes |
//! | [`steps`] | mounts and agents, and the units that cman generates for them |
//! | [`mount_table`] | the kernel's table of mounts |
//! | [`units`] | which systemd units belong to a service, and what their states mean |
//! | [`repetitions`] | how fast a node repeats the announcements of its addresses |
//! | [`times`] | how long a keeper takes, and how long others wait for it |
#![forbid(unsafe_code)]

pub mod balance;
pub mod check_result;
pub mod copies;
pub mod details;
pub mod drbd;
pub mod generation;
pub mod inquiry;
pub mod keeper;
pub mod mount_table;
pub mod placement;
pub mod postgresql;
pub mod repetitions;
pub mod reports;
pub mod sides;
pub mod status;
pub mod steps;
pub mod times;
pub mod units;

pub use keeper::{
    Action, Input, KeeperConfig, Peers, Plan, Reconciler, Service, Work, longest_keeper_pause,
};
