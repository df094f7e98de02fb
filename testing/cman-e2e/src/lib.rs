//! Support for the end-to-end tests and the benchmarks, which run real cman daemons. It injects
//! faults, generates load, checks the results, and boots containers with systemd.
//!
//! The daemons run in a *lab*: a test network with one network namespace for each node. Labs come
//! from [`cman_lab`], whose modules are re-exported here. They need `iproute2`, `nftables`, and
//! either root or a user namespace.
//!
//! | module | content |
//! |---|---|
//! | [`attempt`] | runs programs that must fail with a certain message |
//! | [`binaries`] | builds the programs under test |
//! | [`c_programs`] | compiles and runs C programs that use cman's C libraries |
//! | [`cases`] | scenarios that measure whether cman meets its requirements |
//! | [`corosync`] | runs corosync in a lab, for comparison |
//! | [`cost`] | measures the CPU time, memory and datagrams of daemons |
//! | [`delay`] | adds latency to the network of a lab |
//! | [`fake_agent`] | a fence agent that passes its test |
//! | [`figure`] | a measured number and its limit |
//! | [`history`] | checks the events of daemons against the invariants |
//! | [`lease`] | reads until when a node may act on its quorum |
//! | [`load`] | runs the load generator `cman_bench` on the nodes |
//! | [`loop_device`] | block devices for tests |
//! | [`machines`] | containers with systemd in a lab |
//! | [`ordered`] | checks that the members of a group receive messages in the same order |
//! | [`overload`] | programs that send more than a link or a reader can take |
//! | [`page`] | extracts the commands from a page of the manual |
//! | [`requirements`] | the table of requirements |
//! | [`trial`] | a database in containers under random faults, checked from outside |
//! | [`warnings`] | checks the logs of daemons for warnings |
//! | [`watch`] | records the event streams of several nodes |
//! | [`web_page`] | runs `cman-web`, and requests its page |
//! | [`witness`] | clusters that break ties through shared storage |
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
pub mod fake_agent;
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
