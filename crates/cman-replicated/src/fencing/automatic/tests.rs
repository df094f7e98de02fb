//! Checks when a member fences absent nodes (FR-11), and when it calls a fencing off (FR-10).
//!
//! Each test edits the status that node 1 sees, and then advances the time second by second. A
//! *lost* node has dropped out of the cluster, and an *unknown* one has not joined since the
//! cluster started. A member *claims* a node before it fences it. An *incarnation* is one run of a
//! daemon. All times are in seconds unless their name says otherwise.

use super::*;
use crate::fencing::Revoked;
use cman_ipc::fencing::FenceWait;

const AFTER_LOSS: u64 = 2;
const AFTER_JOIN: u64 = 30;
const TOKEN_TIMEOUT: u64 = 1;
/// The time in which each node of a pair has one turn to fence the other.
const ROUND: u64 = 20;
/// When the two turns begin within a round.
const FIRST_TURN: u64 = 0;
const SECOND_TURN: u64 = ROUND / 2;
/// Longer than any delay, to show that something does not happen at all.
const LONG_TIME: u64 = 1000;

/// A node that is fenced by a power switch, whose agent may take 60 s.
const POWER: Methods = Methods { has_device: true, has_guard: false, time_limit: seconds(60) };
/// A node that is fenced by waiting for its *guard*, a local program that promises to stop the
/// node's work within [`PROMISED_MS`] after a loss of quorum.
const GUARD: Methods = Methods { has_device: false, has_guard: true, time_limit: seconds(0) };
const PROMISED_MS: u32 = 8000;

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

/// Node 1, with its view of the cluster and its clock.
struct Run {
    automatic: Automatic,
    status: FencingStatus,
    now: Instant,
}

impl Run {
    /// A cluster that has been healthy for a long time, and in which every node has a power switch.
    fn new(node_count: u32) -> Self {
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
        let status = FencingStatus {
            node: id(1),
            epoch: 1,
            quorate: true,
            expected_votes: node_count,
            is_synced: true,
            is_settled: true,
            nodes: (1..=node_count).map(member).collect(),
        };
        let settings = Settings {
            after_loss: seconds(AFTER_LOSS),
            after_join: seconds(AFTER_JOIN),
            fences_unknown: true,
            token: seconds(TOKEN_TIMEOUT),
            pair: None,
            fenceable: (1..=node_count).map(|node| (id(node), POWER)).collect(),
        };

        let is_start = true;
        let automatic = Automatic::new(settings, is_start);
        let mut run = Self { automatic, status, now: Instant::ZERO };
        run.idles_for(LONG_TIME);
        run
    }

    /// A pair in which node 1 has just lost its partner. Before it fences, it *probes* whether the
    /// fence devices answer. Its turn comes `wait` seconds into each round.
    fn pair(wait: u64) -> Self {
        let mut run = Self::new(2);
        let turn = Turn { wait: seconds(wait), delay: seconds(0), round: seconds(ROUND) };
        run.automatic.settings.pair = Some(turn);
        run.status.quorate = false;
        run.set(2, Standing::Lost);
        run
    }

    /// A cluster of three that has just started without node 3, which has these fence methods.
    fn cold_start(methods: Methods, guard_ms: Option<u32>) -> Self {
        let mut run = Self::new(3);
        run.automatic.settings.fenceable.insert(id(3), methods);
        run.status.is_settled = false;
        run.set(3, Standing::Unknown).guard_ms = guard_ms;
        run.join(2);
        run
    }

    fn node(&mut self, node: usize) -> &mut NodeFencing {
        &mut self.status.nodes[node - 1]
    }

    fn set(&mut self, node: usize, standing: Standing) -> &mut NodeFencing {
        self.node(node).standing = standing;
        self.node(node)
    }

    /// Lets a node join or rejoin. That gives all members a new *period*, the number by which one
    /// loss of a node is told from the next.
    fn join(&mut self, node: usize) {
        self.set(node, Standing::Member);
        self.status.epoch += 1;
        for other in &mut self.status.nodes {
            if other.standing == Standing::Member {
                other.period = self.status.epoch;
            }
        }
    }

