//! The requests of a program that acts as a quorum device.
//!
//! A quorum device is a voter that is not a node, such as an arbitration server or a shared disk. A
//! program on each node asks it regularly, and reports the answer to the daemon; such a report is
//! called a *poll*. Each vote is for one *ring*, which is corosync's term for an agreed list of
//! members, so it cannot count after the members have changed.

use super::Connection;
use crate::{Error, split_connection::MemberDevice};
#[cfg(doc)]
use cman_ipc::ErrorCode;
use cman_ipc::{CorosyncRequest, Request, corosync::Ring};
use cman_types::{Instant, NodeId};

impl Connection {
    /// What a member has announced about its quorum device. This works on any socket.
    pub fn device_of(&mut self, node: NodeId) -> Result<MemberDevice, Error> {
        MemberDevice::read(node, |request| self.request(request))
    }

    /// Reports that the registered quorum device votes for this ring. Admin socket only.
    ///
    /// The vote expires two poll intervals (the setting `quorum_dev_poll`) after `confirmed_at`, or
    /// when this connection closes. Read `confirmed_at` from [`boot_time`](crate::boot_time)
    /// *before* asking the server or the storage, so that a delay in this program cannot prolong
    /// the vote.
    ///
    /// # Errors
    /// [`ErrorCode::TimedOut`] if that vote has ended or is older than the last poll,
    /// [`ErrorCode::Busy`] if the members have changed, [`ErrorCode::Invalid`] without a device. In
    /// each case the poll has no effect.
    pub fn confirm_device_vote(&mut self, ring: &Ring, confirmed_at: Instant) -> Result<(), Error> {
        let ring = ring.clone();
        let confirmed_at_ns = confirmed_at.as_nanos();
        self.execute(Request::Corosync(CorosyncRequest::PollDeviceDated { ring, confirmed_at_ns }))
    }

    /// Reports that the registered quorum device does not vote for this ring. Its vote ends at
    /// once. Admin socket only.
    ///
    /// # Errors
    /// [`ErrorCode::Busy`] if the members have changed, [`ErrorCode::Invalid`] without a device.
    pub fn withdraw_device_vote(&mut self, ring: &Ring) -> Result<(), Error> {
        let poll = CorosyncRequest::PollDevice { ring: ring.clone(), votes: false };
        self.execute(Request::Corosync(poll))
    }
}
