//! The quorum device of this node.
//!
//! `quorumd` in `cluster.conf` makes all nodes expect its votes from the start. If a program
//! registers a device without it, the node requests that the cluster expects them.

use cman_proto::DeviceScope;
use cman_quorum::{DeviceError, VoteChangeError, device::Device};
use cman_types::{Instant, ViewId, text::one_line};

use crate::{
    node::Node,
    output::{DeviceStatus, Event},
};

/// The ticket of the request. Clients number theirs from 1.
const DEVICE_TICKET: u64 = u64::MAX;

/// What became of the request for the votes that the device has now.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct DeviceExpectation {
    /// It is under way or granted. It is not repeated then, because an administrator may have
    /// changed the expected votes since.
    requested: bool,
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

    /// Applies new votes of an available device, which had `before`.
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

    pub(crate) fn poll_device(
        &mut self,
        now: Instant,
        available: bool,
        ring: Option<ViewId>,
    ) -> Result<(), DeviceError> {
        self.end_sole_vote(now)?;
        self.device.poll(now, available)?;
        self.apply_poll(now, ring.map_or(DeviceScope::Node, DeviceScope::Ring));
        Ok(())
    }

    /// The date decides only when the vote ends. The wait before a new vote counts begins now.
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

    /// A view with other members is installed. If it does not keep the vote of the view before, the
    /// device must vote again.
    pub(crate) fn end_device_vote(&mut self, now: Instant) {
        if self.reported_device && !self.engine.has_device_vote() {
            // It is registered, so the call succeeds.
            _ = self.device.poll(now, false);
            self.report_device(now, "because it has not voted for the new members yet");
        }
    }

    /// Checks whether the device was polled in time.
    pub(crate) fn watch_device(&mut self, now: Instant) {
        if self.sole_vote.is_some() && self.device.votes() > 0 {
            // W-11: the node polls in place of the program.
            _ = self.device.poll(now, true);
            self.engine.cover_by_witness(now, self.engine.timing().base_lease());
        }
        if self.device.tick(now) {
            self.engine.set_device_votes(now, 0, None);
            self.report_device(now, "because it was not polled in time");
        }
    }

    /// Reports a change of the availability of the device.
    fn report_device(&mut self, now: Instant, why: &str) {
        let alive = self.device.device().is_some_and(Device::is_alive);
        if alive {
            self.expect_device(now);
        }
        if alive == self.reported_device {
            return;
        }
        self.reported_device = alive;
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
        let waiting = self.engine.has_device_vote() && self.engine.votes().device == 0;
        Some(DeviceStatus { name: device.name.clone(), votes: device.votes, alive, waiting })
    }

    /// Called while the device votes for this node. Its votes count only if they are expected.
    pub(crate) fn expect_device(&mut self, now: Instant) {
        let expectation = &mut self.device_expectation;
        // A witness only breaks ties, which needs no expected vote (W-02).
        if !expectation.requested && !self.has_witness {
            expectation.requested = self.engine.request_device_votes(now, DEVICE_TICKET);
        }
    }

    /// Reports the result of a request, to the operator if the node itself sent it.
    pub(crate) fn report_vote_change(&mut self, ticket: u64, result: Result<(), VoteChangeError>) {
        if ticket != DEVICE_TICKET {
            self.events.push_back(Event::VoteChangeDone { ticket, result });
            return;
        }
        let expectation = &mut self.device_expectation;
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
