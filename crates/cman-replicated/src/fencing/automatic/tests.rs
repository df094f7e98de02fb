//! FR-10 and FR-11, second by second.

use super::*;
use crate::fencing::Revoked;
use cman_ipc::fencing::FenceWait;

const POWER: Methods = Methods { has_device: true, has_guard: false, time_limit: seconds(60) };
const GUARD: Methods = Methods { has_device: false, has_guard: true, time_limit: seconds(0) };

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

/// Node 1 of a cluster with quorum.
struct Run {
    automatic: Automatic,
    status: FencingStatus,
    now: Instant,
}

impl Run {
    fn new(nodes: u32) -> Self {
        let member = |node| NodeFencing {
            node: id(node),
            standing: Standing::Member,
            period: 1,
            incarnation: 1,
            is_claimed: false,
            is_fenced_member: false,
            is_restarting: false,
            is_awaited: false,
            guard_ms: None,
        };
        let settings = Settings {
            after_loss: seconds(2),
            after_join: seconds(30),
            fences_unknown: true,
            token: seconds(1),
            pair: None,
            fenceable: (1..=nodes).map(|node| (id(node), POWER)).collect(),
        };
        let status = FencingStatus {
            node: id(1),
            epoch: 1,
            quorate: true,
            expected_votes: nodes,
            is_synced: true,
            is_settled: true,
            nodes: (1..=nodes).map(member).collect(),
        };
        let mut run =
            Self { automatic: Automatic::new(settings, true), status, now: Instant::ZERO };
        run.quiet(100);
        run
    }

    /// One of two nodes that has lost the other one.
    fn pair(wait: u64) -> Self {
        let mut run = Self::new(2);
        let turn = Turn { wait: seconds(wait), delay: seconds(0), round: seconds(20) };
        run.automatic.settings.pair = Some(turn);
        run.status.quorate = false;
        run.set(2, Standing::Lost);
        run
    }

    fn set(&mut self, node: usize, standing: Standing) -> &mut NodeFencing {
        self.status.nodes[node - 1].standing = standing;
        &mut self.status.nodes[node - 1]
    }

    fn join(&mut self, node: usize) {
        self.set(node, Standing::Member);
        self.status.epoch += 1;
        let members = self.status.nodes.iter_mut().filter(|it| it.standing == Standing::Member);
        members.for_each(|member| member.period = self.status.epoch);
    }

    #[track_caller]
    fn quiet(&mut self, span: u64) {
        for second in 0..span {
            assert_eq!(self.automatic.decide(self.now, &self.status), [], "after {second} s");
            self.now += seconds(1);
        }
    }

    #[track_caller]
    fn after(&mut self, span: u64) -> Action {
        self.quiet(span);
        self.automatic.decide(self.now, &self.status).pop().unwrap()
    }

    #[track_caller]
    fn fences_after(&mut self, span: u64) -> Decision {
        let Action::Fence(decision) = self.after(span) else { panic!("no fencing") };
        decision
    }

    #[track_caller]
    fn probes_after(&mut self, span: u64, outcome: JobOutcome) {
        let Action::Probe(decision) = self.after(span) else { panic!("no probe") };
        self.automatic.ended(self.now, &decision, outcome);
    }
}

#[test]
fn a_lost_node_is_fenced_after_the_delay_and_again_after_a_failure() {
    let mut run = Run::new(3);
    assert!(!run.automatic.is_busy(&run.status));
    run.set(3, Standing::Lost);
    run.quiet(1);
    run.join(3);
    run.set(3, Standing::Lost);
    let decision = run.fences_after(2);
    run.quiet(50);
    run.automatic.ended(run.now, &decision, JobOutcome::Failed);
    run.fences_after(15);
}

#[test]
fn a_daemon_that_ended_has_time_for_its_restart() {
    let mut run = Run::new(3);
    run.set(3, Standing::Lost).is_restarting = true;
    run.fences_after(3);
}

