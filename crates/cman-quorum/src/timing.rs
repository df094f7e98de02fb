//! The timers of the protocol, and the inequality that the lease rests on.
//!
//! The token timeout of `<totem>` sets the pace: how often heartbeats are sent, and how soon a
//! deputy or a relay steps in. By default the lease and the silence after which a node is dead are
//! fractions of it too. A *tolerance* lengthens only those two, and by no more than it has to, so a
//! death is detected about a second after an interruption would have had to end.

use cman_types::{
    limits::VOTE_CHANGE_TOKENS,
    timeouts::{Timeouts, tolerance_of_token},
};
use cman_wire::record;
use core::time::Duration;

/// The timers from which all others are derived.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Timing {
    /// T: silence after which a node is declared dead.
    pub token: Duration,
    /// T without a maintenance.
    pub usual_token: Duration,
    /// The token timeout of `<totem>`. It sets the pace of everything that removes no member.
    pub base_token: Duration,
    /// X: the longest interruption that costs no lease and no view.
    pub tolerance: Duration,
    /// B: time between heartbeats, T/12: nine of them fit in a lease, so that losing several in a
    /// row costs nothing.
    pub heartbeat_interval: Duration,
    /// L: how long a grant lasts, by default 3/4 T. It ends before a silent member can be replaced.
    pub lease: Duration,
    /// rho: bound on the error of a clock's rate, in parts per million.
    pub clock_error_ppm: u32,
    /// S: stall between a check of the lease and its effect that the inequality leaves room for.
    pub stall_bound: Duration,
}

record!(Timing {
    token: Duration,
    usual_token: Duration,
    base_token: Duration,
    tolerance: Duration,
    heartbeat_interval: Duration,
    lease: Duration,
    clock_error_ppm: u32,
    stall_bound: Duration,
});

impl Timing {
    /// Bound on clock rates that the protocol is built for: 1 %.
    pub const CLOCK_ERROR_PPM: u32 = 10_000;

    /// The timers for a token timeout alone.
    #[must_use]
    pub fn new(token: Duration) -> Self {
        Self {
            token,
            usual_token: token,
            base_token: token,
            tolerance: tolerance_of_token(token),
            heartbeat_interval: token / 12,
            lease: token * 3 / 4,
            clock_error_ppm: Self::CLOCK_ERROR_PPM,
            stall_bound: token / 5,
        }
    }

    /// The timers of a configuration. Of all its settings, the most tolerant one decides.
    #[must_use]
    pub fn of(timeouts: Timeouts) -> Self {
        let base = Self::new(timeouts.token);
        let usual = base.tolerating(timeouts.tolerance);
        let by_token = Self::new(timeouts.maintenance_token.max(timeouts.token));
        let by_token = Self {
            base_token: base.base_token,
            heartbeat_interval: base.heartbeat_interval,
            ..by_token
        };
        let tolerance = timeouts.tolerance.max(timeouts.maintenance_tolerance);
        Self { usual_token: usual.token, ..by_token.tolerating(tolerance) }
    }

    /// Lengthens the lease and the silence limit just enough for INV-TOLERANCE.
    fn tolerating(self, tolerance: Duration) -> Self {
        if tolerance <= self.tolerance {
            return self;
        }
        // A member's lease is two and a half heartbeats old just before its next renewal. It has
        // also been shortened twice for the error of clocks, by the hub and by the member.
        let needed = self.lease_left_for(tolerance) + self.heartbeat_interval * 5 / 2;
        let lease = next_millisecond(self.lengthened(self.lengthened(needed))).max(self.lease);
        let token = self.lengthened(lease) + self.on_fastest_clock(self.stall_bound);
        Self { token: next_millisecond(token).max(self.token), tolerance, lease, ..self }
    }

    /// What a lease must have left to outlast an interruption, and its own renewal afterwards.
    fn lease_left_for(&self, interruption: Duration) -> Duration {
        self.on_fastest_clock(interruption) + self.heartbeat_interval
    }

    fn on_fastest_clock(&self, span: Duration) -> Duration {
        span * (1_000_000 + self.clock_error_ppm) / 1_000_000
    }

    /// Whether a maintenance has made the token longer.
    #[must_use]
    pub fn is_extended(&self) -> bool {
        self.token > self.usual_token
    }

