//! Finds out whether this node is short of processes, threads or file descriptors (KP-46).
//!
//! A probe can fail in many ways then: its shell may start, and only fail to fork. So instead of
//! interpreting errors, the keeper tests whether there is room for what a probe needs.

use cman_io::waker::Waker;
use std::{io, sync::RwLock, thread};

/// A check is a shell with a few programs in a pipeline. The kernel counts threads as processes.
const THREADS_NEEDED: usize = 8;
const DESCRIPTORS_NEEDED: usize = 16;
const STACK_BYTES: usize = 64 * 1024;

/// A probe has no result, because the node cannot provide what it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shortage;

pub(crate) fn rule_out() -> Result<(), Shortage> {
    let descriptors: io::Result<Vec<_>> = (0..DESCRIPTORS_NEEDED).map(|_| Waker::new()).collect();
    // The threads have to exist at the same time.
    let gate = RwLock::new(());
    let threads = thread::scope(|scope| {
        let _closed = gate.write();
        (0..THREADS_NEEDED).try_for_each(|_| {
            let builder = thread::Builder::new().stack_size(STACK_BYTES);
            builder.spawn_scoped(scope, || drop(gate.read())).map(drop)
        })
    });
    descriptors.and(threads).map_err(|_| Shortage)
}
