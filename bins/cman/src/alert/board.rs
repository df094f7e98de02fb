//! Publishes the notices of this process, and reads those of all nodes.

use crate::ui::{Common, output};
use cman_client::{
    Connection, LockSession, Socket,
    locks::{ListedLock, LockChange, RequestId},
};
use cman_tool_support::Failure;
use cman_types::lock_message::LockMessage;
use cman_verdict::alerts::requests::{Notice, PREFIX};
use std::time::Duration;

/// The connections to the daemon. Dropping them withdraws the notices.
pub(super) struct Board {
    pub(super) daemon: Connection,
    session: LockSession,
    published: Vec<(Notice, RequestId)>,
}

impl Board {
    pub(super) fn open(common: &Common) -> Result<Self, Failure> {
        Ok(Self {
            daemon: common.connect_admin()?,
            session: LockSession::open(&common.run_dir, Socket::Admin, output::program())?,
            published: Vec::new(),
        })
    }

    /// The requests that carry the notices of all members.
    pub(super) fn read(&mut self) -> Result<Vec<ListedLock>, Failure> {
        Ok(self.daemon.locks_below(PREFIX)?)
    }

    /// Makes these the notices of this process. One that stays keeps its place in the order.
    pub(super) fn publish(&mut self, wanted: &[Notice]) -> Result<(), Failure> {
        while let Some(event) = self.session.next_event(Some(Duration::ZERO))? {
            if matches!(event.change, LockChange::Refused(_) | LockChange::Released) {
                self.published.retain(|(_, request)| *request != event.id);
            }
        }
        for (_, request) in self.published.extract_if(.., |(notice, _)| !wanted.contains(notice)) {
            self.session.release(request)?;
        }
        for notice in wanted {
            if self.published.iter().all(|(published, _)| published != notice) {
                let terms = LockMessage::Alert(notice.clone()).encode().map_err(Failure::of)?;
                let request = self.session.request(terms)?;
                self.published.push((notice.clone(), request));
            }
        }
        Ok(())
    }
}
