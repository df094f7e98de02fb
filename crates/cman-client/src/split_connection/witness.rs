//! The requests with which `cman-witness` reports its votes to the daemon.
//!
//! The *witness* is a quorum device that needs no server. It is a log on shared storage, whose last
//! record names the nodes that have its vote. On each node, `cman-witness` fetches a *question*
//! from the daemon, which describes the node's *view* (the agreed list of members). It then
//! consults the log, and reports whether the witness votes for that view.
//!
//! An ordinary vote expires unless it is reported again. A *sole* vote is one that the daemon
//! renews by itself, until the program shares or withdraws it.
//!
//! Because the witness is a quorum device, these requests are part of the corosync and classic
//! interfaces of the protocol.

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
        // The daemon publishes both values as corosync keys. A missing key counts as empty.
        let mut read_key = |key| match request(Request::Corosync(CorosyncRequest::KeyGet { key })) {
            Ok(Reply::Key(value)) => Ok(value.bytes),
            Ok(_) => Err(Error::Unexpected),
            Err(error) if error.code() == Some(ErrorCode::NotFound) => Ok(Vec::new()),
            Err(error) => Err(error),
        };

        let flags = read_key(device_key::flags(node))?.try_into().map_or(0, u32::from_ne_bytes);
        let extra_info = read_key(device_key::extra_info(node))?;
        Ok(Self { has_vote: flags & device_flag::CAST_VOTE != 0, extra_info })
    }
}

impl RequestConnection {
    /// The device of a member. A member without one has no vote.
    pub fn device_of(&self, node: NodeId) -> Result<MemberDevice, Error> {
        MemberDevice::read(node, |request| self.request(request))
    }

    /// Fetches the node's current question. Returns `None` while the node has no view, or is about
    /// to switch its configuration.
    pub fn witness_question(&self) -> Result<Option<Question>, Error> {
        match self.request_ignoring(CorosyncRequest::WitnessAsk, ErrorCode::Busy)? {
            Some(Reply::WitnessQuestion(question)) => Ok(Some((*question).into())),
            Some(_) => Err(Error::Unexpected),
            None => Ok(None),
        }
    }

    /// Makes this connection the one that reports the votes of the witness.
    pub fn register_witness(&self) -> Result<(), Error> {
        self.request(Request::Corosync(CorosyncRequest::WitnessRegister)).map(drop)
    }

    /// Reports that the witness voted at `confirmed_at` for the view `ring` (corosync's word for a
    /// view). A report that comes too late is ignored. A new vote does not count before `clear_at`,
    /// because until then other nodes may still act on earlier records of the log.
    pub fn cast_witness_vote(
        &self,
        ring: ViewName,
        confirmed_at: Instant,
        clear_at: Instant,
        is_sole: bool,
    ) -> Result<(), Error> {
        let ring = ring.into();
        let confirmed_at_ns = confirmed_at.as_nanos();
        let clear_at_ns = clear_at.as_nanos();
        // A `clear_at` of zero means that the vote counts at once. The plain request is enough for
        // an ordinary vote of that kind.
        let vote = if is_sole || clear_at_ns > 0 {
            CorosyncRequest::WitnessVoteWithTerms { ring, confirmed_at_ns, clear_at_ns, is_sole }
        } else {
            CorosyncRequest::WitnessVote { ring, confirmed_at_ns }
        };
        self.request_ignoring(vote, ErrorCode::TimedOut).map(drop)
    }

    /// Reports the identifier of the log's current *streak*, or `None` if no record is known. A
    /// streak is a series of records in which the set of named nodes stays the same or shrinks. So
    /// a node that finds the same streak after a reboot knows that no node has gained the vote
    /// meanwhile (W-20).
    pub fn report_witness_streak(&self, streak: Option<u64>) -> Result<(), Error> {
        let report = CorosyncRequest::WitnessStreak { streak };
        self.request(Request::Corosync(report)).map(drop)
    }

    /// Turns a sole vote into an ordinary one, which expires unless it is reported again.
    pub fn share_witness_vote(&self) -> Result<(), Error> {
        self.request(Request::Corosync(CorosyncRequest::WitnessShare)).map(drop)
    }

    /// Ends the vote at once.
    pub fn withdraw_witness_vote(&self) -> Result<(), Error> {
        self.request(Request::Classic(ClassicRequest::DevicePoll { available: false })).map(drop)
    }

    /// Sends a request, and returns `None` if the daemon refuses it with the error `code`.
    fn request_ignoring(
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
