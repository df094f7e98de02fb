//! The witness as the quorum device of this node: the question to it, and its vote (W-02, W-07).

use cman_quorum::DeviceError;
use cman_types::{
    Instant, NodeSet, ViewId,
    witness::{DEVICE_NAME, Question, ViewName},
};

use crate::node::Node;

impl Node {
    /// What this node asks its witness; `None` before its first view.
    #[must_use]
    pub fn witness_question(&self) -> Option<Question> {
        let (ring, newest, members) = self.ring_for_device()?;
        let (config, votes) = (self.engine.config(), self.engine.votes());
        Some(Question {
            ring: ring.into(),
            newest: newest.into(),
            // A record may name a node that has lost its state since, which must not write (W-05).
            suffices: votes.is_majority(&members, 1) && !votes.waiting_for_all && !self.abstains(),
            is_declared: self.engine.has_declaration(),
            members,
            config: config.id,
            poll: config.device_poll,
            hold: config.timing.lengthened(config.device_poll * 2 + config.timing.lease),
            wait: self.engine.ring_vote_wait(),
        })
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
        // Two programs would not know of each other's votes (W-06).
        if self.device.device().is_some() {
            return Err(DeviceError::Exists);
        }
        self.register_device(now, DEVICE_NAME.to_vec(), 1)?;
        self.has_witness = true;
        self.engine.set_foreign_device(false);
        Ok(())
    }

    pub(crate) fn unregister_device(&mut self) -> Result<(), DeviceError> {
        self.device.unregister()?;
        self.has_witness = false;
        self.engine.set_foreign_device(false);
        Ok(())
    }

    pub(crate) fn count_witness_vote(
        &mut self,
        now: Instant,
        ring: ViewName,
        confirmed_at: Instant,
    ) -> Result<(), DeviceError> {
        if !self.has_witness {
            return Err(DeviceError::Missing);
        }
        let asked = self.ring_for_device().map(|(asked, ..)| asked);
        // The program has asked for the times before the switch, so its record may not cover them.
        let is_of_this_config = confirmed_at > self.config_entered_at;
        match asked.filter(|&asked| ring == asked.into() && is_of_this_config) {
            Some(ring) => self.poll_device_dated(now, ring, confirmed_at),
            None => Err(DeviceError::Outdated),
        }
    }
}
