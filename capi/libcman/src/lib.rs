//! `libcman`, the C library of the cluster suite in its generations V2 and V3: one object under two
//! names. `include/libcman.h` is its header, libcman(3) its manual.
//!
//! A handle has two connections to the daemon: a
//! [`RequestConnection`](cman_client::RequestConnection) for requests and replies, and an
//! [`EventConnection`](cman_client::EventConnection) for events. Only the second makes the
//! descriptor of the handle readable.
//!
//! # Invariants
//! 1. A handle from a program is looked up in a table and never dereferenced.
//! 2. No lock is held during a callback: it may call every function, including dispatch and finish.
//! 3. A message without a reply is sent at once, even while another thread waits for a reply.
//! 4. The descriptor of a handle never changes. It is readable exactly when a message waits or the
//!    daemon has ended, because dispatch reads no more than one message.
//! 5. The library starts no thread, changes no signal and prints nothing; a panic becomes an error.
//! 6. A thread may end while it waits or runs a callback: its stack then owns nothing, and it holds
//!    no lock.
//!
//! | module | content |
//! |---|---|
//! | `entry` | the exported functions |
//! | `ffi_call` | the boundary between C and Rust: handles, errors, threads that end |
//! | `thread_step` | the steps that the calling thread executes: waiting and callbacks |
//! | `layouts`, `constants` | the C structures and flags |
//! | `handle`, `callbacks` | one handle |
//! | `lock` | one lock, with a connection of its own |
//! | `inbox`, `dispatch` | waiting messages, and passing them to callbacks |
//! | `error` | converts errors into error numbers |
//! | `pointer`, `guard`, `handle_table` | the sources in `capi` that `libcorosync` uses too |
//!
//! [`cman_classic`] defines the requests of each call and converts the replies.
#![deny(
    unsafe_op_in_unsafe_fn,
    clippy::multiple_unsafe_ops_per_block,
    clippy::undocumented_unsafe_blocks
)]

mod callbacks;
mod constants;
mod dispatch;
mod entry;
mod error;
mod ffi_call;
#[path = "../../guard.rs"]
mod guard;
mod handle;
#[expect(dead_code, reason = "only libcorosync removes several handles at once")]
#[path = "../../handle_table.rs"]
mod handle_table;
mod inbox;
mod layouts;
mod lock;
#[expect(dead_code, reason = "only libcorosync has parameters of several types")]
#[path = "../../pointer.rs"]
mod pointer;
#[cfg(test)]
mod tests;
mod thread_step;
