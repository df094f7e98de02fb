//! Keeps track of *survivors*: processes that have been sent SIGKILL but cannot end, because they
//! wait for a disk or a frozen file system.
//!
//! A new run of the same command would get stuck too, and a periodic check would eventually use up
//! the processes of the machine. So a new run waits until the survivors of earlier runs have ended
//! (KP-46).

use cman_io::{clock, lock::Lock, process_tree, waker::Waker};
use cman_types::Instant;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal},
};
use std::{
    iter,
    os::fd::{AsFd, OwnedFd},
    process::Command,
    sync::{Arc, LazyLock},
};

/// The [`identity`] of a command, and the pidfd of one of its processes that has been killed.
type Survivor = (String, Arc<OwnedFd>);

static SURVIVORS: LazyLock<Lock<Vec<Survivor>>> = LazyLock::new(Lock::default);

/// A key that is equal for all runs of one command: its program, arguments and environment.
pub(super) fn identity(command: &Command) -> String {
    format!("{command:?}")
}

/// Kills a process and all its descendants, and remembers them until they have ended. Killing the
/// process group would not be enough, because programs such as `timeout` leave it.
pub(super) fn kill(identity: &str, root: Pid) {
    let tree = iter::once(root).chain(process_tree::descendants(root));
    let processes: Vec<_> =
        tree.filter_map(|pid| pidfd_open(pid, PidfdFlags::empty()).ok()).collect();
    for process in processes {
        let _has_ended = pidfd_send_signal(&process, Signal::KILL);
        SURVIVORS.lock().push((identity.to_owned(), Arc::new(process)));
    }
}

/// Waits until all survivors of this command have ended. Returns false if the deadline passes or
/// `cancel` is woken first.
pub(super) fn wait_for(identity: &str, deadline: Instant, cancel: &Waker) -> bool {
    while let Some(process) = first_survivor(identity) {
        let time_left = deadline.since(clock::now());
        if time_left.is_zero() {
            return false;
        }

        let fds = [process.as_fd(), cancel.as_fd()];
        let mut fds = fds.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN));
        let _interrupted = poll(&mut fds, Timespec::try_from(time_left).ok().as_ref());
        let is_cancelled = !fds[1].revents().is_empty();
        if is_cancelled {
            return false;
        }
    }
    true
}

fn first_survivor(identity: &str) -> Option<Arc<OwnedFd>> {
    let mut survivors = SURVIVORS.lock();
    survivors.retain(|(_, process)| !has_ended(process));
    survivors.iter().find(|(owner, _)| owner == identity).map(|(_, process)| Arc::clone(process))
}

fn has_ended(process: &OwnedFd) -> bool {
    poll(&mut [PollFd::new(process, PollFlags::IN)], Some(&Timespec::default())) == Ok(1)
}
