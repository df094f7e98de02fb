//! The state and the polls of a quorum device that votes for rings.

use super::Connection;
use crate::{Error, split_connection::MemberDevice};
#[cfg(doc)]
use cman_ipc::ErrorCode;
use cman_ipc::{CorosyncRequest, Request, corosync::Ring};
use cman_types::{Instant, NodeId};

impl Connection {
    /// The quorum device or the witness of a member, on any socket.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn device_of(&mut self, node: NodeId) -> Result<MemberDevice, Error> {
        MemberDevice::read(node, |request| self.request(request))
    }

    /// Reports that the registered quorum device votes for this ring. The vote ends twice
    /// `quorum_dev_poll` after `confirmed_at`, or with this connection. Take that time from
    /// [`boot_time`](crate::boot_time) *before* asking the server or the storage: then no delay of
    /// this program prolongs the vote. Admin socket only.
    ///
    /// # Errors
    /// [`ErrorCode::TimedOut`] if that vote has ended or is older than the last poll,
    /// [`ErrorCode::Busy`] if the members have changed, [`ErrorCode::Invalid`] without a device. An
    /// older daemon replies with [`ErrorCode::Unsupported`]. In each case the poll has no effect.
    pub fn confirm_device_vote(&mut self, ring: &Ring, confirmed_at: Instant) -> Result<(), Error> {
        let (ring, confirmed_at_ns) = (ring.clone(), confirmed_at.as_nanos());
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
