//! Exchanges *notices* between the nodes that send alerts. A notice is, for example, a node's offer
//! to be the sender, or the result of a test.
//!
//! Each notice travels as a request to the cluster's lock service, which serves only as a transport
//! here. The cluster shows all requests to all members in the same order, and withdraws them when
//! their process or their node dies.

use crate::ui::{Common, output};
use cman_client::{
    Connection, Lease, LockSession, Socket,
    locks::{ListedLock, LockChange, RequestId},
};
use cman_tool_support::Failure;
use cman_types::NodeId;
use cman_verdict::alerts::requests::Notice;
use std::time::Duration;

/// The connections to the daemon. Dropping them withdraws the notices.
pub(super) struct Board {
    pub(super) daemon: Connection,
    /// The names of the cluster and of this node, and its id. They last as long as the daemon.
    pub(super) cluster: String,
    pub(super) node_name: String,
    pub(super) node: NodeId,
    lease: Lease,
    session: LockSession,
    published: Vec<(Notice, RequestId)>,
}

impl Board {
    pub(super) fn open(common: &Common) -> Result<Self, Failure> {
        let mut daemon = common.connect_admin()?;
        let status = daemon.status()?;
        Ok(Self {
            daemon,
            cluster: status.cluster,
            node_name: status.node_name,
            node: status.node,
            lease: Lease::open(&common.run_dir)?,
            session: LockSession::open(&common.run_dir, Socket::Admin, output::program())?,
            published: Vec::new(),
        })
    }

    pub(super) fn is_quorate(&mut self) -> bool {
        self.lease.is_quorate()
    }

    /// The requests that carry the notices of all members.
    pub(super) fn read(&mut self) -> Result<Vec<ListedLock>, Failure> {
        Ok(self.daemon.locks_below(Notice::lock().map_err(Failure::of)?.as_str())?)
    }

    /// Replaces the notices of this process with `wanted`. A notice that is already published is
    /// left alone, so that it keeps its place in the order. That matters because the oldest offer
    /// decides which node sends.
    pub(super) fn publish(&mut self, wanted: &[Notice]) -> Result<(), Failure> {
        // Forget the requests that have ended, so that they are made again if they are still
        // wanted.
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
                let terms = notice.to_request().map_err(Failure::of)?;
                let request = self.session.request(terms)?;
                self.published.push((notice.clone(), request));
            }
        }
        Ok(())
    }
}