    /// Whether the timers come from a tolerance, and not from a token timeout alone.
    #[must_use]
    pub fn follows_tolerance(&self) -> bool {
        self.tolerance > tolerance_of_token(self.token)
    }

    /// The token timeout whose own lease is at least as long as this one. A node stores its
    /// promises in this form, which all releases read (CF-05).
    #[must_use]
    pub fn token_of_promises(&self) -> Duration {
        if self.follows_tolerance() {
            next_millisecond(self.lease * 4 / 3).max(self.token)
        } else {
            self.token
        }
    }

    /// What a lease has left at least while heartbeats and replies arrive.
    #[must_use]
    pub fn lease_left_min(&self) -> Duration {
        self.lease_left_for(self.tolerance).max(self.token / 2)
    }

    /// How long members have to answer a proposal. An interruption must fit into it.
    #[must_use]
    pub fn flush_timeout(&self) -> Duration {
        self.lease_left_min()
    }

    /// Progress extends the recovery phase if less than this is left of it.
    #[must_use]
    pub fn recovery_margin(&self) -> Duration {
        self.lease_left_min()
    }

    /// A member gives up a ballot that makes no progress for this time.
    #[must_use]
    pub fn frozen_timeout(&self) -> Duration {
        self.flush_timeout() + self.token
    }

    /// The longest time that a node takes to leave. It outlasts the removal of a dead
    /// coordinator, because a node that stops before its departure is known gets fenced.
    #[must_use]
    pub fn leave_timeout(&self) -> Duration {
        self.usual_token + self.base_token
    }

    /// An acting deputy proposes the members that replied within this time.
    #[must_use]
    pub fn deputy_reply_window(&self) -> Duration {
        self.lease_left_min()
    }

    /// The longest lease that may rest on a vote of the witness (W-21).
    ///
    /// Members that are a majority by themselves get their long leases from each other. Keeping
    /// those of the witness short spares a survivor from waiting for the tolerance a second time.
    #[must_use]
    pub fn witness_lease(&self, is_for_majority: bool) -> Duration {
        if is_for_majority && self.follows_tolerance() { self.base_lease() } else { self.lease }
    }

    /// For how long after the date of a vote of the witness a node may act by it, on any clock
    /// (W-02).
    #[must_use]
    pub fn witness_hold(&self, poll: Duration, is_for_majority: bool) -> Duration {
        self.lengthened(poll * 2 + self.witness_lease(is_for_majority))
    }

    /// The shortest time for which a new vote of the witness does not count (W-02).
    #[must_use]
    pub fn witness_wait(&self, poll: Duration) -> Duration {
        poll * 5 / 2 + self.base_lease()
    }

    /// The time from a death in a whole cluster to the view of a half that needs the witness.
    #[must_use]
    pub fn view_by_witness(&self, poll: Duration) -> Duration {
        let wait = self.witness_wait(poll).max(self.witness_hold(poll, true));
        self.token + wait + self.heartbeat_interval
    }

    /// Whether L/(1 - rho) + S < T/(1 + rho): a lease is over, and what was checked under it has
    /// taken effect, before silence can lead to a view without its holder.
    #[must_use]
    pub fn inequality_holds(&self) -> bool {
        let ppm = u128::from(self.clock_error_ppm);
        let million = 1_000_000u128;
        let lease = self.lease.as_nanos() * million / (million - ppm);
        let token = self.token.as_nanos() * million / (million + ppm);
        lease + self.stall_bound.as_nanos() < token
    }

    /// A span measured by one clock, shortened so that it ends no later on any other clock:
    /// `span` (1 - rho) / (1 + rho).
    #[must_use]
    pub fn shortened(&self, span: Duration) -> Duration {
        let ppm = self.clock_error_ppm;
        span * (1_000_000 - ppm) / (1_000_000 + ppm)
    }

    /// A span measured by the clock of another node, lengthened so that it has ended there when it
    /// ends here:
    /// `span` (1 + rho) / (1 - rho).
    #[must_use]
    pub fn lengthened(&self, span: Duration) -> Duration {
        let ppm = self.clock_error_ppm;
        span * (1_000_000 + ppm) / (1_000_000 - ppm)
    }
}

