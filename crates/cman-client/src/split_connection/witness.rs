//! The requests about the witness. The protocol has them among those of the corosync interface and
//! the classic one, because the witness is a quorum device.

use super::RequestConnection;
use crate::error::Error;
use cman_ipc::{
    ClassicRequest, CorosyncRequest, ErrorCode, Reply, Request,
    corosync::{device_flag, device_key},
};
use cman_types::{
    Instant, NodeId,
    witness::{Question, ViewName},
};

/// What a member has announced about its quorum device or witness.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct MemberDevice {
    /// Whether the device votes for that member.
    pub has_vote: bool,
    /// What its program reports; empty if it reports nothing.
    pub extra_info: Vec<u8>,
}

impl MemberDevice {
    pub(crate) fn read(
        node: NodeId,
        mut request: impl FnMut(Request) -> Result<Reply, Error>,
    ) -> Result<Self, Error> {
        let mut bytes = |key| match request(Request::Corosync(CorosyncRequest::KeyGet { key })) {
            Ok(Reply::Key(value)) => Ok(value.bytes),
            Ok(_) => Err(Error::Unexpected),
            Err(error) if error.code() == Some(ErrorCode::NotFound) => Ok(Vec::new()),
            Err(error) => Err(error),
        };
        let flags = bytes(device_key::flags(node))?.try_into().map_or(0, u32::from_ne_bytes);
        let extra_info = bytes(device_key::extra_info(node))?;
        Ok(Self { has_vote: flags & device_flag::CAST_VOTE != 0, extra_info })
    }
}

impl RequestConnection {
    /// The device of a member. A member without one has no vote.
    ///
    /// # Errors
    /// As [`request`](Self::request).
    pub fn device_of(&self, node: NodeId) -> Result<MemberDevice, Error> {
        MemberDevice::read(node, |request| self.request(request))
    }

    /// What the node asks its witness. `None` while it has no view, or is about to switch its
    /// configuration.
    ///
    /// # Errors
    /// As [`request`](Self::request).
    pub fn witness_question(&self) -> Result<Option<Question>, Error> {
        match self.request_unless(CorosyncRequest::WitnessAsk, ErrorCode::Busy)? {
            Some(Reply::WitnessQuestion(question)) => Ok(Some((*question).into())),
            Some(_) => Err(Error::Unexpected),
            None => Ok(None),
        }
    }

    /// Makes this connection the one that reports the votes of the witness.
    ///
    /// # Errors
    /// As [`request`](Self::request).
    pub fn register_witness(&self) -> Result<(), Error> {
        self.request(Request::Corosync(CorosyncRequest::WitnessRegister)).map(drop)
    }

    /// Reports a vote. One that comes too late has no effect. The node keeps a sole vote until it
    /// is shared or withdrawn. A new vote does not count before `clear_at`.
    ///
    /// # Errors
    /// As [`request`](Self::request).
    pub fn cast_witness_vote(
        &self,
        ring: ViewName,
        confirmed_at: Instant,
        clear_at: Instant,
        is_sole: bool,
    ) -> Result<(), Error> {
        let (ring, confirmed_at_ns) = (ring.into(), confirmed_at.as_nanos());
        let clear_at_ns = clear_at.as_nanos();
        let vote = if is_sole || clear_at_ns > 0 {
            CorosyncRequest::WitnessVoteWithTerms { ring, confirmed_at_ns, clear_at_ns, is_sole }
        } else {
            CorosyncRequest::WitnessVote { ring, confirmed_at_ns }
        };
        self.request_unless(vote, ErrorCode::TimedOut).map(drop)
    }

    /// Reports the present streak of the log (W-20). Earlier daemons ignore it.
    ///
    /// # Errors
    /// As [`request`](Self::request).
    pub fn report_witness_streak(&self, streak: Option<u64>) -> Result<(), Error> {
        let report = CorosyncRequest::WitnessStreak { streak };
        self.request_unless(report, ErrorCode::Unsupported).map(drop)
    }

    /// Turns a sole vote into one that ends without further reports.
    ///
    /// # Errors
    /// As [`request`](Self::request).
    pub fn share_witness_vote(&self) -> Result<(), Error> {
        self.request(Request::Corosync(CorosyncRequest::WitnessShare)).map(drop)
    }

    /// Ends the vote at once.
    ///
    /// # Errors
    /// As [`request`](Self::request).
    pub fn withdraw_witness_vote(&self) -> Result<(), Error> {
        self.request(Request::Classic(ClassicRequest::DevicePoll { available: false })).map(drop)
    }

    /// `None` if the daemon refuses with this code.
    fn request_unless(
        &self,
        request: CorosyncRequest,
        code: ErrorCode,
    ) -> Result<Option<Reply>, Error> {
        match self.request(Request::Corosync(request)) {
            Err(error) if error.code() == Some(code) => Ok(None),
            reply => reply.map(Some),
        }
    }
}
