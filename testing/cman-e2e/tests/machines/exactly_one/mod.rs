//! A service runs on exactly one machine, judged by processes, mounts and writes.
//!
//! | module | content |
//! |---|---|
//! | [`site`] | three machines, of which n1 and n2 run services |
//! | [`case`] | independent services that share such machines |
//! | [`programs`] | the units of Debian through moves and faults |
//! | [`blocks`] | nothing starts without the lock |
//! | [`stops`] | nothing remains after a planned stop |
//! | [`lost_lock`] | nothing remains after a cut |
//! | [`health`] | what counts as running |
//! | [`fencing`] | fencing is the last resort |
//! | [`steps`] | lists of mounts, units and agents |

mod blocks;
mod case;
mod fencing;
mod health;
mod lost_lock;
mod programs;
mod site;
mod steps;
mod stops;