    /// Lets `time` pass, and asserts that node 1 does nothing meanwhile.
    #[track_caller]
    fn idles_for(&mut self, time: u64) {
        for second in 0..time {
            assert_eq!(self.automatic.decide(self.now, &self.status), [], "after {second} s");
            self.now += seconds(1);
        }
    }

    /// Asserts that node 1 acts after exactly `time`, and returns the action.
    #[track_caller]
    fn acts_after(&mut self, time: u64) -> Action {
        self.idles_for(time);
        self.automatic.decide(self.now, &self.status).pop().unwrap()
    }

    #[track_caller]
    fn fences_after(&mut self, time: u64) -> Decision {
        let Action::Fence(decision) = self.acts_after(time) else { panic!("no fencing") };
        decision
    }

    #[track_caller]
    fn probes_after(&mut self, time: u64) -> Decision {
        let Action::Probe(decision) = self.acts_after(time) else { panic!("no probe") };
        decision
    }

    fn finish(&mut self, job: &Decision) {
        self.automatic.ended(self.now, job, JobOutcome::Finished);
    }

    fn fail(&mut self, job: &Decision) {
        self.automatic.ended(self.now, job, JobOutcome::Failed);
    }

    /// What the fencing is waiting for, and in how many milliseconds it will be over.
    fn forecast(&mut self) -> (FenceWait, Option<u64>) {
        self.automatic.decide(self.now, &self.status);
        let forecast = self.automatic.forecasts(self.now, &self.status, &[])[0];
        (forecast.wait, forecast.ends_in_ms)
    }
}

#[test]
fn a_lost_node_is_fenced_after_the_delay_and_again_after_a_failure() {
    let mut run = Run::new(3);
    assert!(!run.automatic.is_busy(&run.status));

    // Node 3 returns before the delay is over, so its second loss gets the whole delay again.
    run.set(3, Standing::Lost);
    run.idles_for(AFTER_LOSS - 1);
    run.join(3);
    run.set(3, Standing::Lost);
    let attempt = run.fences_after(AFTER_LOSS);

    // No second attempt begins while the first one is running.
    run.idles_for(50);

    // After the failure, node 1 pauses for 15 s.
    run.fail(&attempt);
    run.fences_after(15);
}

#[test]
fn a_daemon_that_ended_has_time_for_its_restart() {
    let mut run = Run::new(3);
    run.set(3, Standing::Lost).is_restarting = true;
    run.fences_after(TOKEN_TIMEOUT + AFTER_LOSS);
}

#[test]
fn a_node_without_a_method_or_with_a_claim_is_left_alone() {
    let mut run = Run::new(5);
    run.automatic.settings.fenceable.remove(&id(4));
    run.set(4, Standing::Lost);
    run.set(5, Standing::Lost).is_claimed = true;
    run.idles_for(LONG_TIME);
}

/// The delay is the configured one, but at least a short grace of 6 s.
#[test]
fn delays_begin_when_quorum_returns() {
    for (after_loss, expected_delay) in [(10, 10), (0, 6)] {
        let mut run = Run::new(3);
        run.automatic.settings.after_loss = seconds(after_loss);
        run.status.quorate = false;
        run.set(3, Standing::Lost);
        run.idles_for(LONG_TIME);

        run.status.quorate = true;
        run.fences_after(expected_delay);
    }
}

/// Only as many joins count as the cluster has nodes.
#[test]
fn each_join_extends_the_delay_but_not_for_ever() {
    let node_count = 4;
    let time_between_joins = 20;
    let mut run = Run::new(node_count);
    run.set(4, Standing::Lost);
    for _ in 0..node_count {
        run.join(3);
        run.idles_for(time_between_joins);
    }

    // This join is one too many, so the delay still runs from the previous one.
    run.join(3);
    run.fences_after(AFTER_JOIN - time_between_joins);
}

