//! Signals as a descriptor, for a program with one thread that starts other programs.
//!
//! Unlike handlers, the queue leaves ignored signals ignored, also for children, and shows whether
//! a signal came from the terminal.

use crate::signals::{change_mask, empty_set};
use rustix::process::Signal;
use std::{
    io, mem,
    os::fd::{AsFd, BorrowedFd, FromRawFd, OwnedFd},
    ptr,
};

/// Readable while one of its signals waits. They stay blocked in this thread and in its children
/// until [`unblock_all`] is called, also after the queue is dropped.
#[derive(Debug)]
pub struct SignalQueue(OwnedFd);

/// A signal that has arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Arrival {
    /// The signal.
    pub signal: Signal,
    /// Whether no process sent it. A terminal sends its keys to the whole process group.
    pub is_from_kernel: bool,
}

impl SignalQueue {
    /// Queues those of the signals that this process does not ignore.
    ///
    /// # Errors
    /// The process has no descriptor left.
    pub fn new(signals: &[Signal]) -> io::Result<Self> {
        let set = set_of(signals.iter().copied().filter(|signal| !is_ignored(*signal)));
        // SAFETY: needed because no safe wrapper exists. The pointer is valid during the call.
        let descriptor =
            unsafe { libc::signalfd(-1, &raw const set, libc::SFD_CLOEXEC | libc::SFD_NONBLOCK) };
        if descriptor < 0 {
            return Err(io::Error::last_os_error());
        }
        change_mask(libc::SIG_BLOCK, &set);
        // SAFETY: the descriptor is new, so it has no other owner.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(descriptor) }))
    }

    /// Takes the next signal, without waiting.
    #[must_use]
    pub fn take(&self) -> Option<Arrival> {
        let mut info = [0_u8; size_of::<libc::signalfd_siginfo>()];
        rustix::io::read(&self.0, &mut info).ok()?;
        let field = |offset: usize| info.get(offset..)?.first_chunk().copied();
        let number = field(mem::offset_of!(libc::signalfd_siginfo, ssi_signo))?;
        let code = field(mem::offset_of!(libc::signalfd_siginfo, ssi_code))?;
        Some(Arrival {
            signal: Signal::from_named_raw(i32::from_ne_bytes(number))?,
            is_from_kernel: i32::from_ne_bytes(code) == libc::SI_KERNEL,
        })
    }
}

impl AsFd for SignalQueue {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Lets all signals reach this thread again. It may be called between fork and exec.
pub fn unblock_all() {
    change_mask(libc::SIG_SETMASK, &empty_set());
}

fn set_of(signals: impl Iterator<Item = Signal>) -> libc::sigset_t {
    let mut set = empty_set();
    for signal in signals {
        // SAFETY: needed because no safe wrapper exists. The pointer is valid during the call.
        unsafe { libc::sigaddset(&raw mut set, signal.as_raw()) };
    }
    set
}

fn is_ignored(signal: Signal) -> bool {
    // SAFETY: needed because the structure has private fields. All its fields may be zero.
    let mut action: libc::sigaction = unsafe { mem::zeroed() };
    // SAFETY: needed because no safe wrapper exists. Without a new action the call only reads.
    unsafe { libc::sigaction(signal.as_raw(), ptr::null(), &raw mut action) };
    action.sa_sigaction == libc::SIG_IGN
}
