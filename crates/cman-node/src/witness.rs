//! The witness as the quorum device of this node: the question to it, and its vote (W-02, W-07,
//! W-11).

use crate::{input::NodeConfig, node::Node};
use cman_quorum::DeviceError;
use cman_types::{
    Instant, NodeSet, View, ViewId,
    witness::{DEVICE_NAME, Question, ViewName},
};

/// A vote that no other node can get, and that this node renews by itself (W-11).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SoleVote {
    /// The ring for which it was last cast.
    ring: ViewId,
    /// Whether a program is registered.
    has_program: bool,
}

impl Node {
    /// What this node asks its witness; `None` before its first view.
    #[must_use]
    pub fn witness_question(&self) -> Option<Question> {
        let (ring, newest, members) = self.ring_for_device()?;
        let (config, votes) = (self.engine.config(), self.engine.votes());
        let is_for_majority = config.is_configured_majority(&members);
        Some(Question {
            ring: ring.into(),
            newest: newest.into(),
            // A record may name a node that has lost its state since, which must not write (W-05).
            suffices: votes.is_majority(&members, 1) && !votes.waiting_for_all && !self.abstains(),
            is_declared: self.declarers.as_ref().is_some_and(|it| it.without(&members).is_empty()),
            members,
            config: config.id,
            poll: config.device_poll,
            hold: config.timing.witness_hold(config.device_poll, is_for_majority),
            wait: config.timing.witness_wait(config.device_poll),
        })
    }

    /// The ring of the installed view. A ballot under way does not change it.
    #[must_use]
    pub fn installed_ring(&self) -> Option<ViewName> {
        self.ring.map(ViewName::from)
    }

    /// W-08: a declaration says nothing about a node that leaves later. A node that joins later
    /// cannot know which have left.
    pub(crate) fn update_declarers(&mut self, view: &View) {
        let declared_in = self.engine.declared_in();
        if declared_in.is_none() {
            self.declarers = None;
        } else if declared_in == Some(view.id.into()) {
            self.declarers = Some(view.nodes().collect());
        } else if let Some(declarers) = &mut self.declarers {
            *declarers = declarers.iter().chain(view.nodes()).collect();
        }
    }

    /// The ring that was proposed or installed last, its newest view, and its members.
    fn ring_for_device(&self) -> Option<(ViewId, ViewId, NodeSet)> {
        if let Some((ballot, members)) = &self.asked_ballot {
            return Some((*ballot, *ballot, members.clone()));
        }
        let view = self.engine.view()?;
        Some((self.ring?, view.id, view.nodes().collect()))
    }

    pub(crate) fn register_witness(&mut self, now: Instant) -> Result<(), DeviceError> {
        if let Some(sole) = self.sole_vote.as_mut().filter(|it| !it.has_program) {
            sole.has_program = true;
            return Ok(());
        }
        // Two programs would not know of each other's votes (W-06).
        if self.device.device().is_some() {
            return Err(DeviceError::Exists);
        }
        self.register_device(now, DEVICE_NAME.to_vec(), 1)?;
        self.has_witness = true;
        self.engine.set_foreign_device(false);
        Ok(())
    }

    pub(crate) fn detach_witness(&mut self, now: Instant) -> Result<(), DeviceError> {
        if let Some(sole) = &mut self.sole_vote {
            sole.has_program = false;
            return Ok(());
        }
        self.poll_device(now, false, None)?;
        self.unregister_device()
    }

    pub(crate) fn unregister_device(&mut self) -> Result<(), DeviceError> {
        self.device.unregister()?;
        self.has_witness = false;
        self.witness_streak = None;
        self.engine.forget_device();
        Ok(())
    }

    pub(crate) fn count_witness_vote(
        &mut self,
        now: Instant,
        ring: ViewName,
        confirmed_at: Instant,
        clear_at: Instant,
        is_sole: bool,
    ) -> Result<(), DeviceError> {
        if !self.has_witness {
            return Err(DeviceError::Missing);
        }
        let asked = self.ring_for_device().map(|(asked, _, members)| (asked, members));
        let installed = self.ring.zip(self.engine.view().map(|view| view.nodes().collect()));
        // The program has asked for the times before the switch, so its record may not cover them.
        let is_of_this_config = confirmed_at > self.config_entered_at;
        // A program that delays its write keeps the vote of the installed ring alive (W-17).
        let mut known = asked.into_iter().chain(installed);
        let known = known.find(|(known, _)| ring == (*known).into() && is_of_this_config);
        let (ring, members) = known.ok_or(DeviceError::Outdated)?;
        self.witness_voted_for = Some(ring);

        // This is the lease that went into the hold of the ring's question, and so of its record.
        let config = self.engine.config();
        let lease = config.timing.witness_lease(config.is_configured_majority(&members));
        self.engine.cover_by_witness(confirmed_at.min(now), lease);
        if self.sole_vote.is_some() {
            return Ok(());
        }
        self.engine.set_witness_clear_at(clear_at);
        self.poll_device_dated(now, ring, confirmed_at)?;
        self.sole_vote = is_sole.then_some(SoleVote { ring, has_program: true });
        Ok(())
    }

    /// Gives a sole vote to each ring that lacks it. Returns whether it has done so.
    pub(crate) fn cast_sole_vote(&mut self, now: Instant) -> bool {
        let Some(sole) = self.sole_vote else { return false };
        let Some((ring, ..)) = self.ring_for_device() else { return false };
        self.sole_vote = Some(SoleVote { ring, ..sole });
        let is_cast = ring == sole.ring && self.engine.has_device_vote();
        !is_cast && self.poll_device_dated(now, ring, now).is_ok()
    }

    /// From now on the vote needs the reports of a program again.
    pub(crate) fn end_sole_vote(&mut self, now: Instant) -> Result<(), DeviceError> {
        match self.sole_vote.take() {
            Some(sole) if !sole.has_program => self.detach_witness(now),
            _ => Ok(()),
        }
    }

    /// A sole vote rests on one log, and on the times that all its records cover (W-14).
    pub(crate) fn review_sole_vote(&mut self, now: Instant, before: &NodeConfig) {
        let basis = |NodeConfig { cluster, .. }: &NodeConfig| {
            (cluster.safeguards.arbiter, cluster.witness_times())
        };
        if basis(&self.setup.config) != basis(before) {
            // With a sole vote the device is registered, so the call succeeds.
            _ = self.end_sole_vote(now);
        }
    }
}
