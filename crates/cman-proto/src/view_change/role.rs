//! The interface between the engine and the two roles of a view change, proposer and participant.
//!
//! The roles decide, and the engine acts. A role's method is given the facts that it needs, updates
//! the role's own state, and returns [`Action`]s, which the engine performs in order.
//!
//! The proposer sends a proposed view, a *ballot*, to its members. From their replies it makes a
//! *plan*, which has the votes of the new view, and the messages that are still to be delivered in
//! the old views. Each member fetches the messages that it lacks, and *confirms* the plan. The view
//! is installed when all have confirmed.

use cman_quorum::{Timing, VoteRules};
use cman_types::{ConfigId, Instant, MemberId, NodeId, Prng, View, ViewId};
use cman_wire::{
    Frame,
    frame::{InstallPending, Plan, Propose},
};
use core::time::Duration;
use std::collections::BTreeSet;

use crate::state::{
    ballots::{PendingView, ProposalDraft, StepDurations, Unanswered},
    hub::Hub,
    stall::StallDetector,
};

/// What the proposer needs to know about the node on which it runs.
pub(super) struct LocalState<'a> {
    pub now: Instant,
    pub me: MemberId,
    pub is_quorate: bool,
    /// The view that this node installed last.
    pub view: Option<&'a View>,
    /// The ballots that this node has confirmed since it installed that view.
    pub pending: &'a [PendingView],
    /// The configuration that is in force.
    pub config: ConfigId,
    pub timing: &'a Timing,
    /// The votes according to that configuration.
    pub configured_rules: &'a VoteRules,
    /// The same, with the changes that administrators have made at run time.
    pub rules_in_force: &'a VoteRules,
    /// Whether this node has recently been kept from running. It must not blame other nodes for a
    /// silence that it has caused itself.
    pub stall: &'a StallDetector,
    /// When each member of the view was last heard. Only the *hub*, the node that sends the view's
    /// heartbeats, knows this.
    pub hub: Option<&'a Hub>,
    pub prng: &'a mut Prng,
}

/// Something that a proposer or a participant asks the engine to do.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Send a frame to one node.
    Send(MemberId, Frame),
    /// Send a frame to the other members of the ballot.
    Multicast { members: Vec<MemberId>, frame: Frame },
    /// The direct path to a node may be broken. From now on, also send frames for that node through
    /// some of the `candidates`.
    AddRelays { to: MemberId, candidates: Vec<MemberId> },

    /// This member, which may be the proposer itself, must install an earlier view before the
    /// ballot can continue.
    InstallEarlierView(MemberId, InstallPending),
    /// Call `Proposer::advance` again, because the preceding actions may have changed the facts.
    Advance,
    /// Find out how the ballot changes the votes and whether it needs the quorum device, and call
    /// `Proposer::prepare_plan` with the answers.
    PreparePlan,
    /// Store the votes of the plan, and begin to fetch the messages that this node lacks.
    BeginRecovery(Plan),
    /// Tell the proposer of this ballot how many messages this node still lacks.
    ReportMissing(ViewId),
    /// Confirm the plan at once if this node lacks nothing.
    CheckRecovered,
    /// Remember a ballot that this node has confirmed, because it may have to install it later.
    KeepPending(Box<PendingView>),
    /// Install the view of this node's own ballot.
    Install(Box<DecidedView>),

    /// Replace this node's ballot by a new one.
    StartBallot(Box<ProposalDraft>),
    /// Tell the ballot that has just been started which members did not answer the ballots that it
    /// replaces.
    InheritUnanswered(Unanswered),
    /// Do not admit this node to a view for the given time, because it has refused a ballot.
    DelayAdmission(NodeId, Duration),
    /// This node did not answer a ballot. Count that as a failure, which delays its next admission.
    CountFailure(NodeId),
    /// Give up the ballot and look for a view. Before proposing one, listen to the other nodes for
    /// the time `listen`.
    BecomeCandidate { listen: Duration, why: &'static str },
    /// Give up the ballot, because this node cannot fetch messages that these members have.
    GiveUpWithoutDataPath(BTreeSet<MemberId>),
}

/// A ballot that all its members have confirmed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DecidedView {
    pub propose: Propose,
    pub plan: Plan,
    pub durations: StepDurations,
    /// The members whose programs have state that must not be merged, such as locks.
    pub dirty: Vec<MemberId>,
}
