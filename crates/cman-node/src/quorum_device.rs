//! The quorum device of this node: a voter that is not a node, such as a shared disk.
//!
//! A program on the node registers the device, and then *polls* it regularly, which means that it
//! reports whether the device votes for this node. The votes expire if the polls stop. A poll may
//! be limited to a *ring*, which is a series of consecutive views (lists of members) with the same
//! members. A new vote does not count at once: the nodes that had it before may still have a
//! *lease*, which is a permission to act for a limited time.
//!
//! The votes count only as far as the cluster *expects* them, that is, includes them in the total
//! of which a quorum needs a majority. `<quorumd>` in `cluster.conf` arranges that from the start.
//! Without it, the node asks the cluster to raise the expected votes once the device votes.
//!
//! The *witness* is cman's own device, a log on shared storage whose last record names the nodes
//! that have its vote, and says how long a node must wait if it takes the vote from them. If the
//! record names only this node, the vote is *sole*. No other node can take a sole vote, so the node
//! renews it without the program.

use cman_proto::DeviceScope;
use cman_quorum::{DeviceError, VoteChangeError, device::Device};
use cman_types::{Instant, ViewId, text::one_line};

use crate::{
    node::Node,
    output::{DeviceStatus, Event},
};

/// Identifies this node's own request to raise the expected votes. It cannot collide with the
/// requests of clients, whose tickets count up from 1.
const DEVICE_TICKET: u64 = u64::MAX;

/// The progress of this node's request to add the device's votes to the expected ones. It is reset
/// when their number or the configuration changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct DeviceExpectation {
    /// Whether the request is in progress or was granted. A granted request is not repeated,
    /// because that could undo a later change of the expected votes by an administrator.
    requested: bool,
    /// Whether the operator was told of a refusal. Further refusals are not logged.
    refusal_reported: bool,
}

impl Node {
    pub(crate) fn register_device(
        &mut self,
        now: Instant,
        name: Vec<u8>,
        votes: u32,
    ) -> Result<(), DeviceError> {
        if self.engine.config().rules.options.exclude_devices() {
            return Err(DeviceError::Excluded);
        }

        let before = self.device.votes();
        self.device.register(name, votes)?;
        // The engine calls every device other than the witness "foreign".
        self.engine.set_foreign_device(!self.has_witness);
        self.recount_device(now, before);
        Ok(())
    }

    pub(crate) fn update_device(
        &mut self,
        now: Instant,
        name: Vec<u8>,
        votes: u32,
    ) -> Result<(), DeviceError> {
        let before = self.device.votes();
        self.device.update(name, votes)?;
        self.recount_device(now, before);
        Ok(())
    }

    /// Unregisters the quorum device, whether it is the witness or another one.
    pub(crate) fn unregister_device(&mut self) -> Result<(), DeviceError> {
        self.device.unregister()?;
        self.has_witness = false;
        self.witness_streak = None;
        self.engine.forget_device();
        Ok(())
    }

    /// Tells the engine and the operator if the device now gives this node another number of votes
    /// than `before`.
    fn recount_device(&mut self, now: Instant, before: u32) {
        let votes = self.device.votes();
        if votes == before {
            return;
        }

        self.engine.set_device_votes(now, votes, None);
        self.device_expectation = DeviceExpectation::default();
        self.votes_recounted = true;

        let Some(device) = self.device.device() else { return };
        let name = one_line(&String::from_utf8_lossy(&device.name));
        let text = format!("quorum device {name} now has {votes} votes on this node, not {before}");
        self.events.push_back(Event::Device { alive: true, text });
    }

    /// Handles a poll. Without a `ring`, the device votes for this node whoever the members are.
    pub(crate) fn poll_device(
        &mut self,
        now: Instant,
        available: bool,
        ring: Option<ViewId>,
    ) -> Result<(), DeviceError> {
        // An explicit poll overrides a sole vote.
        self.end_sole_vote(now)?;
        self.device.poll(now, available)?;
        self.apply_poll(now, ring.map_or(DeviceScope::Node, DeviceScope::Ring));
        Ok(())
    }

    /// Handles a poll that says that the device voted for `ring` at `confirmed_at`. The vote
    /// expires as if the poll had come at that time. If the vote is new, the wait before it counts
    /// still begins `now`.
    pub(crate) fn poll_device_dated(
        &mut self,
        now: Instant,
        ring: ViewId,
        confirmed_at: Instant,
    ) -> Result<(), DeviceError> {
        self.device.poll_dated(now, confirmed_at)?;
        self.apply_poll(now, DeviceScope::Ring(ring));
        Ok(())
    }

