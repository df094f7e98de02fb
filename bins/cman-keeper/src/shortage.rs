//! Finds out whether this node is short of processes, threads or file descriptors (KP-46).
//!
//! During such a shortage, a *probe* (a health check, an agent's monitor or a disk test) fails
//! although the service is fine. The error can take many forms: a shell may start, for example, and
//! only fail to fork. So instead of interpreting errors, this module tries to allocate what a probe
//! needs.

use cman_io::waker::Waker;
use std::{io, sync::RwLock, thread};

/// Enough for a shell with a few programs in a pipeline. Threads stand in for processes here,
/// because the kernel counts both against the same limit.
const THREADS_NEEDED: usize = 8;
const DESCRIPTORS_NEEDED: usize = 16;
const STACK_BYTES: usize = 64 * 1024;

/// A probe has no result, because the node cannot provide what it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shortage;

/// Succeeds if the node has enough threads and file descriptors left for a probe.
pub(crate) fn rule_out() -> Result<(), Shortage> {
    let descriptors: io::Result<Vec<_>> = (0..DESCRIPTORS_NEEDED).map(|_| Waker::new()).collect();

    // The threads have to exist at the same time, so each waits for this lock until all have been
    // spawned.
    let gate = RwLock::new(());
    let threads = thread::scope(|scope| {
        let _closed = gate.write();
        for _ in 0..THREADS_NEEDED {
            let builder = thread::Builder::new().stack_size(STACK_BYTES);
            builder.spawn_scoped(scope, || drop(gate.read()))?;
        }
        Ok(())
    });

    descriptors.and(threads).map_err(|_| Shortage)
}
