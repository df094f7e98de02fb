//! What the end-to-end tests and the benchmarks do with real daemons: faults, load, checks and
//! machines with systemd.
//!
//! The daemons run in the network namespaces of [`cman_lab`], whose modules are re-exported here.
//! This needs `iproute2`, `nftables`, and either root or a user namespace.
//!
//! | module | what |
//! |---|---|
//! | [`delay`] | distance between the nodes of a lab |
//! | [`loop_device`] | block devices for tests |
//! | [`machines`] | machines with systemd in a lab |
//! | [`trial`] | a database on such machines under random faults, judged from outside |
//! | [`page`] | the commands of a page of the manual |
//! | [`c_programs`] | programs in C, with the C libraries |
//! | [`load`] | `cman_bench` on the nodes |
//! | [`ordered`] | group members that record all events, and checks of these |
//! | [`overload`] | programs that send more than a link or a reader can take |
//! | [`watch`] | the event streams of several nodes |
//! | [`web_page`] | `cman-web`, and requests of its page |
//! | [`attempt`] | programs that must fail with a certain message |
//! | [`warnings`] | warnings in the logs of daemons |
//! | [`lease`] | the published lease of a node |
//! | [`history`] | checks events of daemons against the invariants |
//! | [`binaries`] | builds the programs under test |
//! | [`cases`] | functions that measure the requirements |
//! | [`requirements`] | the table of requirements |
//! | [`figure`] | a measured number and its bound |
//! | [`cost`] | CPU time, memory and datagrams of daemons |
//! | [`corosync`] | corosync in the same lab, for comparison |
//!
//! ```no_run
//! # fn main() -> anyhow::Result<()> {
//! use cman_e2e::{cluster::Cluster, conf::Conf};
//! use std::time::Duration;
//!
//! let mut cluster = Cluster::new(&Conf::new(3))?;
//! cluster.start_all()?;
//! cluster.wait_formed(&[1, 2, 3], Duration::from_secs(6))?;
//! cluster.lab_mut().one_way(1, 2)?;
//! # Ok(())
//! # }
//! ```
#![forbid(unsafe_code)]

pub mod attempt;
pub mod binaries;
pub mod c_programs;
pub mod cases;
pub mod corosync;
pub mod cost;
pub mod delay;
pub mod figure;
pub mod history;
pub mod lease;
pub mod load;
pub mod loop_device;
pub mod machines;
pub mod ordered;
pub mod overload;
pub mod page;
pub mod requirements;
pub mod trial;
pub mod warnings;
pub mod watch;
pub mod web_page;
pub mod witness;

pub use cman_lab::{cluster, command, conf, events, faults, lab, node, poll, report, timeout};

/// Compiles the examples of the manual, which the published client does not contain.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/manual/rust-client.md")]
struct Manual;
