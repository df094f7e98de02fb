//! The commands that use locks.
//!
//! | module | content |
//! |---|---|
//! | [`run`] | `cman run`: its options, and its steps |
//! | [`held_lock`] | obtains a lock, and lets the kernel kill this process if it holds for too long |
//! | [`holding`] | runs the command while the lock is held |
//! | [`job`], [`supervisor`] | the processes of the command, and the parent of them all |
//! | [`containment`], [`job_group`] | what ends these processes if their parent cannot |
//! | [`admission`], [`job_mark`] | a drained node takes no jobs, and a drain finds those that run |
//! | [`list`] | `cman lock list` |
//! | [`ctdb`] | `cman lock ctdb` |

mod admission;
mod containment;
pub(crate) mod ctdb;
mod held_lock;
mod holding;
mod job;
mod job_group;
pub(crate) mod job_mark;
pub(crate) mod list;
pub(crate) mod run;
pub(crate) mod supervisor;

use cman_client::locks::LockName;
use cman_tool_support::Failure;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::Signal,
};
use std::{io, os::fd::BorrowedFd, time::Duration};

/// The signals that end a program, and are meant for the command.
const FORWARDED: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

/// The signals by which a terminal stops a program.
const STOPPING: [Signal; 3] = [Signal::TSTP, Signal::TTIN, Signal::TTOU];

/// Reads the name of a lock that is not that of a service.
pub(crate) fn parse_name(text: &str) -> Result<LockName, String> {
    match LockName::new(text) {
        Ok(name) if name.is_reserved() => {
            Err("names that begin with `service/` belong to services; choose another one".into())
        }
        name => name.map_err(|error| error.to_string()),
    }
}

/// Waits until one of the descriptors is readable or closed. It may return earlier.
fn wait_for(descriptors: &[BorrowedFd<'_>], at_most: Option<Duration>) {
    let polled = descriptors.iter().map(|fd| PollFd::from_borrowed_fd(*fd, PollFlags::IN));
    let timeout = at_most.and_then(|span| Timespec::try_from(span).ok());
    let _interrupted = poll(&mut polled.collect::<Vec<_>>(), timeout.as_ref());
}

/// Describes an error of the system in the step `what`.
fn cannot(what: &str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::new(format!("Cannot {what}: {error}."), "")
}
