//! The requests with which programs coordinate fencing through the daemon.
//!
//! The daemon does not fence nodes itself. A client, usually the *fence service* of a node, first
//! *claims* the lost node so that no other client fences it too. It then runs a fence agent, and
//! reports the result, which the daemon passes on to all members.
//!
//! A *guard* is the program that stops the protected programs of its node when the node's quorum
//! lease ends, or else lets the watchdog reset the machine. It reports how long that takes, so that
//! the other nodes know how long to wait.

use super::Connection;
use crate::Error;
use bytes::Bytes;
#[cfg(doc)]
use cman_ipc::ErrorCode;
use cman_ipc::{
    ClassicRequest, Reply, Request,
    classic::{AGENT_NAME_MAX, FenceStatus, OpenFencing},
    fencing::{FenceForecast, FencingStatus, GuardState, GuardWait},
};
use cman_types::NodeId;
use std::time::Duration;

impl Connection {
    /// The fencing record of a node. It is empty if the daemon does not know the node or keeps no
    /// records.
    pub fn fencing(&mut self, node: NodeId) -> Result<FenceStatus, Error> {
        match self.look_up(ClassicRequest::FenceGet { node })? {
            Some(Reply::Fence(status)) => Ok(status),
            Some(_) => Err(Error::Unexpected),
            None => Ok(FenceStatus::default()),
        }
    }

    /// Reports to all members that a node was fenced. `at` is the time in seconds since 1970, and
    /// `agent` is truncated to [`AGENT_NAME_MAX`] bytes. Returns when the report is stored on this
    /// node. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses, for example because it knows no such node.
    pub fn record_fencing(&mut self, node: NodeId, at: u64, agent: &str) -> Result<(), Error> {
        let agent = truncated(agent);
        self.execute(Request::Classic(ClassicRequest::FenceSet { node, at, agent }))
    }

    /// Claims the exclusive right to fence a node. With `if_lost`, the claim succeeds only if the
    /// node was lost. Admin socket only.
    ///
    /// The claim ends when the client calls [`record_fencing`](Self::record_fencing) or
    /// [`fencing_failed`](Self::fencing_failed), disconnects, or does not repeat this request
    /// within 15 s.
    ///
    /// # Errors
    /// [`ErrorCode::Already`] while another client fences the node, [`ErrorCode::Exists`] when it
    /// is fenced or need not be.
    pub fn start_fencing(&mut self, node: NodeId, if_lost: bool) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::FenceStart { node, if_lost }))
    }

    /// Names the nodes that no member has seen since the cluster started, so that they have to be
    /// fenced. Only the first such report after the start has an effect. `node` is the caller's own
    /// node. Admin socket only.
    pub fn settle_fencing(&mut self, node: NodeId, unknown: Vec<NodeId>) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::FenceSettle { node, unknown }))
    }

    /// Reports to all members that this client could not fence a node. `problem` is truncated to
    /// [`AGENT_NAME_MAX`] bytes. Admin socket only.
    pub fn fencing_failed(&mut self, node: NodeId, problem: &str) -> Result<(), Error> {
        let problem = truncated(problem);
        self.execute(Request::Classic(ClassicRequest::FenceFailed { node, problem }))
    }

    /// Reports to all members that the guard of `node`, the caller's own node, resets the machine
    /// at most `within` after its quorum lease has ended. Zero means that no guard runs any more.
    /// Admin socket only.
    pub fn report_guard(&mut self, node: NodeId, within: Duration) -> Result<(), Error> {
        let within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX);
        self.execute(Request::Classic(ClassicRequest::FenceGuard { node, within_ms }))
    }

    /// The nodes that have to be fenced, in ascending order.
    pub fn open_fencings(&mut self) -> Result<Vec<OpenFencing>, Error> {
        match self.request(Request::Classic(ClassicRequest::FenceOpen))? {
            Reply::FenceOpen(open) => Ok(open),
            _ => Err(Error::Unexpected),
        }
    }

    /// How long this node still has to wait for the guards of the absent nodes.
    pub fn guard_waits(&mut self) -> Result<Vec<GuardWait>, Error> {
        match self.request(Request::Classic(ClassicRequest::GuardWaits))? {
            Reply::GuardWaits(waits) => Ok(waits),
            _ => Err(Error::Unexpected),
        }
    }

    /// The state of fencing at one instant.
    pub fn fencing_status(&mut self) -> Result<FencingStatus, Error> {
        match self.request(Request::Classic(ClassicRequest::FenceState))? {
            Reply::FenceState(status) => Ok(status),
            _ => Err(Error::Unexpected),
        }
    }

    /// Like [`record_fencing`](Self::record_fencing), but says which loss of the node was fenced,
    /// because the node may have rejoined and failed again meanwhile. `period` identifies the loss.
    /// Take it from [`fencing_status`](Self::fencing_status) before the fencing begins.
    pub fn record_fencing_of(
        &mut self,
        node: NodeId,
        period: u64,
        at: u64,
        agent: &str,
    ) -> Result<(), Error> {
        let agent = truncated(agent);
        self.execute(Request::Classic(ClassicRequest::FenceDone { node, at, period, agent }))
    }

    /// Reports to all members that a node is about to get access to its storage again, so that it
    /// no longer counts as fenced. Admin socket only.
    pub fn report_unfencing(&mut self, node: NodeId) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::FenceLifted { node }))
    }

    /// Reports to all members why `node`, the caller's own node, would be unable to fence the
    /// others. An empty `problem` means that it is able to. The report has to be repeated, like the
    /// claim of [`start_fencing`](Self::start_fencing). Admin socket only.
    pub fn report_fence_check(&mut self, node: NodeId, problem: &str) -> Result<(), Error> {
        let problem = truncated(problem);
        self.execute(Request::Classic(ClassicRequest::FenceChecked { node, problem }))
    }

    /// Like [`report_guard`](Self::report_guard), but the report counts only while the settings
    /// that the guard uses are in force. `settings` is their digest.
    pub fn report_guard_with(
        &mut self,
        node: NodeId,
        within: Duration,
        settings: u64,
    ) -> Result<(), Error> {
        let within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX);
        self.execute(Request::Classic(ClassicRequest::GuardFollows { node, within_ms, settings }))
    }

    /// Tells the daemon what the fence service of this machine is waiting for, so that the status
    /// can show it. The report expires after a few seconds. Admin socket only.
    pub fn report_fence_forecasts(&mut self, forecasts: Vec<FenceForecast>) -> Result<(), Error> {
        self.execute(Request::FenceForecasts { forecasts })
    }

    /// Reports the state of this machine's guard to the daemon. Admin socket only.
    pub fn report_guard_state(&mut self, state: GuardState) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::GuardSees { state }))
    }

    /// Tells the daemon why the watchdog of this machine does not count as fencing, or that there
    /// is no such doubt. Admin socket only.
    pub fn report_guard_doubt(&mut self, why: Option<&str>) -> Result<(), Error> {
        let why = truncated(why.unwrap_or_default());
        self.execute(Request::Classic(ClassicRequest::GuardDoubts { why }))
    }
}

fn truncated(text: &str) -> Bytes {
    text.bytes().take(AGENT_NAME_MAX).collect()
}
