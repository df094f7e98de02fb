//! Processes that outlive their SIGKILL, because they wait for a disk or a frozen file system.
//!
//! A new run of the same command would only join them. So it waits until they have ended, which
//! keeps a probe that hangs from using up the processes of the machine (KP-46).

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

/// A process that has been killed, after the [`identity`] of the command that has started it.
type Survivor = (String, Arc<OwnedFd>);

static SURVIVORS: LazyLock<Lock<Vec<Survivor>>> = LazyLock::new(Lock::default);

/// The same for all runs of one probe: its program, its arguments and its environment.
pub(super) fn identity(command: &Command) -> String {
    format!("{command:?}")
}

/// Kills a process and its descendants. Some of them may have left its process group, as `timeout`
/// does.
pub(super) fn kill(identity: &str, root: Pid) {
    let tree = iter::once(root).chain(process_tree::descendants(root));
    let processes: Vec<_> =
        tree.filter_map(|pid| pidfd_open(pid, PidfdFlags::empty()).ok()).collect();
    for process in processes {
        let _has_ended = pidfd_send_signal(&process, Signal::KILL);
        SURVIVORS.lock().push((identity.to_owned(), Arc::new(process)));
    }
}

/// Returns false if a process of an earlier run is still there at the deadline, or when `cancel` is
/// woken.
pub(super) fn wait_for(identity: &str, deadline: Instant, cancel: &Waker) -> bool {
    while let Some(process) = first_of(identity) {
        let time_left = deadline.since(clock::now());
        if time_left.is_zero() {
            return false;
        }
        let fds = [process.as_fd(), cancel.as_fd()];
        let mut fds = fds.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN));
        let _interrupted = poll(&mut fds, Timespec::try_from(time_left).ok().as_ref());
        if !fds[1].revents().is_empty() {
            return false;
        }
    }
    true
}

fn first_of(identity: &str) -> Option<Arc<OwnedFd>> {
    let mut survivors = SURVIVORS.lock();
    survivors.retain(|(_, process)| !has_ended(process));
    survivors.iter().find(|(owner, _)| owner == identity).map(|(_, process)| Arc::clone(process))
}

fn has_ended(process: &OwnedFd) -> bool {
    poll(&mut [PollFd::new(process, PollFlags::IN)], Some(&Timespec::default())) == Ok(1)
}
