//! The phases of a node, each with the state that exists only during that phase.
//!
//! A node starts as a *candidate*, which looks for other nodes. It is *frozen* while it takes part
//! in a *ballot*, an attempt to agree on a new view, and delivers no messages during that time. If
//! the ballot succeeds, the node is in the new view. If it fails, the node takes part in another
//! ballot, or becomes a candidate again.

use cman_quorum::Timing;
use cman_types::{Instant, MemberId, ViewId};
use cman_wire::frame::{Plan, Propose};
use core::time::Duration;
use std::collections::BTreeMap;

use super::{ballots::ActiveBallot, data_path::ProbeAnswers};
use crate::view_change::{Participant, Proposer};

/// A node is in exactly one phase.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Phase {
    Candidate(Candidate),
    InView,
    Frozen(Frozen),
    /// The node has left the cluster, was killed, or was rejected for good.
    Ended,
}

impl Phase {
    /// The proposal of the ballot in which this node takes part, in either role.
    pub(crate) fn proposal(&self) -> Option<&Propose> {
        match self {
            Self::Frozen(frozen) => Some(frozen.propose()),
            _ => None,
        }
    }

    /// The participant to which a frame about `ballot` from `sender` should go. There is none if
    /// this node is not a participant of that ballot, or if the sender is not its proposer.
    pub(crate) fn participant_in(
        &mut self,
        ballot: ViewId,
        sender: MemberId,
    ) -> Option<&mut Participant> {
        let Self::Frozen(Frozen::Participant(participant)) = self else { return None };
        if participant.ballot.id() != ballot || ballot.coordinator != sender {
            return None;
        }
        Some(participant)
    }
}

/// The role of this node in the ballot under way.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Frozen {
    Proposer(Box<Proposer>),
    Participant(Box<Participant>),
}

impl Frozen {
    pub(crate) const fn is_proposer(&self) -> bool {
        matches!(self, Self::Proposer(_))
    }

    pub(crate) const fn ballot(&self) -> &ActiveBallot {
        match self {
            Self::Proposer(proposer) => &proposer.ballot,
            Self::Participant(participant) => &participant.ballot,
        }
    }

    pub(crate) const fn propose(&self) -> &Propose {
        &self.ballot().propose
    }

    /// The proposer's plan for the last messages of the old view, if this node has received or made
    /// it, but has not yet confirmed that it holds those messages.
    pub(crate) fn unconfirmed_plan(&self) -> Option<&Plan> {
        match self {
            Self::Proposer(proposer) => proposer.unconfirmed_plan(),
            Self::Participant(participant) => participant.unconfirmed_plan(),
        }
    }

    pub(crate) fn next_timeout(&self, timing: &Timing) -> Instant {
        match self {
            Self::Proposer(proposer) => proposer.next_timeout(),
            Self::Participant(participant) => participant.next_timeout(timing),
        }
    }

    /// This node was kept from running for the time `stall`, which must not count against the other
    /// members. `shift` moves a past time forward by that much, but not into the future.
    pub(crate) fn after_stall(&mut self, stall: Duration, shift: impl Fn(&mut Instant)) {
        let ballot = match self {
            Self::Proposer(proposer) => {
                proposer.deadline += stall;
                &mut proposer.ballot
            }
            Self::Participant(participant) => &mut participant.ballot,
        };
        shift(&mut ballot.since);
        shift(&mut ballot.progress_at);
    }
}

/// A candidate's search for a view. It announces itself with *hellos*, and listens to those of the
/// other nodes. If no existing view admits it, it may propose a view itself.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Candidate {
    pub since: Instant,
    /// For how long the node only listens before it may propose.
    pub listen: Duration,
    pub next_hello: Instant,
    /// When the node next considers whether to propose.
    pub next_check: Instant,
    /// How many hellos it has sent.
    pub hellos: u32,
    /// Since when it has known of a working view whose coordinator could admit it.
    pub coordinator_since: Option<Instant>,
    /// Since when it has been receiving hellos from all configured nodes.
    pub complete_since: Option<Instant>,
    pub probing: Option<Probing>,
}

impl Candidate {
    pub(crate) const fn new(now: Instant, listen: Duration) -> Self {
        Self {
            since: now,
            listen,
            next_hello: now,
            next_check: now,
            hellos: 0,
            coordinator_since: None,
            complete_since: None,
            probing: None,
        }
    }
}

/// A hello proves only that the path from its sender works. So before a candidate proposes a view,
/// it probes the intended members to see that they can also receive its frames.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Probing {
    /// The number that an answer must repeat to count for this round of probes.
    pub nonce: u64,
    pub since: Instant,
    /// When unanswered probes are sent again.
    pub resend_at: Instant,
    pub targets: BTreeMap<MemberId, ProbeAnswers>,
}

impl Probing {
    /// The targets that have not yet answered on both ports, the one for control frames and the one
    /// for messages, with their answers so far.
    pub(crate) fn incomplete(&self) -> impl Iterator<Item = (MemberId, ProbeAnswers)> + '_ {
        let silent = self.targets.iter().filter(|(_, answers)| answers.complete().is_none());
        silent.map(|(&id, &answers)| (id, answers))
    }
}