#[test]
fn an_endless_join_delay_spares_only_nodes_that_are_absent_when_the_cluster_forms() {
    let mut run = Run::new(7);
    run.automatic.settings.after_join = Duration::MAX;

    // The cluster forms without node 7, which is never fenced.
    run.status.quorate = false;
    run.set(7, Standing::Lost);
    run.idles_for(9);
    run.status.quorate = true;
    for node in [2, 3] {
        run.join(node);
        run.idles_for(LONG_TIME);
    }

    // Node 6 is lost much later, just as another node joins. It gets only the short grace of 6 s.
    run.set(6, Standing::Lost);
    run.join(4);
    assert_eq!(run.fences_after(6).victim().node, id(6));
}

/// The start of a cluster ends with [`Action::Settle`], which lists the nodes to fence (FR-08).
#[test]
fn unknown_nodes_are_declared_lost_after_their_time_to_join_if_so_configured() {
    for (fences_unknown, delay, lost) in [(true, AFTER_JOIN, vec![id(3)]), (false, 0, vec![])] {
        let mut run = Run::new(3);
        run.automatic.settings.fences_unknown = fences_unknown;
        run.status.is_settled = false;
        run.set(3, Standing::Unknown).period = 0;
        run.join(2);

        assert_eq!(run.acts_after(delay), Action::Settle(lost));
    }
}

#[test]
fn only_a_node_that_could_be_switched_off_gets_time_to_boot() {
    let power_and_guard = Methods { has_guard: true, ..POWER };
    let cases = [
        // Waiting for a guard switches nothing off.
        (GUARD, Some(PROMISED_MS), 0),
        // Without the guard's promise, the fencing could not succeed anyway.
        (GUARD, None, AFTER_JOIN),
        // The power switch could hit the node while it boots.
        (power_and_guard, Some(PROMISED_MS), AFTER_JOIN),
    ];
    for (methods, guard_ms, time_to_boot) in cases {
        let mut run = Run::cold_start(methods, guard_ms);
        assert_eq!(run.acts_after(time_to_boot), Action::Settle(vec![id(3)]));
    }
}

#[test]
fn an_endless_join_delay_also_spares_a_node_that_has_only_a_guard() {
    let mut run = Run::cold_start(GUARD, Some(PROMISED_MS));
    run.automatic.settings.after_join = Duration::MAX;
    run.idles_for(LONG_TIME);
}

#[test]
fn a_fencing_is_called_off_when_its_reasons_no_longer_hold() {
    let mut run = Run::new(3);
    let requested_for_member = Decision::requested(id(3), &run.status).unwrap();
    run.set(3, Standing::Lost);
    let automatic = run.fences_after(AFTER_LOSS);
    let requested = Decision::requested(id(3), &run.status).unwrap();

    // Returns why the automatic and the requested fencing have to stop. It also checks that a
    // fencing which was requested while node 3 was a member never has to.
    let reasons_to_stop = |run: &Run| {
        assert_eq!(requested_for_member.may_begin(&run.status), Ok(()));
        [automatic, requested].map(|decision| decision.may_continue(&run.status).err())
    };
    assert_eq!(reasons_to_stop(&run), [None; 2]);

    run.set(3, Standing::Fenced);
    assert_eq!(reasons_to_stop(&run), [Some(Revoked::Fenced); 2]);

    run.status.quorate = false;
    assert_eq!(reasons_to_stop(&run), [Some(Revoked::NoQuorum); 2]);

    run.join(3);
    assert_eq!(reasons_to_stop(&run), [Some(Revoked::Returned); 2]);

    // Node 3 has rebooted, probably because of the agent. Whoever has requested a fencing waits for
    // the agent's result, so that agent may finish.
    run.node(3).incarnation = 2;
    assert_eq!(reasons_to_stop(&run), [Some(Revoked::Returned), None]);

    // A second loss does not revive the decisions about the first one.
    run.set(3, Standing::Lost);
    assert_eq!(reasons_to_stop(&run), [Some(Revoked::Returned); 2]);
}

/// The daemon was restarting anyway, so its return does not show that the agent has worked.
#[test]
fn a_requested_agent_ends_when_a_daemon_that_had_ended_is_back() {
    let mut run = Run::new(3);
    run.set(3, Standing::Lost).is_restarting = true;
    let decision = Decision::requested(id(3), &run.status).unwrap();

    run.join(3);
    run.node(3).incarnation = 2;
    assert_eq!(decision.may_continue(&run.status), Err(Revoked::Returned));
}

