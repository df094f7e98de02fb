//! Runs the model of `docs/safety.md`. A *writer* is a node that runs the service.
//!
//! With all rules there must never be two writers. Without any one rule there must be a run with
//! two, which shows that the rule is needed. The last tests check that a failover is possible at
//! all.

use super::*;
use crate::report::explore;

/// The node that fails. In a [`Narrowed`] model, only its clock may be slow.
const OLD_HOLDER: usize = 0;
/// The node that takes over.
const STANDBY: usize = 1;

fn assert_safe(model: Safety) {
    let report = explore(model, None);
    println!("{model}: {report}");
    assert!(report.complete && report.broken.is_empty(), "{model}: {report}");
}

/// The model also checks that only one side has quorum (INV-QUORUM, INV-LOCK).
#[test]
fn pair_never_has_two_writers() {
    assert_safe(Safety::PAIR);
}

/// The model also checks that only one side has quorum (INV-QUORUM, INV-LOCK).
#[test]
fn three_nodes_never_have_two_writers() {
    assert_safe(Safety::THREE_NODES);
}

#[test]
fn late_grants_handovers_sole_votes_and_agents_give_no_second_writer() {
    assert_safe(Safety::PAIR_WITH_LOCKS);
    assert_safe(Safety::THREE_WITH_LOCKS);
}

/// A model with fewer steps to choose from, so that a search reaches two writers sooner. Each of
/// its runs is also a run of the whole model.
struct Narrowed(Safety);

impl Model for Narrowed {
    type State = Cluster;
    type Action = Step;

    fn init_states(&self) -> Vec<Cluster> {
        self.0.init_states()
    }

    fn actions(&self, cluster: &Cluster, steps: &mut Vec<Step>) {
        self.0.actions(cluster, steps);

        // Some kinds of step are kept only if the removed rule is one that protects against them.
        let lacks_any_of = |rules: &[Rule]| rules.iter().any(|&rule| !self.0.obeys(rule));
        steps.retain(|step| match *step {
            Step::RenewLate { .. } => lacks_any_of(&[Rule::LeaseCountsFromSending]),
            Step::Reboot(_) => lacks_any_of(&[Rule::WaitAfterBoot, Rule::StoredPromiseLength]),
            Step::Install(_, Tolerance::Low) if self.0.focus == Focus::Times => {
                lacks_any_of(&[Rule::PromisesKeepTheirLength, Rule::StoredPromiseLength])
            }
            // The worst case is an old holder that has a slow clock, and never stops writing.
            Step::TickWithout(node) => node == OLD_HOLDER,
            Step::TakeLock(node) => node == OLD_HOLDER || node == STANDBY,
            Step::StopWriting(_) => false,
            _ => true,
        });
    }

    fn next_state(&self, cluster: &Cluster, step: Step) -> Option<Cluster> {
        self.0.next_state(cluster, step)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always(ONE_WRITER, |_, cluster: &Cluster| cluster.writers() <= 1)]
    }
}

fn assert_two_writers_without(rule: Rule, model: Safety) {
    let report = explore(Narrowed(Safety { removed: Some(rule), ..model }), None);
    println!("{model} without {rule:?}: {report}");
    assert!(!report.broken.is_empty(), "{model} does not need {rule:?}: {report}");
}

#[test]
fn clock_that_stands_still_causes_two_writers() {
    assert_two_writers_without(Rule::ClocksRun, Safety::PAIR);
    assert_two_writers_without(Rule::ClocksRun, Safety::THREE_NODES);
}

#[test]
fn each_rule_of_the_lease_is_needed() {
    for rule in [
        Rule::LeaseCountsFromSending,
        Rule::MarginForDrift,
        Rule::Majority,
        Rule::WaitForPromises,
        Rule::WaitAfterBoot,
        Rule::PromisesKeepTheirLength,
        Rule::StoredPromiseLength,
    ] {
        assert_two_writers_without(rule, Safety::THREE_NODES);
    }
}

#[test]
fn each_rule_of_the_witness_is_needed() {
    for rule in [
        Rule::OnlyNamedNodesWrite,
        Rule::WaitForWitness,
        Rule::LeaseWithinHold,
        Rule::WaitForEarlierHolds,
    ] {
        assert_two_writers_without(rule, Safety::PAIR);
    }
}

#[test]
fn each_rule_of_fencing_and_of_the_lock_is_needed() {
    for rule in [
        Rule::Watchdog,
        Rule::GuardWaitNeedsQuorum,
        Rule::WaitForFencing,
        Rule::LockNeedsQuorum,
        Rule::OneHolderInTable,
        Rule::HeldUntilStopped,
    ] {
        assert_two_writers_without(rule, Safety::THREE_NODES);
    }
}

#[test]
fn each_rule_of_late_grants_handovers_sole_votes_and_agents_is_needed() {
    assert_two_writers_without(Rule::SoleVoteEndsFirst, Safety::PAIR_WITH_LOCKS);
    for rule in [
        Rule::HubLeaseCountsFromSending,
        Rule::FencingEndsWithReturn,
        Rule::LaterReportWins,
        Rule::GrantEndsWithTenure,
        Rule::HandoverNeedsTenure,
    ] {
        assert_two_writers_without(rule, Safety::THREE_WITH_LOCKS);
    }
}

/// The old holder starts to write, and then takes no further step. In each tick, the other nodes
/// take those of `attempts` that are allowed. The standby must end up as the only writer.
fn assert_failover(model: Safety, attempts: &[Step]) {
    const TICKS_MAX: usize = 20;
    let mut cluster = model.new_cluster();
    for step in [
        Step::Install(model.all_nodes(), Tolerance::High),
        Step::Renew { hub: OLD_HOLDER, member: STANDBY },
        Step::TakeLock(OLD_HOLDER),
    ] {
        cluster = model.next_state(&cluster, step).expect("a healthy cluster starts its service");
    }

    for _ in 0..TICKS_MAX {
        for &step in attempts.iter().chain(&[Step::TakeLock(STANDBY), Step::Tick]) {
            cluster = model.next_state(&cluster, step).unwrap_or(cluster);
        }
    }
    assert!(cluster.nodes[STANDBY].is_writing && cluster.writers() == 1, "{cluster:#?}");
}

#[test]
fn survivor_of_a_pair_takes_over() {
    let alone = Step::Install(Nodes::only(STANDBY), Tolerance::High);
    assert_failover(Safety::PAIR, &[Step::ReadLog(STANDBY), Step::ProposeAlone(STANDBY), alone]);
}

#[test]
fn majority_of_three_takes_over() {
    const THIRD_NODE: usize = 2;
    let majority = Safety::THREE_NODES.all_nodes().without(Nodes::only(OLD_HOLDER));
    let attempts = [
        Step::Install(majority, Tolerance::High),
        Step::Renew { hub: STANDBY, member: THIRD_NODE },
    ];
    assert_failover(Safety::THREE_NODES, &attempts);
}
