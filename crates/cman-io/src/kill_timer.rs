//! A deadline at which the kernel kills this process, even if it is stopped or gets no processor.

use cman_types::Instant;
use std::{io, mem, ptr, time::Duration};

/// Sends SIGKILL to this process at a deadline by the clock of [`crate::clock::now`]. Children do
/// not inherit it, and dropping it clears the deadline.
#[derive(Debug)]
pub struct KillTimer {
    id: libc::timer_t,
}

// SAFETY: the id is a number, although its type is a pointer, and is valid in all threads.
unsafe impl Send for KillTimer {}

impl KillTimer {
    /// Creates a timer without a deadline.
    ///
    /// # Errors
    /// The user has too many timers, or this is the first process of its PID namespace, for which
    /// the kernel would discard the signal.
    pub fn new() -> io::Result<Self> {
        if rustix::process::getpid().is_init() {
            return Err(io::Error::other("the kernel does not let a timer kill process 1"));
        }
        // SAFETY: needed because the structure has private padding. All its fields may be zero.
        let mut event: libc::sigevent = unsafe { mem::zeroed() };
        event.sigev_notify = libc::SIGEV_SIGNAL;
        event.sigev_signo = libc::SIGKILL;
        let mut id = ptr::null_mut();
        // SAFETY: needed because no safe wrapper exists. Both pointers are valid during the call.
        if unsafe { libc::timer_create(libc::CLOCK_BOOTTIME, &raw mut event, &raw mut id) } != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(Self { id })
    }

    /// Replaces the deadline. One in the past kills the process at once.
    pub fn set(&mut self, deadline: Instant) {
        // A time of zero would clear the timer.
        self.expire_at(Duration::from_nanos(deadline.as_nanos().max(1)));
    }

    /// Removes the deadline.
    pub fn clear(&mut self) {
        self.expire_at(Duration::ZERO);
    }

    fn expire_at(&mut self, since_boot: Duration) {
        // SAFETY: needed because the structure has private padding on some systems. All its fields
        // may be zero.
        let mut time: libc::itimerspec = unsafe { mem::zeroed() };
        time.it_value.tv_sec = since_boot.as_secs().try_into().unwrap_or(libc::time_t::MAX);
        time.it_value.tv_nsec = since_boot.subsec_nanos().cast_signed().into();
        // SAFETY: needed because no safe wrapper exists. The timer exists, and the pointer is valid
        // during the call. It only fails for invalid times.
        unsafe {
            libc::timer_settime(self.id, libc::TIMER_ABSTIME, &raw const time, ptr::null_mut())
        };
    }
}

impl Drop for KillTimer {
    fn drop(&mut self) {
        // SAFETY: needed because no safe wrapper exists. The timer exists, and is not used again.
        unsafe { libc::timer_delete(self.id) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;
    use rustix::process::{Signal, getpid, kill_process};
    use std::{env, os::unix::process::ExitStatusExt, process::Command, thread};

    /// If this variable is set, the test program is the child that is to be killed.
    const VICTIM: &str = "KILL_TIMER_VICTIM";
    const DELAY: Duration = Duration::from_millis(200);

    #[test]
    fn it_kills_a_stopped_process() {
        if env::var_os(VICTIM).is_some() {
            let mut timer = KillTimer::new().unwrap();
            timer.set(clock::now() + DELAY);
            kill_process(getpid(), Signal::STOP).unwrap();
            // The signal may stop this thread only after the call has returned.
            return thread::sleep(100 * DELAY);
        }

        let before = clock::now();
        let mut victim = Command::new(env::current_exe().unwrap());
        let ended = victim.arg("it_kills_a_stopped_process").env(VICTIM, "").output().unwrap();
        assert_eq!(ended.status.signal(), Some(libc::SIGKILL));
        assert!(clock::now().since(before) >= DELAY);
    }

    #[test]
    fn a_deadline_that_was_moved_cleared_or_dropped_kills_nothing() {
        let deadline = clock::now() + 5 * DELAY;
        let [mut moved, mut cleared, dropped] = [(); 3].map(|()| {
            let mut timer = KillTimer::new().unwrap();
            timer.set(deadline);
            timer
        });
        moved.set(deadline + Duration::from_secs(3600));
        cleared.clear();
        drop(dropped);
        thread::sleep(6 * DELAY);
        assert!(clock::now() > deadline);
    }
}
