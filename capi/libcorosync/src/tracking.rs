//! *Tracking* is corosync's term for a subscription to the changes of quorum. It works in the same
//! way for `libquorum` and `libvotequorum`.

use crate::{
    connection::Connection,
    error::{Error, Result},
};
use cman_client::ipc::{CorosyncRequest, Request};
use std::{
    ffi::c_uint,
    sync::atomic::{AtomicBool, Ordering},
};

/// `CS_TRACK_CURRENT`
const CURRENT: c_uint = 1;
/// `CS_TRACK_CHANGES`
const CHANGES: c_uint = 2;
/// `CS_TRACK_CHANGES_ONLY`
const CHANGES_ONLY: c_uint = 4;

/// Whether a program with these flags receives the current state.
pub(crate) const fn wants_current(flags: c_uint) -> bool {
    flags & (CURRENT | CHANGES) != 0
}

/// Whether a program with these flags receives later changes.
pub(crate) const fn wants_changes(flags: c_uint) -> bool {
    flags & (CHANGES | CHANGES_ONLY) != 0
}

/// The kinds of events that a library has callbacks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Events {
    Quorum,
    /// Also the changes of the membership.
    QuorumAndNodes,
    /// Also the changes of the expected votes.
    All,
}

/// The subscription of one handle.
#[derive(Debug)]
pub(crate) struct Tracking {
    events: Events,
    /// Whether the program has requested changes.
    is_on: AtomicBool,
}

impl Tracking {
    pub(crate) const fn new(events: Events) -> Self {
        Self { events, is_on: AtomicBool::new(false) }
    }

    /// Whether the program has requested changes.
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Acquire)
    }

    /// Requests the current state, and later changes. If the program tracks already, it receives
    /// the current state again, and an error.
    pub(crate) fn start(&self, connection: &Connection, flags: c_uint) -> Result<()> {
        let changes = wants_changes(flags);
        let was_on = self.is_on.fetch_or(changes, Ordering::AcqRel);
        self.request(connection, wants_current(flags), changes || was_on)?;
        if was_on { Err(Error::EXIST) } else { Ok(()) }
    }

    /// Stops tracking. Returns whether the program was tracking.
    pub(crate) fn stop(&self, connection: &Connection) -> Result<bool> {
        let was_on = self.is_on.swap(false, Ordering::AcqRel);
        self.request(connection, false, false)?;
        Ok(was_on)
    }

    fn request(&self, connection: &Connection, current: bool, changes: bool) -> Result<()> {
        let nodes = self.events != Events::Quorum;
        let votes = self.events == Events::All;
        let request = CorosyncRequest::TrackQuorum { nodes, votes, current, changes };
        connection.execute(Request::Corosync(request))
    }
}