#[test]
fn a_node_without_a_method_or_with_a_claim_is_left_alone() {
    let mut run = Run::new(5);
    run.automatic.settings.fenceable.remove(&id(4));
    run.set(4, Standing::Lost);
    run.set(5, Standing::Lost).is_claimed = true;
    run.quiet(99);
}

#[test]
fn delays_begin_when_quorum_returns() {
    for (after_loss, expected) in [(10, 10), (0, 6)] {
        let mut run = Run::new(3);
        run.automatic.settings.after_loss = seconds(after_loss);
        run.status.quorate = false;
        run.set(3, Standing::Lost);
        run.quiet(99);
        run.status.quorate = true;
        run.fences_after(expected);
    }
}

#[test]
fn each_join_extends_the_delay_but_not_for_ever() {
    let mut run = Run::new(4);
    run.set(4, Standing::Lost);
    for _ in 0..4 {
        run.join(3);
        run.quiet(20);
    }
    run.join(3);
    run.fences_after(10);
}

#[test]
fn never_spares_only_nodes_that_are_absent_when_the_cluster_forms() {
    let mut run = Run::new(7);
    run.automatic.settings.after_join = Duration::MAX;
    run.status.quorate = false;
    run.set(7, Standing::Lost);
    run.quiet(9);
    run.status.quorate = true;
    for node in [2, 3] {
        run.join(node);
        run.quiet(999);
    }
    run.set(6, Standing::Lost);
    run.join(4);
    assert_eq!(run.fences_after(6).victim().node, id(6));
}

/// FR-08.
#[test]
fn unknown_nodes_are_named_when_they_had_time_to_join() {
    for (fences_unknown, span, named) in [(true, 30, vec![id(3)]), (false, 0, vec![])] {
        let mut run = Run::new(3);
        run.automatic.settings.fences_unknown = fences_unknown;
        run.status.is_settled = false;
        run.set(3, Standing::Unknown).period = 0;
        run.join(2);
        assert_eq!(run.after(span), Action::Settle(named));
    }
}

#[test]
fn a_decision_ends_with_its_reasons() {
    let mut run = Run::new(3);
    let of_member = Decision::requested(id(3), &run.status).unwrap();
    run.set(3, Standing::Lost);
    let (automatic, requested) = (run.fences_after(2), Decision::requested(id(3), &run.status));
    let verdicts = |run: &Run| {
        assert_eq!(of_member.may_begin(&run.status), Ok(()));
        [automatic, requested.unwrap()].map(|it| it.may_continue(&run.status).err())
    };
    assert_eq!(verdicts(&run), [None; 2]);
    run.set(3, Standing::Fenced);
    assert_eq!(verdicts(&run), [Some(Revoked::Fenced); 2]);
    run.status.quorate = false;
    assert_eq!(verdicts(&run), [Some(Revoked::NoQuorum); 2]);
    run.join(3);
    assert_eq!(verdicts(&run), [Some(Revoked::Returned); 2]);
    run.set(3, Standing::Member).incarnation = 2;
    assert_eq!(verdicts(&run), [Some(Revoked::Returned), None]);
    run.set(3, Standing::Lost);
    assert_eq!(verdicts(&run), [Some(Revoked::Returned); 2]);
}

#[test]
fn two_nodes_take_turns_and_the_survivor_acts() {
    for wait in [0, 10] {
        let mut run = Run::pair(wait);
        run.probes_after(2, JobOutcome::Finished);
        let decision = run.fences_after(wait);
        run.automatic.ended(run.now, &decision, JobOutcome::Failed);
        run.probes_after(20 - wait, JobOutcome::Finished);
        run.fences_after(wait);
        run.set(2, Standing::Fenced);
        assert_eq!(run.after(0), Action::ActAlone);
        (run.status.quorate, run.status.expected_votes) = (true, 1);
        run.join(2);
        assert_eq!(run.after(0), Action::ActTogether);
    }
}