/// The next whole number of milliseconds above a time.
fn next_millisecond(time: Duration) -> Duration {
    Duration::new(time.as_secs(), (time.subsec_millis() + 1) * 1_000_000)
}

/// Declares timers as methods of [`Timing`]. Each is a multiple of one of its fields. The test of
/// `docs/spec/timers.md` gets the list of all, so that none can be missing there.
macro_rules! timers {
    ($(
        $(#[$doc:meta])+
        $name:ident = $base:ident $(* $times:tt)? $(/ $parts:literal)? $(, at most $ms:literal ms)?;
    )+) => {
        impl Timing {$(
            $(#[$doc])+
            #[must_use]
            pub fn $name(&self) -> Duration {
                (self.$base $(* $times)? $(/ $parts)?) $(.min(Duration::from_millis($ms)))?
            }
        )+}

        #[cfg(test)]
        const METHODS: &[(&str, tests::Timer)] = &[$((stringify!($name), Timing::$name)),+];
    };
}

timers! {
    // Failure detection and quorum

    /// L without a tolerance or a maintenance.
    base_lease = base_token * 3 / 4;
    /// The part of a lease that may be over while heartbeats and replies arrive.
    lease_age_max = heartbeat_interval * 2;
    /// The shortest time from the coordinator's heartbeat to a member's reply.
    reply_delay_min = heartbeat_interval / 2;
    /// The longest random time that a member adds to that.
    reply_delay_spread = heartbeat_interval * 3 / 8;
    /// A lease is low if less than this is left.
    low_lease = lease / 2;
    /// The time between heartbeats, and between replies, while a lease is low.
    urgent_interval = heartbeat_interval / 4;
    /// The shortest time between two answers to urgent heartbeats or replies.
    urgent_answer_pause = heartbeat_interval / 8;
    /// The shortest time between two replies to an acting deputy.
    deputy_answer_pause = heartbeat_interval / 2;
    /// The silence after which a node is late, and the path to it in doubt (R-11, R-60r).
    late = base_token * 30 / 100;
    /// The silence after which no ballot is begun that needs the answer of that node (R-70, R-78,
    ///
    overdue = base_token * 40 / 100;
    /// The silence of the coordinator after which the first deputy acts.
    deputy_after = base_token * 33 / 100;
    /// The further silence before each of the next few deputies acts.
    deputy_step = base_token * 4 / 100;
    /// The further silence before each of the later deputies acts.
    deputy_step_quick = base_token * 2 / 100;
    /// A deputy acts at the latest when so much of its lease is left.
    deputy_lease_margin = heartbeat_interval / 2;
    /// If less of the lease is left at an install, the deputies act sooner by the difference
    ///
    lease_after_install = base_token / 2;
    /// The limit of that difference.
    deputy_advance_max = base_token / 4;
    /// How long after its heartbeat members count a deputy as acting.
    deputy_timeout = base_token * 40 / 100;
    /// How long members wait for the ballot of an acting deputy, once the coordinator is dead
    ///
    deputy_proposal_wait = base_token * 40 / 100;
    /// A member that checked in vain whether it must act checks again after this time.
    recheck_pause = heartbeat_interval / 8;
    /// A relay request within this time shows that a member which a ballot leaves out is alive
    ///
    doubt_window = base_token / 2;
    /// How long a node suspects no other one after its own stall.
    suspicion_pause = heartbeat_interval * 2;
    /// The most that own stalls add to the silence after which a node is dead.
    stall_delay_max = base_token / 4;
    /// How long a side that would have no quorum waits for silent members.
    silence_wait = token * 16, at most 30_000 ms;
    /// How long a heartbeat shows that multicast, or unicast, passes.
    multicast_window = heartbeat_interval * 4;

    // View change

    /// How long an answer may take before the frame is sent again.
    resend = base_token / 20, at most 60 ms;
    /// The time between the proposals of a ballot that waits for the quorum device.
    waiting_proposal_interval = base_token / 2;
    /// The longest recovery phase.
    recovery_timeout_max = token * 4;
    /// How long a member waits for its disk before it confirms a plan.
    vote_store_wait = base_token / 2;
    /// A member that has waited so long for the decision uses relays, too.
    install_patience = base_token * 5 / 100;
    /// How long a node refuses the ballots of a coordinator that fell silent.
    silent_coordinator_refused = base_token * 4;
    /// A candidate refuses them only if the hello of another node is younger than this.
    other_proposer_window = heartbeat_interval * 4;
    /// How long a proposer does not admit a node that refused its ballot.
    refusing_member_delay = base_token * 4;
    /// How long a node tries a change of votes.
    vote_change_timeout = token * VOTE_CHANGE_TOKENS;
    /// A member lags if it is behind with messages, and makes no progress for this time (R-56o).
    lag_timeout = token * 2;
    /// The time between the probes with which the coordinator tests its own data port.
    reception_probe_interval = heartbeat_interval / 2;
    /// The time that lagging members get once that test has passed.
    reception_grace = heartbeat_interval * 3;

    // Admission

    /// The time between the hellos of a coordinator.
    coordinator_hello_interval = heartbeat_interval * 3;
    /// A coordinator sends its next hello this soon after that of a preferred one.
    merge_hello_delay = heartbeat_interval / 4;
    /// How long a hello counts in a small cluster.
    hello_valid = heartbeat_interval * 5;
    /// How long a node that has started listens before it proposes.
    listen_at_start = base_token / 2;
    /// How long a node listens after it lost its view, or gave way to another proposer.
    listen_after_loss = base_token / 4;
    /// How long a node listens after its view or ballot was given up.
    listen_after_giving_up = base_token * 10 / 100;
    /// How long a candidate listens once it receives all configured nodes.
    listen_when_complete = base_token * 5 / 100;
    /// How long a node without multicast takes part in no new quorum after its start.
    listen_without_multicast = base_token * 35 / 100;
    /// How long a node that took over a configuration listens after its last hello has expired
    ///
    listen_after_adoption = heartbeat_interval * 4;
    /// The time between the checks of a candidate whether to propose.
    candidate_check = heartbeat_interval / 4;
    /// The longest such time in a large cluster.
    candidate_check_max = base_token * 10 / 100;
    /// A candidate waits this long for each better one.
    candidate_turn = base_token / 2;
    /// A candidate whose probes nobody answers proposes itself alone after this time.
    alone_after_probes = base_token * 2;
    /// How long a candidate waits for a coordinator that receives it.
    coordinator_wait = base_token * 3;
    /// How long a candidate proposes nothing after another node began to admit it.
    invitation_timeout = base_token / 2;
    /// How long a candidate probes the nodes that it would propose.
    candidate_probe_timeout = base_token * 15 / 100;
    /// The time between the probes of a node that asks to join.
    join_probe_interval = heartbeat_interval / 2;
    /// How long the answer to such a probe counts.
    join_probe_valid = heartbeat_interval * 4;
    /// A join request ends if no hello renews it for this time.
    join_request_timeout = base_token / 2;
    /// How long a coordinator collects join requests for one ballot.
    join_batch = base_token * 15 / 100;
    /// How long a failed test of the data port counts.
    data_path_failure_valid = base_token * 4;
    /// An incarnation that was received within this time is not replaced from another address
    ///
    duplicate_window = heartbeat_interval * 3;
    /// The shortest time between two reactions to the hellos of one node (R-64r, R-125).
    hello_answer_pause = heartbeat_interval * 2;
    /// The time that a rejection for the configuration or the wire version asks a node to wait
    ///
    rejection_retry = base_token * 2;
    /// The longest such time that a node obeys.
    rejected_max = base_token * 3;
    /// A node that has been a candidate for so long ignores the delays of others.
    rejoin_delay_ignored_after = base_token * 4;
    /// The loss of a member within this time of its admission delays its return (R-81h).
    lost_soon = base_token * 15;
    /// The longest delay of a node that is needed for quorum.
    rejoin_delay_without_quorum = base_token * 5;

    // Configurations, sessions and paths

    /// The time after which a proposed configuration is sent again.
    config_resend = base_token / 2;
    /// How long the members have for a proposed configuration, if that is more than 20 s (CF-03).
    config_timeout = base_token * VOTE_CHANGE_TOKENS;
    /// A request for a configuration lasts so much longer than its proposal.
    config_request_margin = base_token * 2;
    /// The shortest time between two offers of a configuration to one node (CF-06).
    config_offer_pause = base_token / 4;
    /// How long a node that waits to take over a configuration grants nothing after an offer
    /// (CF-06).
    adoption_pause = base_token / 2;
    /// How long a rejection for the configuration is not final (CF-06).
    config_exchange_timeout = base_token * 5;
    /// How long earlier keys are accepted after all nodes have the new one.
    earlier_keys_kept = base_token * 3;
    /// The time between two challenges to an incarnation that has not answered.
    challenge_interval = base_token / 20, at most 100 ms;
    /// How long a hello is kept until its sender has answered a challenge.
    held_hello_max = base_token / 4;
    /// The silence after which the session of a replaced incarnation is dropped.
    session_timeout = token * 10;
    /// The time between the probes of one path.
    path_probe_interval = base_token / 32;
    /// The longest round trip between members for which the other timers are made.
    round_trip_max = heartbeat_interval;
    /// How long the last frame of a node shows the state of its path.
    path_evidence_valid = base_token / 2;
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) type Timer = fn(&Timing) -> Duration;

    /// The timers that `timers!` does not declare.
    const FIELDS: &[(&str, Timer)] = &[
        ("token", |timing| timing.token),
        ("base_token", |timing| timing.base_token),
        ("heartbeat_interval", |timing| timing.heartbeat_interval),
        ("lease", |timing| timing.lease),
        ("stall_bound", |timing| timing.stall_bound),
        ("tolerance", |timing| timing.tolerance),
        ("lease_left_min", Timing::lease_left_min),
        ("flush_timeout", Timing::flush_timeout),
        ("recovery_margin", Timing::recovery_margin),
        ("frozen_timeout", Timing::frozen_timeout),
        ("leave_timeout", Timing::leave_timeout),
        ("deputy_reply_window", Timing::deputy_reply_window),
    ];

    /// The method, value and default of each row of the specification that names a method.
    fn specified() -> Vec<[&'static str; 3]> {
        let row = |line: &'static str| {
            let cells: Vec<&str> = line.split('|').map(str::trim).collect();
            let ["", _, method, value, default, _, _, ""] = cells[..] else { return None };
            Some([method.strip_prefix('`')?.strip_suffix('`')?, value, default])
        };
        include_str!("../../../docs/spec/timers.md").lines().filter_map(row).collect()
    }

    fn milliseconds(text: &str) -> Option<f64> {
        text.strip_suffix(" ms")?.parse().ok()
    }

    /// The milliseconds of a value such as `0.4 T`, `B/2; remark` or `T/20; at most 60 ms`.
    fn evaluate(value: &str, token_ms: f64) -> Option<f64> {
        let (formula, remark) = value.split_once("; ").unwrap_or((value, ""));
        let (factor, rest) = formula.split_once(' ').unwrap_or(("1", formula));
        let (letter, divisor) = rest.split_once('/').unwrap_or((rest, "1"));
        let base = match letter {
            "T" => token_ms,
            "B" => token_ms / 12.0,
            "L" => token_ms * 0.75,
            _ => return None,
        };
        let limit = remark.strip_prefix("at most ").and_then(milliseconds).unwrap_or(f64::MAX);
        Some(limit.min(base * factor.parse::<f64>().ok()? / divisor.parse::<f64>().ok()?))
    }

    #[test]
    fn the_specification_has_the_value_of_each_timer() {
        for [name, value, default] in specified() {
            let timer = FIELDS.iter().chain(METHODS).find(|(known, _)| *known == name);
            let (_, timer) = timer.unwrap_or_else(|| panic!("`Timing` has no `{name}`"));
            let actual = |token_ms: u32| {
                timer(&Timing::new(Duration::from_millis(token_ms.into()))).as_secs_f64() * 1000.0
            };
            for token_ms in [200, 1800, 300_000] {
                let expected = evaluate(value, token_ms.into());
                let expected = expected.unwrap_or_else(|| panic!("{name}: no formula: {value}"));
                assert!((actual(token_ms) - expected).abs() < 0.001, "{name} is not {value}");
            }
            let is_default = |ms: f64| (actual(1800) - ms).abs() <= 0.5;
            assert!(milliseconds(default).is_some_and(is_default), "{name} is not {default}");
        }
    }

    #[test]
    fn the_specification_names_each_timer() {
        let rows = specified();
        for (name, _) in FIELDS.iter().chain(METHODS) {
            assert!(rows.iter().any(|row| row[0] == *name), "timers.md lacks `{name}`");
        }
    }

    #[test]
    fn the_inequality_holds_for_every_token() {
        for ms in [200, 1000, 2000, 10_000, 300_000] {
            assert!(Timing::new(Duration::from_millis(ms)).inequality_holds(), "{ms}");
        }
    }

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    const DEFAULT: Timeouts = Timeouts {
        token: ms(1800),
        tolerance: Duration::ZERO,
        maintenance_token: Duration::ZERO,
        maintenance_tolerance: Duration::ZERO,
    };

    ///
    #[test]
    fn the_specification_lists_the_timers_that_a_tolerance_extends() {
        let usual = Timing::of(DEFAULT);
        let long = Timing::of(Timeouts { tolerance: ms(600_000), ..DEFAULT });
        let mut paragraphs = include_str!("../../../docs/spec/timers.md").split("\n\n");
        let listed = paragraphs.find(|text| text.starts_with("A tolerance")).unwrap();
        for (name, timer) in FIELDS.iter().chain(METHODS) {
            let is_listed = listed.contains(&format!("`{name}`"));
            assert_eq!(timer(&long) > timer(&usual), is_listed, "{name}");
        }
    }

    ///
    #[test]
    fn a_death_is_detected_soon_after_the_tolerance() {
        for tolerance in [1000, 2500, 5000].map(ms) {
            let timing = Timing::of(Timeouts { tolerance, ..DEFAULT });
            assert!(timing.token <= tolerance + ms(1300), "{timing:?}");
            assert!(timing.follows_tolerance() && !timing.is_extended());
            // W-21: a pair waits for its witness no longer than without a tolerance.
            let wait = |timing: Timing| timing.view_by_witness(ms(1000)) - timing.token;
            assert_eq!(wait(timing), wait(Timing::of(DEFAULT)));
        }
        let long = Timing::of(Timeouts { maintenance_tolerance: ms(120_000), ..DEFAULT });
        assert!(long.token <= ms(130_000) && long.is_extended(), "{long:?}");
    }

    /// CF-08: nodes form a cluster only if they all derive these times.
    #[test]
    fn the_times_of_a_tolerance_never_change() {
        let timing = Timing::of(Timeouts { tolerance: ms(5000), ..DEFAULT });
        assert_eq!((timing.lease, timing.token), (ms(5803), ms(6284)));
    }

    /// R-262, CF-05
    #[test]
    fn every_mix_of_settings_keeps_the_inequality_and_shortens_nothing() {
        let times = [0, 700, 730, 1000, 5000, 9000, 600_000].map(ms);
        for token in [200, 1800, 8000, 300_000].map(ms) {
            for (tolerance, longer) in times.iter().flat_map(|&one| times.map(|other| (one, other)))
            {
                let usual = Timeouts { token, tolerance, ..DEFAULT };
                let by_token = Timeouts { maintenance_token: longer, ..usual };
                let by_tolerance = Timeouts { maintenance_tolerance: longer, ..usual };
                let usual = Timing::of(usual);
                for timing in [usual, Timing::of(by_token), Timing::of(by_tolerance)] {
                    assert!(timing.inequality_holds(), "{timing:?}");
                    assert!(timing.tolerance >= tolerance && timing.token >= usual.token);
                    assert!(Timing::new(timing.token_of_promises()).lease >= timing.lease);
                }
            }
        }
    }

    /// these are the times of releases 0.4.0 and 0.5.0.
    #[test]
    fn the_token_of_a_maintenance_keeps_its_meaning() {
        let long = Timing::of(Timeouts { maintenance_token: ms(75_000), ..DEFAULT });
        let times = (long.token, long.lease, long.stall_bound, long.heartbeat_interval);
        assert_eq!(times, (ms(75_000), ms(56_250), ms(15_000), ms(150)));
        assert_eq!((long.tolerance, long.witness_lease(true)), (ms(30_000), long.lease));
        assert_eq!(
            Timing::of(Timeouts { maintenance_token: ms(900), ..DEFAULT }),
            Timing::new(ms(1800))
        );
    }

    #[test]
    fn a_longer_lease_would_break_it() {
        let mut timing = Timing::new(Duration::from_secs(2));
        timing.lease = timing.token * 4 / 5;
        assert!(!timing.inequality_holds());
    }
}
