//! Locked memory and real-time priority, which keep the daemon punctual on a busy machine.
//!
//! Neither is needed for correctness, so a refusal is a warning that names the missing permission.

use rustix::{
    mm::{MlockAllFlags, mlockall},
    process::{Resource, Rlimit, getrlimit, setrlimit},
    thread::{CapabilitySet, capabilities},
};
use std::io;

/// Just below the interrupt threads (50), which deliver our datagrams.
pub const REALTIME_PRIORITY: i32 = 49;

/// A permission that the system did not grant.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SchedError {
    /// The memory limit does not cover the whole process.
    #[error(
        "memory is not locked and may be swapped out: the locked-memory limit is {limit} bytes; \
         grant CAP_IPC_LOCK, or LimitMEMLOCK=infinity in the unit file"
    )]
    MemlockLimit {
        /// The limit in bytes.
        limit: u64,
    },
    /// mlockall(2) failed although the limits allow it.
    #[error("memory is not locked and may be swapped out: {0}")]
    Lock(#[source] io::Error),
    /// The administrator has turned real-time priority off.
    #[error("no real-time priority for the protocol thread: it was started with --no-realtime")]
    NotWanted,
    /// sched_setscheduler(2) failed.
    #[error(
        "no real-time priority for the protocol thread: {0}; grant CAP_SYS_NICE, or \
         LimitRTPRIO={REALTIME_PRIORITY} in the unit file (and check cpu.rt_runtime_us of the \
         control group)"
    )]
    RealTime(#[source] io::Error),
}

/// Locks all memory of this process, present and future, each page when it is first used.
///
/// # Errors
/// Fails when the limit is finite: a process with locked memory that reaches its limit gets no
/// memory at all, so a partial permission is worse than none.
pub fn lock_memory() -> Result<(), SchedError> {
    if let Some(limit) = memlock_limit() {
        return Err(SchedError::MemlockLimit { limit });
    }
    mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT)
        .map_err(|error| SchedError::Lock(error.into()))
}

/// How much memory the allocator keeps for later use.
#[must_use]
pub fn free_heap_bytes() -> usize {
    // SAFETY: only the C library has this figure. The call takes no arguments, and may be made from
    // any thread. `mallinfo2` would need a newer library than the packages require.
    let heap = unsafe { libc::mallinfo() };
    usize::try_from(heap.fordblks).unwrap_or(0)
}

/// Gives the pages of that memory back to the system. The kernel takes no locked pages back, so
/// memory that [`lock_memory`] has locked is unlocked meanwhile.
///
/// # Errors
/// Fails if the memory cannot be locked again.
pub fn trim_heap(is_locked: bool) -> Result<(), SchedError> {
    if is_locked {
        rustix::mm::munlockall().map_err(|error| SchedError::Lock(error.into()))?;
    }
    // SAFETY: only the C library can do this. It touches only memory that is not in use, under the
    // allocator's own locks.
    unsafe { libc::malloc_trim(0) };
    if is_locked { lock_memory() } else { Ok(()) }
}

/// The limit in bytes, or `None` without one.
fn memlock_limit() -> Option<u64> {
    let privileged =
        capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::IPC_LOCK));
    if privileged {
        return None;
    }
    let maximum = getrlimit(Resource::Memlock).maximum;
    // Raising the soft limit to the hard limit needs no permission.
    let _unchanged = setrlimit(Resource::Memlock, Rlimit { current: maximum, maximum });
    getrlimit(Resource::Memlock).current
}

/// Gives the *calling thread* round-robin real-time priority [`REALTIME_PRIORITY`]. Child processes
/// do not inherit it.
///
/// # Errors
/// Fails without the permission. The thread then keeps its priority.
pub fn make_thread_realtime() -> Result<(), SchedError> {
    let parameters = libc::sched_param { sched_priority: REALTIME_PRIORITY };
    let policy = libc::SCHED_RR | libc::SCHED_RESET_ON_FORK;
    // SAFETY: needed because no safe wrapper exists. Process 0 is the calling thread, and the
    // pointer is to a live, initialised value that the call only reads.
    let result = unsafe { libc::sched_setscheduler(0, policy, &raw const parameters) };
    if result == 0 { Ok(()) } else { Err(SchedError::RealTime(io::Error::last_os_error())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn real_time_priority_is_set_or_refused_with_advice() {
        std::thread::spawn(|| match make_thread_realtime() {
            Ok(()) => {
                // SAFETY: reads the policy of the calling thread.
                let policy = unsafe { libc::sched_getscheduler(0) };
                assert_eq!(policy & !libc::SCHED_RESET_ON_FORK, libc::SCHED_RR);
            }
            Err(error) => assert!(error.to_string().contains("CAP_SYS_NICE"), "{error}"),
        })
        .join()
        .unwrap();
    }
}
