//! The libraries through which programs use corosync: `libcpg`, `libquorum`, `libvotequorum`,
//! `libcmap`, `libcfg`, `libsam` and `libcorosync_common`. Names, numbers and layouts are those of
//! corosync 3.1; the daemon behind them is cman's.
//!
//! The crate becomes one archive. `cargo xtask capi` links it once for each library, with a map
//! that exports the functions of that library and removes everything else. So each library has its
//! own table of handles.
//!
//! A handle has two connections to the daemon: a
//! [`RequestConnection`](cman_client::RequestConnection) for requests and replies, and an
//! [`EventConnection`](cman_client::EventConnection) for events. The second is the descriptor that
//! the program polls.
//!
//! # Invariants
//! 1. A handle is a number that is looked up in a table. It is never 0 and never dereferenced.
//! 2. No lock is held during a callback: it may call every function with the same handle.
//! 3. The descriptor of a handle is readable exactly when an event waits or the daemon has ended,
//!    because dispatch reads no more than one event.
//! 4. The library starts no thread, changes no signal and prints nothing. A panic becomes an error.
//!    Only `libsam` has a thread, if the program wants it to send heartbeats.
//! 5. A thread can be cancelled while dispatch waits, and nowhere else.
//!
//! | module | content |
//! |---|---|
//! | `cpg`, `quorum`, `votequorum`, `cmap`, `cfg` | one library each |
//! | `sam` | `libsam`: the supervision of a program, which uses no handles |
//! | `common` | `libcorosync_common`: error texts |
//! | `error` | error numbers |
//! | `handle` | what all handles have in common, and their exported functions |
//! | `connection` | the two connections of a handle |
//! | `dispatch` | passes events to callbacks |
//! | `ring_id` | the id of a ring, as three of the headers declare it |
//! | `tracking` | tracking of quorum |
//! | `key_requests` | reads and changes the key map of the daemon |
//! | `pointer`, `guard`, `handle_table` | the sources in `capi` that `libcman` uses too |
#![deny(
    unsafe_op_in_unsafe_fn,
    clippy::multiple_unsafe_ops_per_block,
    clippy::undocumented_unsafe_blocks
)]

mod cfg;
mod cmap;
mod common;
mod connection;
mod cpg;
mod dispatch;
mod error;
#[path = "../../guard.rs"]
mod guard;
mod handle;
#[path = "../../handle_table.rs"]
mod handle_table;
mod key_requests;
#[path = "../../pointer.rs"]
mod pointer;
mod quorum;
mod ring_id;
mod sam;
mod tracking;
mod votequorum;
