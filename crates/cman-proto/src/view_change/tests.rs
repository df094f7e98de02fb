//! Tests of the proposer and the participant on their own, without an engine. In each of them, n1
//! proposes a first view of n1, n2 and n3.
//!
//! A proposed view is called a *ballot*. Its members answer with a *flush reply*, from which the
//! proposer makes a *plan*. A member *confirms* the plan by reporting that it lacks no messages. It
//! then keeps the ballot as *pending*, until the proposer installs the view.

use cman_quorum::{BallotVoteChanges, ClusterConfig};
use cman_types::{Epoch, Instant, MemberId, NodeSet, Prng, ViewId, VoteState};
use cman_wire::{
    Frame,
    frame::{FlushReply, Holdings, Plan, Propose, RecoveryStatus},
};
use core::time::Duration;
use std::collections::BTreeSet;

use super::{
    Participant, Proposer,
    role::{Action, LocalState},
};
use crate::{
    state::stall::StallDetector,
    test_engine::{TOKEN, member},
};

const NODES: u32 = 3;
const START: Instant = Instant::ZERO;

fn node(number: u32) -> MemberId {
    member(number).id
}

fn ballot() -> ViewId {
    ViewId { epoch: Epoch(1), coordinator: node(1) }
}

/// The reply of a node that has never been in a view.
fn reply() -> FlushReply {
    FlushReply {
        ballot: ballot(),
        origin: None,
        pending: Vec::new(),
        epoch_seen: ballot().epoch,
        vote_state: VoteState::default(),
        abstains: false,
        declaration: None,
        had_quorum: false,
        dirty: false,
        given_leases: Vec::new(),
        promises: Vec::new(),
        grants_after: Duration::ZERO,
        acts_early: false,
        member_index: 0,
        holdings: Holdings::default(),
    }
}

/// Stands in for the engine.
struct Fixture {
    cluster: ClusterConfig,
    stall: StallDetector,
    prng: Prng,
}

impl Fixture {
    fn new() -> Self {
        let cluster = ClusterConfig::plain(NODES, TOKEN);
        Self { cluster, stall: StallDetector::default(), prng: Prng::new(1) }
    }

    fn proposal(&self) -> Propose {
        Propose {
            ballot: ballot(),
            config: self.cluster.id,
            quorate: false,
            members: (1..=NODES).map(member).collect(),
            departing: NodeSet::new(),
            removing: NodeSet::new(),
            stopped: Vec::new(),
            vote_change: None,
            configuration: None,
            changes: Vec::new(),
        }
    }

    fn proposer(&self) -> Proposer {
        let released_leases = BTreeSet::new();
        Proposer::new(START, &self.cluster.timing, self.proposal(), reply(), released_leases)
    }

    fn participant(&self) -> Participant {
        Participant::new(START, self.proposal(), Box::new(reply()))
    }

    fn local_state(&mut self, now: Instant) -> LocalState<'_> {
        LocalState {
            now,
            me: node(1),
            is_quorate: false,
            view: None,
            pending: &[],
            config: self.cluster.id,
            timing: &self.cluster.timing,
            configured_rules: &self.cluster.rules,
            rules_in_force: &self.cluster.rules,
            stall: &self.stall,
            hub: None,
            prng: &mut self.prng,
        }
    }
}

/// A majority is not enough: each member must hold the last messages of its old view.
#[test]
fn the_proposer_installs_only_when_every_member_has_confirmed() {
    let mut fixture = Fixture::new();
    let mut proposer = fixture.proposer();
    let local = fixture.local_state(START);

    assert_eq!(proposer.on_flush_reply(&local, node(2), reply()), []);
    assert_eq!(proposer.on_flush_reply(&local, node(3), reply()), [Action::PreparePlan]);
    let no_device_vote = None;
    proposer.prepare_plan(&local, &BallotVoteChanges::default(), no_device_vote);

    let missing = 0;
    assert!(matches!(proposer.confirm(&local)[..], [Action::KeepPending(_)]));
    assert_eq!(proposer.on_recovery_status(&local, node(2), missing), []);
    let actions = proposer.on_recovery_status(&local, node(3), missing);
    assert!(matches!(
        actions[..],
        [Action::Install(_), Action::Multicast { frame: Frame::Install(_), .. }]
    ));
}

/// One dead node must not keep the others from forming a view.
#[test]
fn the_proposer_leaves_out_a_member_that_misses_the_deadline() {
    let mut fixture = Fixture::new();
    let mut proposer = fixture.proposer();
    proposer.on_flush_reply(&fixture.local_state(START), node(2), reply());

    let deadline = START + fixture.cluster.timing.flush_timeout();
    let actions = proposer.on_timeout(&mut fixture.local_state(deadline));

    let [Action::CountFailure(failed), Action::StartBallot(draft)] = &actions[..] else {
        panic!("expected a new ballot, but got {actions:?}");
    };
    assert_eq!(*failed, node(3).node);
    assert_eq!(draft.members, [member(1), member(2)]);
}

/// The proposer may install the view as soon as it has the confirmation.
#[test]
fn a_participant_remembers_the_ballot_before_it_confirms() {
    let fixture = Fixture::new();
    let timing = &fixture.cluster.timing;
    let mut participant = fixture.participant();

    let actions = participant.on_plan(START, timing, &Plan::default());
    assert_eq!(actions, [Action::BeginRecovery(Plan::default()), Action::ReportMissing(ballot())]);

    let earlier_pending_views = [];
    let actions = participant.confirm(START, timing, &earlier_pending_views);
    let [Action::KeepPending(_), report] = &actions[..] else {
        panic!("expected a pending view and a report, but got {actions:?}");
    };
    let confirmation = RecoveryStatus { ballot: ballot(), missing: 0 };
    assert_eq!(*report, Action::Send(node(1), Frame::RecoveryStatus(confirmation)));
}

/// Otherwise the death of a proposer would leave its members frozen forever.
#[test]
fn a_participant_gives_up_when_the_proposer_is_silent() {
    let fixture = Fixture::new();
    let timing = &fixture.cluster.timing;
    let mut participant = fixture.participant();
    // It still waits after one token timeout, the time after which a silent member counts as dead.
    assert_eq!(participant.on_timeout(START + TOKEN, timing), []);

    let actions = participant.on_timeout(participant.next_timeout(timing), timing);
    assert!(matches!(actions[..], [Action::BecomeCandidate { .. }]));
}
