//! The commands that use the cluster's locks directly: `cman run` and `cman lock`.
//!
//! `cman run NAME -- COMMAND` runs a command on at most one node at a time. The command and its
//! descendants are called a *job*. If this node loses the lock, another node may soon get it, so
//! the job has to end in time even if `cman run` itself hangs or is killed. Most modules serve that
//! aim.
//!
//! | module | content |
//! |---|---|
//! | [`run`] | the options and the main steps of `cman run` |
//! | [`held_lock`] | obtains a lock, and lets the kernel kill this process if it stops checking it |
//! | [`holding`] | watches the lock while the job runs |
//! | [`job`], [`supervisor`] | the processes of the job, and the process that is their parent |
//! | [`containment`], [`job_group`] | what kills these processes if their parent cannot |
//! | [`admission`] | refuses new jobs on a node that the operator has drained |
//! | [`job_mark`] | lets a drain recognize the locks of running jobs |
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

/// The signals that would normally end `cman run`. It passes them on to the command instead.
const FORWARDED: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

/// The signals by which a terminal stops a program.
const STOPPING: [Signal; 3] = [Signal::TSTP, Signal::TTIN, Signal::TTOU];

/// Parses the name of a lock. The names that belong to services are refused.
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

/// Returns a function for `map_err` that reports an I/O error as "Cannot `what`".
fn cannot(what: &str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::new(format!("Cannot {what}: {error}."), "")
}