    fn apply_poll(&mut self, now: Instant, scope: DeviceScope) {
        self.engine.set_device_votes(now, self.device.votes(), Some(scope));
        self.report_device(now, "as its program reported");
    }

    /// Called after the members have changed. If the engine has not carried the vote over to the
    /// new view, the device is unavailable until it is polled again.
    pub(crate) fn end_device_vote(&mut self, now: Instant) {
        if self.is_device_reported_alive && !self.engine.has_device_vote() {
            // This cannot fail, because a device that was reported as available is registered.
            let available = false;
            _ = self.device.poll(now, available);
            self.report_device(now, "because it has not voted for the new members yet");
        }
    }

    /// Renews a sole vote, and ends any other vote that was not polled in time.
    pub(crate) fn watch_device(&mut self, now: Instant) {
        if self.sole_vote.is_some() && self.device.votes() > 0 {
            // The node polls in place of the program (W-11).
            let available = true;
            _ = self.device.poll(now, available);
            // A lease must not outlast the wait in the last record. Leases may have been lengthened
            // since that record was written, for example for a maintenance. So this poll supports
            // only a lease of the basic length, without any such extension (W-14).
            self.engine.cover_by_witness(now, self.engine.timing().base_lease());
        }

        let has_expired = self.device.tick(now);
        if has_expired {
            self.engine.set_device_votes(now, 0, None);
            self.report_device(now, "because it was not polled in time");
        }
    }

    /// Tells the operator if the device has become available or unavailable. `why` explains the
    /// latter case. While it is available, this also makes sure that its votes are requested.
    fn report_device(&mut self, now: Instant, why: &str) {
        let alive = self.device.device().is_some_and(Device::is_alive);
        if alive {
            self.request_expected_votes(now);
        }

        if alive == self.is_device_reported_alive {
            return;
        }
        self.is_device_reported_alive = alive;
        self.votes_recounted = true;

        let Some(Device { name, votes, .. }) = self.device.device() else { return };
        let name = one_line(&String::from_utf8_lossy(name));
        let text = if alive {
            format!("quorum device {name} votes for this node, with {votes} votes")
        } else {
            format!("quorum device {name} is unavailable, {why}: its {votes} votes do not count")
        };
        self.events.push_back(Event::Device { alive, text });
    }

    pub(crate) fn device_status(&self) -> Option<DeviceStatus> {
        let device = self.device.device()?;
        let alive = device.is_alive();
        // A new vote counts only when the leases of the nodes that had it before have expired.
        let waiting = self.engine.has_device_vote() && self.engine.votes().device == 0;
        Some(DeviceStatus { name: device.name.clone(), votes: device.votes, alive, waiting })
    }

    /// Asks the cluster to expect the votes of the device, if that is still necessary.
    fn request_expected_votes(&mut self, now: Instant) {
        let expectation = &mut self.device_expectation;
        // The vote of the witness only breaks ties, and is never among the expected votes (W-02).
        if !expectation.requested && !self.has_witness {
            expectation.requested = self.engine.request_device_votes(now, DEVICE_TICKET);
        }
    }

    /// Reports the result of a request to change votes: to the client that made it, or to the
    /// operator if it was this node's own request for its device.
    pub(crate) fn report_vote_change(&mut self, ticket: u64, result: Result<(), VoteChangeError>) {
        if ticket != DEVICE_TICKET {
            self.events.push_back(Event::VoteChangeDone { ticket, result });
            return;
        }

        let expectation = &mut self.device_expectation;
        // After a refusal, the next poll repeats the request.
        expectation.requested = result.is_ok();
        let votes = self.device.device().map_or(0, |device| device.votes);
        let text = match result {
            Ok(()) => format!(
                "the cluster now expects the votes of the quorum device; <quorumd \
                 votes=\"{votes}\"/> in cluster.conf makes that permanent"
            ),
            Err(_) if expectation.refusal_reported => return,
            Err(why) => format!(
                "votes of the quorum device do not count yet, because the cluster does not expect \
                 them: {why}. The node will ask again; <quorumd votes=\"{votes}\"/> in \
                 cluster.conf makes that unnecessary"
            ),
        };
        expectation.refusal_reported = result.is_err();
        self.warn(text);
    }
}
