//! Faults that hit a node in the middle of a view change that it has proposed. Randomly timed
//! faults would rarely do that, because a view change takes only milliseconds.
//!
//! A trigger is armed in advance, and fires when a proposer sends or receives a certain frame. The
//! proposer first sends its proposal and collects the answers, which are called flush replies. Then
//! it sends a recovery plan and collects confirmations. Finally it sends the decision to install
//! the view.

use cman_types::ViewId;
use core::time::Duration;

use crate::{
    frame_inspector::{DatagramContent, FrameKind},
    host::ProposalStage,
};

/// When a proposer is hit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TriggerPoint {
    /// It has just sent its proposal.
    Proposes,
    /// The first answer to its proposal is about to arrive.
    FirstFlush,
    /// It has just sent the plan.
    Recovers,
    /// The first confirmation is about to arrive.
    FirstRecovered,
    /// It has just sent the decision, to all.
    Installs,
    /// It has just sent the decision, but only a random half of the members get it.
    InstallsHalf,
}

impl TriggerPoint {
    pub const ALL: [Self; 6] = [
        Self::Proposes,
        Self::FirstFlush,
        Self::Recovers,
        Self::FirstRecovered,
        Self::Installs,
        Self::InstallsHalf,
    ];

    /// The frame whose sending fires the trigger.
    const fn sent(self) -> Option<FrameKind> {
        match self {
            Self::Proposes => Some(FrameKind::Propose),
            Self::Recovers => Some(FrameKind::RecoveryPlan),
            Self::Installs | Self::InstallsHalf => Some(FrameKind::Install),
            Self::FirstFlush | Self::FirstRecovered => None,
        }
    }

    /// The frame whose arrival fires the trigger.
    const fn arriving(self) -> Option<FrameKind> {
        match self {
            Self::FirstFlush => Some(FrameKind::FlushReply),
            Self::FirstRecovered => Some(FrameKind::RecoveryStatus),
            _ => None,
        }
    }
}

/// The fault that hits the proposer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TriggeredFault {
    /// It dies, and may be started again.
    Crash {
        /// Restart after this time, if at all.
        back_after: Option<Duration>,
    },
    /// It stalls.
    Stall(Duration),
    /// It is cut off both ways.
    CutOff(Duration),
    /// Its datagrams reach no other host.
    Mute(Duration),
    /// It receives no datagrams.
    Deafen(Duration),
}

/// A trigger that fires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FiredTrigger {
    pub fault: TriggeredFault,
    /// Whether only half of the receivers get the datagram that fired the trigger.
    pub half: bool,
    /// Whether it fires for a second time, at the next proposer.
    pub again: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Trigger {
    point: TriggerPoint,
    fault: TriggeredFault,
    /// How often it still fires. It never fires twice in a row at the same host, which would only
    /// be repeating its frame.
    times: u8,
    /// The host at which it fired last.
    last: Option<usize>,
}

/// All armed triggers.
#[derive(Debug, Default)]
pub struct Triggers {
    armed: Vec<Trigger>,
    /// The host whose current decision reaches only half of the members.
    halving: Option<usize>,
}

impl Triggers {
    /// Arms a trigger that fires `times` times, each time at another proposer.
    pub fn arm(&mut self, point: TriggerPoint, fault: TriggeredFault, times: u8) {
        self.armed.push(Trigger { point, fault, times, last: None });
    }

    /// Whether nothing is armed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.armed.is_empty()
    }

    /// Called when a host sends a datagram. Returns the trigger that this fires, if any.
    pub fn sent(&mut self, host: usize, content: &DatagramContent) -> Option<FiredTrigger> {
        if self.armed.is_empty() {
            return None;
        }
        self.fire(host, |point| point.sent().is_some_and(|kind| content.kinds.has(kind)))
    }

    /// Called just before a datagram reaches a host. Only an answer to the view that the host is
    /// `proposing` can fire a trigger.
    pub fn arrives(
        &mut self,
        host: usize,
        content: &DatagramContent,
        proposing: Option<(ViewId, ProposalStage)>,
    ) -> Option<FiredTrigger> {
        if self.armed.is_empty() || content.ballot.is_none() {
            return None;
        }
        if content.ballot != proposing.map(|(ballot, _)| ballot) {
            return None;
        }
        self.fire(host, |point| point.arriving().is_some_and(|kind| content.kinds.has(kind)))
    }

    fn fire(
        &mut self,
        host: usize,
        matches: impl Fn(TriggerPoint) -> bool,
    ) -> Option<FiredTrigger> {
        let index = self
            .armed
            .iter()
            .position(|trigger| trigger.last != Some(host) && matches(trigger.point))?;
        let trigger = self.armed.get_mut(index)?;
        let half = trigger.point == TriggerPoint::InstallsHalf;
        let fired = FiredTrigger { fault: trigger.fault, half, again: trigger.last.is_some() };

        trigger.last = Some(host);
        trigger.times -= 1;
        if trigger.times == 0 {
            self.armed.remove(index);
        }
        if half {
            self.halving = Some(host);
        }
        Some(fired)
    }

    /// Whether datagrams that this host sends now reach only half of the members.
    #[must_use]
    pub fn halves(&self, host: usize) -> bool {
        self.halving == Some(host)
    }

    /// Called when a host has sent all datagrams of one wake-up. Its later datagrams reach all
    /// members again.
    pub fn batch_over(&mut self) {
        self.halving = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sending(kind: FrameKind) -> DatagramContent {
        let mut content = DatagramContent::default();
        content.kinds.insert(kind);
        content
    }

    #[test]
    fn a_repeated_trigger_fires_at_different_hosts() {
        let mut triggers = Triggers::default();
        let times = 2;
        triggers.arm(TriggerPoint::Recovers, TriggeredFault::Stall(Duration::from_secs(1)), times);

        assert_eq!(triggers.sent(0, &sending(FrameKind::Propose)), None);
        assert!(triggers.sent(0, &sending(FrameKind::RecoveryPlan)).is_some());
        assert_eq!(
            triggers.sent(0, &sending(FrameKind::RecoveryPlan)),
            None,
            "the same host again"
        );
        assert!(
            triggers.sent(1, &sending(FrameKind::RecoveryPlan)).is_some_and(|fired| fired.again)
        );
        assert!(triggers.is_empty());
    }

    #[test]
    fn datagrams_are_halved_only_for_the_proposer_and_until_its_batch_ends() {
        let mut triggers = Triggers::default();
        let times = 1;
        let proposer = 3;
        let other = 2;
        triggers.arm(TriggerPoint::InstallsHalf, TriggeredFault::Crash { back_after: None }, times);

        assert!(
            triggers.sent(proposer, &sending(FrameKind::Install)).is_some_and(|fired| fired.half)
        );
        assert!(triggers.halves(proposer) && !triggers.halves(other));

        triggers.batch_over();
        assert!(!triggers.halves(proposer));
    }
}
