//! The benchmark's membership in a process group.
//!
//! All members of a group receive the same messages and membership changes in the same order,
//! including the messages that they sent themselves. That sequence is the *history*. The benchmark
//! counts and hashes it from the moment at which the group has the number of members that the user
//! asked for.

use crate::{Failure, cli::Common, order_hash::OrderHash};
use cman_client::{
    Error, Groups,
    groups::{GroupName, Incoming},
    ipc::{Event, GroupEvent, GroupMessage},
};
use cman_types::Span;
use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// The pause before the next attempt to join, if the daemon is busy.
const JOIN_RETRY_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Member {
    groups: Groups,
    group: GroupName,
    /// The number of members with which the history begins.
    wanted: usize,
    /// The history, once the group has enough members.
    history: Option<OrderHash>,
    /// The number of messages in the history.
    pub(crate) delivered: u64,
    /// The number of membership changes in the history.
    pub(crate) changes: u64,
}

impl Member {
    /// Joins the group and waits until it has enough members.
    pub(crate) fn join(run_dir: &Path, common: &Common) -> Result<Self, Failure> {
        let pid = common.pid.unwrap_or_else(std::process::id);
        let mut groups = Groups::open_within(run_dir, "cman_bench", pid, common.patience)?;
        let deadline = Instant::now() + common.patience;
        while let Err(error) = groups.join(&common.group) {
            if !error.is_busy() || Instant::now() >= deadline {
                return Err(error.into());
            }
            thread::sleep(JOIN_RETRY_PAUSE);
        }

        let mut member = Self {
            groups,
            group: common.group.clone(),
            wanted: common.members,
            history: None,
            delivered: 0,
            changes: 0,
        };
        while member.history.is_none() {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                let wanted = common.members;
                let time = Span(common.patience);
                return Err(Failure::of(format!(
                    "fewer than {wanted} members were in the group for {time}"
                )));
            }
            member.next(Some(left))?;
        }
        Ok(member)
    }

    /// Sends a message to the group. A `safe` message is delivered only when all nodes have it.
    /// Returns false if received messages must be processed first.
    pub(crate) fn send(&mut self, payload: &[u8], safe: bool) -> Result<bool, Failure> {
        is_accepted(self.groups.send(&self.group, payload, safe))
    }

    /// Passes buffered messages to the daemon. Returns false if received messages must be processed
    /// first.
    pub(crate) fn flush(&mut self) -> Result<bool, Failure> {
        is_accepted(self.groups.flush())
    }

    /// The number of own messages that have not come back.
    pub(crate) const fn unconfirmed(&self) -> u64 {
        self.groups.unconfirmed()
    }

    /// Returns whether this process sent the message.
    pub(crate) fn is_own(&self, message: &GroupMessage) -> bool {
        message.sender == self.groups.own_process()
    }

    /// Waits for the next event, for at most `patience` if that is given. Returns the event if it
    /// is a message of the history. Returns `None` after a timeout, and for any other event.
    pub(crate) fn next(
        &mut self,
        patience: Option<Duration>,
    ) -> Result<Option<GroupMessage>, Failure> {
        match self.groups.receive(patience)? {
            Some(Incoming::Group(GroupEvent::Message(message))) => {
                let Some(history) = &mut self.history else { return Ok(None) };
                history.message(&message);
                self.delivered += 1;
                return Ok(Some(message));
            }
            Some(Incoming::Group(GroupEvent::Config(config))) => {
                if config.members.len() >= self.wanted {
                    // The history begins with this change, unless it has begun already.
                    self.history.get_or_insert_default();
                }
                if let Some(history) = &mut self.history {
                    history.change(&config);
                    self.changes += 1;
                }
            }
            Some(Incoming::Group(GroupEvent::Refused(refused))) => {
                let text = format!("a message was refused: {}", refused.error.text);
                return Err(Failure::of(text));
            }
            Some(Incoming::Cluster(event)) => {
                if let Event::Shutdown(shutdown) = event.event {
                    let text = format!("the daemon ends: {}", shutdown.text);
                    return Err(Failure::of(text));
                }
            }
            None => {}
        }
        Ok(None)
    }

    pub(crate) fn order_hash(&self) -> String {
        self.history.unwrap_or_default().text()
    }
}

/// Turns the error which says that received messages must be processed first into `Ok(false)`.
fn is_accepted(result: Result<(), Error>) -> Result<bool, Failure> {
    match result {
        Ok(()) => Ok(true),
        Err(Error::Unread) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
