//! Real daemons in network namespaces. The sandbox, the end-to-end tests and the benchmarks all
//! build on this crate. It is kept small, because a newcomer's first command has to compile it.
//!
//! A *lab* is a test network. It creates its own namespaces, processes and directories, and removes
//! them again. Its addresses exist only inside those namespaces, so several labs can run at the
//! same time.
//!
//! | module | content |
//! |---|---|
//! | [`lab`] | namespaces on one bridge, their counters and their faults |
//! | `address` | addresses and neighbour entries of the nodes of a lab |
//! | [`faults`] | frames that the bridge drops, as one nftables transaction |
//! | [`conf`] | the `cluster.conf` of a test cluster |
//! | [`node`] | one daemon: start, kill, stop, and the output of its tools |
//! | [`cluster`] | a lab with a daemon on each node, and bounded waiting |
//! | [`poll`] | waits for a condition, up to a time limit |
//! | [`timeout`] | the error of a wait that has reached its limit |
//! | [`report`] | the output of `cman_tool --json` as types |
//! | [`events`] | the stream of `cman_tool events --json`, collected in the background |
//! | [`command`] | runs programs, with errors that explain the failure |
//! | [`interrupt`] | catches Ctrl-C, so that a lab can be removed first |
//! | [`namespaces`] | network namespaces for users without root |
//! | [`packages`] | installs the programs that a task needs |
//! | [`repository`] | paths in the repository, and the commands that build it |
#![forbid(unsafe_code)]

mod address;
pub mod cluster;
pub mod command;
pub mod conf;
pub mod events;
pub mod faults;
pub mod interrupt;
pub mod lab;
pub mod namespaces;
pub mod node;
pub mod packages;
pub mod poll;
pub mod report;
pub mod repository;
pub mod timeout;
