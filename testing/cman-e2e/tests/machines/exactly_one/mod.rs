//! Tests that a service runs on exactly one machine. They do not trust what cman or systemd report,
//! but look at the processes, mounts and writes of each machine.
//!
//! | module | content |
//! |---|---|
//! | [`service_cluster`] | the fixture: three machines, of which n1 and n2 run services |
//! | [`case`] | runs the tests of independent services in parallel on one such cluster |
//! | [`programs`] | Debian's own units go through moves and faults |
//! | [`blocks`] | nothing starts on a node that does not hold the service's lock |
//! | [`stops`] | nothing remains after a planned stop |
//! | [`lost_lock`] | nothing remains on a node that is cut off from the network |
//! | [`health`] | when a service counts as running, and when it fails over |
//! | [`fencing`] | a node is fenced only as a last resort |
//! | [`steps`] | services that are lists of mounts, units and agents |

mod blocks;
mod case;
mod fencing;
mod health;
mod lost_lock;
mod programs;
mod service_cluster;
mod steps;
mod stops;