#[test]
fn two_nodes_take_turns_and_the_survivor_acts() {
    for wait in [FIRST_TURN, SECOND_TURN] {
        let mut run = Run::pair(wait);
        let probe = run.probes_after(AFTER_LOSS);
        run.finish(&probe);
        let attempt = run.fences_after(wait);

        // After a failure, the next attempt comes exactly one round later.
        run.fail(&attempt);
        let probe = run.probes_after(ROUND - wait);
        run.finish(&probe);
        run.fences_after(wait);

        run.set(2, Standing::Fenced);
        assert_eq!(run.acts_after(0), Action::ActAlone);

        run.status.quorate = true;
        run.status.expected_votes = 1;
        run.join(2);
        assert_eq!(run.acts_after(0), Action::ActTogether);
    }
}

#[test]
fn one_of_two_nodes_skips_a_turn_when_its_devices_were_out_of_reach() {
    let pause_between_probes = 3;
    let mut run = Run::pair(FIRST_TURN);
    let probe = run.probes_after(AFTER_LOSS);
    run.fail(&probe);

    // The second probe is answered, but node 1 lets the rest of this round pass.
    let probe = run.probes_after(pause_between_probes);
    run.finish(&probe);
    run.fences_after(ROUND - pause_between_probes);
}

/// Rounds are counted from the start of the probe. After a slow answer, a node takes its turn in
/// the first round that begins at least half a round later.
#[test]
fn slow_devices_do_not_move_the_turns_of_two_nodes() {
    // With rounds of 20 s, an answer at 14 s is too close to the round at 20 s. One at 4 s is not.
    for (wait, answered_at, round_begins_at) in
        [(FIRST_TURN, 14, 2 * ROUND), (SECOND_TURN, 4, ROUND)]
    {
        let mut run = Run::pair(wait);
        let probe = run.probes_after(AFTER_LOSS);
        run.idles_for(answered_at);
        run.finish(&probe);

        run.fences_after(round_begins_at + wait - answered_at);
    }
}

#[test]
fn one_of_two_nodes_that_starts_alone_waits_for_an_administrator() {
    let never_seen = 0;
    let mut run = Run::pair(FIRST_TURN);
    run.node(2).incarnation = never_seen;
    run.idles_for(LONG_TIME);

    // The administrator confirms that node 2 is off.
    run.set(2, Standing::Fenced);
    assert_eq!(run.acts_after(0), Action::ActAlone);
}

#[test]
fn the_time_of_a_guard_runs_during_the_delays() {
    let mut run = Run::new(3);
    run.automatic.settings.fenceable.insert(id(3), GUARD);
    run.set(3, Standing::Lost).guard_ms = Some(PROMISED_MS);
    run.fences_after(AFTER_LOSS);

    let waits = [crate::fencing::GuardWait { node: id(3), period: 1, left_ms: 900 }];
    let forecast = run.automatic.forecasts(run.now, &run.status, &waits)[0];

    assert_eq!((forecast.wait, forecast.ends_in_ms), (FenceWait::Watchdog, Some(900)));
}

#[test]
fn a_forecast_follows_the_delays_and_promises_nothing_after_a_failure() {
    let delays_ms = (AFTER_JOIN + AFTER_LOSS) * 1000;
    let agent_ms = 60_000;
    let mut run = Run::cold_start(POWER, None);
    assert_eq!(
        run.forecast(),
        (FenceWait::Join { left_ms: delays_ms }, Some(delays_ms + agent_ms))
    );

    // Node 3 is declared lost, and its agent runs for 5 s.
    run.acts_after(AFTER_JOIN);
    run.status.is_settled = true;
    run.set(3, Standing::Lost);
    let attempt = run.fences_after(AFTER_LOSS);
    run.node(3).is_claimed = true;
    run.idles_for(5);
    assert_eq!(run.forecast(), (FenceWait::Agent, Some(agent_ms - 5000)));

    run.fail(&attempt);
    assert_eq!(run.forecast(), (FenceWait::Retry, None));
}