#[test]
fn one_of_two_nodes_skips_a_turn_when_its_devices_were_out_of_reach() {
    let mut run = Run::pair(0);
    run.probes_after(2, JobOutcome::Failed);
    run.probes_after(3, JobOutcome::Finished);
    run.fences_after(17);
}

#[test]
fn slow_devices_do_not_move_the_turns_of_two_nodes() {
    for (wait, answered_after, turn) in [(0, 14, 40), (10, 4, 30)] {
        let mut run = Run::pair(wait);
        let Action::Probe(decision) = run.after(2) else { panic!("no probe") };
        run.quiet(answered_after);
        run.automatic.ended(run.now, &decision, JobOutcome::Finished);
        run.fences_after(turn - answered_after);
    }
}

#[test]
fn a_requested_agent_ends_when_a_daemon_that_had_ended_is_back() {
    let mut run = Run::new(3);
    run.set(3, Standing::Lost).is_restarting = true;
    let decision = Decision::requested(id(3), &run.status).unwrap();
    run.join(3);
    run.set(3, Standing::Member).incarnation = 2;
    assert_eq!(decision.may_continue(&run.status), Err(Revoked::Returned));
}

#[test]
fn one_of_two_nodes_that_starts_alone_waits_for_an_administrator() {
    let mut run = Run::pair(0);
    run.set(2, Standing::Lost).incarnation = 0;
    run.quiet(99);
    run.set(2, Standing::Fenced);
    assert_eq!(run.after(0), Action::ActAlone);
}

impl Run {
    /// The cluster has just started without node 3.
    fn cold_start(methods: Methods, guard_ms: Option<u32>) -> Self {
        let mut run = Self::new(3);
        run.automatic.settings.fenceable.insert(id(3), methods);
        run.status.is_settled = false;
        run.set(3, Standing::Unknown).guard_ms = guard_ms;
        run.join(2);
        run
    }

    fn forecast(&mut self) -> (FenceWait, Option<u64>) {
        self.automatic.decide(self.now, &self.status);
        let forecast = self.automatic.forecasts(self.now, &self.status)[0];
        (forecast.wait, forecast.ends_in_ms)
    }
}

#[test]
fn only_a_node_that_could_be_switched_off_gets_time_to_boot() {
    let both = Methods { has_guard: true, ..POWER };
    for (methods, guard_ms, patience) in
        [(GUARD, Some(8000), 0), (GUARD, None, 30), (both, Some(8000), 30)]
    {
        let mut run = Run::cold_start(methods, guard_ms);
        assert_eq!(run.after(patience), Action::Settle(vec![id(3)]));
    }
    let mut spared = Run::cold_start(GUARD, Some(8000));
    spared.automatic.settings.after_join = Duration::MAX;
    spared.quiet(1000);
}

/// FR-09
#[test]
fn the_time_of_a_guard_runs_during_delays_and_begins_anew_with_a_view() {
    let mut run = Run::new(3);
    run.automatic.settings.fenceable.insert(id(3), GUARD);
    run.set(3, Standing::Lost).guard_ms = Some(8000);
    run.status.epoch += 1;
    run.fences_after(2);
    assert_eq!(run.forecast(), (FenceWait::Watchdog, Some(6000)));
    run.status.epoch += 1;
    assert_eq!(run.forecast(), (FenceWait::Watchdog, Some(8000)));
}

#[test]
fn a_forecast_follows_the_delays_and_promises_nothing_after_a_failure() {
    let mut run = Run::cold_start(POWER, None);
    assert_eq!(run.forecast(), (FenceWait::Join { left_ms: 32_000 }, Some(92_000)));
    run.after(30);
    run.status.is_settled = true;
    run.set(3, Standing::Lost);
    let decision = run.fences_after(2);
    run.set(3, Standing::Lost).is_claimed = true;
    run.quiet(5);
    assert_eq!(run.forecast(), (FenceWait::Agent, Some(55_000)));
    run.automatic.ended(run.now, &decision, JobOutcome::Failed);
    assert_eq!(run.forecast(), (FenceWait::Retry, None));
}
