//! The requests about fencing.

use super::Connection;
use crate::Error;
use bytes::Bytes;
#[cfg(doc)]
use cman_ipc::ErrorCode;
use cman_ipc::{
    ClassicRequest, Reply, Request,
    classic::{AGENT_NAME_MAX, FenceStatus, OpenFencing},
    fencing::{FenceForecast, FencingStatus, GuardState},
};
use cman_types::NodeId;
use std::time::Duration;

impl Connection {
    /// The fencing record of a node. It is empty if the daemon does not know the node or keeps no
    /// records.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn fencing(&mut self, node: NodeId) -> Result<FenceStatus, Error> {
        match self.look_up(ClassicRequest::FenceGet { node })? {
            Some(Reply::Fence(status)) => Ok(status),
            Some(_) => Err(Error::Unexpected),
            None => Ok(FenceStatus::default()),
        }
    }

    /// Reports to all members that a node was fenced, at a time in seconds since 1970. Of the name
    /// of the agent, the first [`AGENT_NAME_MAX`] bytes are stored. Returns when the report is
    /// stored on this node. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses, for example because it knows no such node.
    pub fn record_fencing(&mut self, node: NodeId, at: u64, agent: &str) -> Result<(), Error> {
        let agent = shortened(agent);
        self.execute(Request::Classic(ClassicRequest::FenceSet { node, at, agent }))
    }

    /// Declares that this client is about to fence a node, so that no other one does; with
    /// `if_lost` only if the node was lost. That ends with
    /// [`record_fencing`](Self::record_fencing), [`fencing_failed`](Self::fencing_failed) or the
    /// connection, or if the client does not repeat it within 15 s. Admin socket only.
    ///
    /// # Errors
    /// [`ErrorCode::Already`] while another client fences the node, [`ErrorCode::Exists`] when it
    /// is fenced or need not be.
    pub fn start_fencing(&mut self, node: NodeId, if_lost: bool) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::FenceStart { node, if_lost }))
    }

    /// Reports that the cluster has started, and names the nodes whose state is unknown. They then
    /// have to be fenced, if this is the first such report since the start. `node` is that of this
    /// client. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn settle_fencing(&mut self, node: NodeId, unknown: Vec<NodeId>) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::FenceSettle { node, unknown }))
    }

    /// Reports to all members that this client could not fence a node. Of the reason, the first
    /// [`AGENT_NAME_MAX`] bytes are stored. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn fencing_failed(&mut self, node: NodeId, problem: &str) -> Result<(), Error> {
        let problem = shortened(problem);
        self.execute(Request::Classic(ClassicRequest::FenceFailed { node, problem }))
    }

    /// Reports to all members within which time a guard resets the machine of this node after its
    /// quorum lease has ended; zero if no guard runs any more. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn report_guard(&mut self, node: NodeId, within: Duration) -> Result<(), Error> {
        let within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX);
        self.execute(Request::Classic(ClassicRequest::FenceGuard { node, within_ms }))
    }

    /// The nodes that have to be fenced, in ascending order.
    ///
    /// # Errors
    /// When there is no such answer. An older daemon replies with [`ErrorCode::Unsupported`].
    pub fn open_fencings(&mut self) -> Result<Vec<OpenFencing>, Error> {
        match self.request(Request::Classic(ClassicRequest::FenceOpen))? {
            Reply::FenceOpen(open) => Ok(open),
            _ => Err(Error::Unexpected),
        }
    }

    /// The state of fencing at one instant.
    ///
    /// # Errors
    /// When there is no such answer. An older daemon replies with [`ErrorCode::Unsupported`].
    pub fn fencing_status(&mut self) -> Result<FencingStatus, Error> {
        match self.request(Request::Classic(ClassicRequest::FenceState))? {
            Reply::FenceState(status) => Ok(status),
            _ => Err(Error::Unexpected),
        }
    }

    /// [`record_fencing`](Self::record_fencing) for one loss. `period` is that of the node in the
    /// [`fencing_status`](Self::fencing_status) before the fencing began.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn record_fencing_of(
        &mut self,
        node: NodeId,
        period: u64,
        at: u64,
        agent: &str,
    ) -> Result<(), Error> {
        let agent = shortened(agent);
        self.execute(Request::Classic(ClassicRequest::FenceDone { node, at, period, agent }))
    }

    /// Reports to all members that a node is about to get access to its storage again, so that it
    /// no longer counts as fenced. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn report_unfencing(&mut self, node: NodeId) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::FenceLifted { node }))
    }

    /// Reports to all members why this node could not fence others; with an empty text that it
    /// could. That ends like [`start_fencing`](Self::start_fencing). Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn report_fence_check(&mut self, node: NodeId, problem: &str) -> Result<(), Error> {
        let problem = shortened(problem);
        self.execute(Request::Classic(ClassicRequest::FenceChecked { node, problem }))
    }

    /// [`report_guard`](Self::report_guard) that counts only while the settings with this digest
    /// are in force.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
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
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn report_fence_forecasts(&mut self, forecasts: Vec<FenceForecast>) -> Result<(), Error> {
        self.execute(Request::FenceForecasts { forecasts })
    }

    /// Reports to the daemon what the guard of this machine sees. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn report_guard_state(&mut self, state: GuardState) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::GuardSees { state }))
    }
}

fn shortened(text: &str) -> Bytes {
    text.bytes().take(AGENT_NAME_MAX).collect()
}
