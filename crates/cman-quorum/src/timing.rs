//! The timers that follow from the token, and the inequality that the lease rests on.

use cman_types::limits::VOTE_CHANGE_TOKENS;
use cman_wire::record;
use core::time::Duration;

/// Timers, all derived from the token.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Timing {
    /// T: silence after which a node is declared dead.
    pub token: Duration,
    /// T without a maintenance. It sets the pace of everything that removes no member.
    pub base_token: Duration,
    /// B: time between heartbeats, T/12: nine of them fit in a lease, so that losing several in a
    /// row costs nothing.
    pub heartbeat_interval: Duration,
    /// L: how long a grant lasts, 3/4 T. It ends before a silent member can be replaced.
    pub lease: Duration,
    /// rho: bound on the error of a clock's rate, in parts per million.
    pub clock_error_ppm: u32,
    /// S: stall between a check of the lease and its effect that the inequality leaves room for.
    pub stall_bound: Duration,
}

record!(Timing {
    token: Duration,
    base_token: Duration,
    heartbeat_interval: Duration,
    lease: Duration,
    clock_error_ppm: u32,
    stall_bound: Duration,
});

impl Timing {
    /// Bound on clock rates that the protocol is built for: 1 %.
    pub const CLOCK_ERROR_PPM: u32 = 10_000;

    /// The timers for a token.
    #[must_use]
    pub fn new(token: Duration) -> Self {
        Self {
            token,
            base_token: token,
            heartbeat_interval: token / 12,
            lease: token * 3 / 4,
            clock_error_ppm: Self::CLOCK_ERROR_PPM,
            stall_bound: token / 5,
        }
    }

    /// These timers in a maintenance with this token. A shorter one changes nothing.
    #[must_use]
    pub fn extended_to(self, token: Duration) -> Self {
        let Self { token, lease, stall_bound, .. } = Self::new(token.max(self.token));
        Self { token, lease, stall_bound, ..self }
    }

    /// Whether a maintenance has made the token longer.
    #[must_use]
    pub fn is_extended(&self) -> bool {
        self.token > self.base_token
    }

    /// The token whose [`borne_outage`](Self::borne_outage) is `outage`.
    #[must_use]
    pub fn token_for_outage(outage: Duration) -> Duration {
        outage * 5 / 2
    }

    /// For how long after the date of a vote of the witness a node may act by it, on any clock
    /// (W-02).
    #[must_use]
    pub fn witness_hold(&self, poll: Duration) -> Duration {
        self.lengthened(poll * 2 + self.lease)
    }

    /// The shortest time for which a new vote of the witness does not count (W-02).
    #[must_use]
    pub fn witness_wait(&self, poll: Duration) -> Duration {
        poll * 5 / 2 + self.base_lease()
    }

    /// The time from a death to the view of a half that needs the witness.
    #[must_use]
    pub fn view_by_witness(&self, poll: Duration) -> Duration {
        self.token + self.witness_wait(poll).max(self.witness_hold(poll)) + self.heartbeat_interval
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

    /// L without a maintenance.
    base_lease = base_token * 3 / 4;
    /// What a lease has left at least while heartbeats and replies arrive.
    lease_left_min = token / 2;
    /// The longest outage of the network that costs no lease and no view.
    borne_outage = token * 2 / 5;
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
    /// An acting deputy proposes the members that replied within this time.
    deputy_reply_window = base_token / 2;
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
    /// How long members have to answer a proposal.
    flush_timeout = token / 2;
    /// The time between the proposals of a ballot that waits for the quorum device.
    waiting_proposal_interval = base_token / 2;
    /// Progress extends the recovery phase if less than this is left of it.
    recovery_margin = token / 2;
    /// The longest recovery phase.
    recovery_timeout_max = token * 4;
    /// How long a member waits for its disk before it confirms a plan.
    vote_store_wait = base_token / 2;
    /// A member that has waited so long for the decision uses relays, too.
    install_patience = base_token * 5 / 100;
    /// A member gives up a ballot that makes no progress for this time.
    frozen_timeout = token * 150 / 100;
    /// How long a node refuses the ballots of a coordinator that fell silent.
    silent_coordinator_refused = base_token * 4;
    /// A candidate refuses them only if the hello of another node is younger than this.
    other_proposer_window = heartbeat_interval * 4;
    /// How long a proposer does not admit a node that refused its ballot.
    refusing_member_delay = base_token * 4;
    /// The longest time that a node takes to leave.
    leave_timeout = base_token * 2;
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

    const FIELDS: &[(&str, Timer)] = &[
        ("token", |timing| timing.token),
        ("base_token", |timing| timing.base_token),
        ("heartbeat_interval", |timing| timing.heartbeat_interval),
        ("lease", |timing| timing.lease),
        ("stall_bound", |timing| timing.stall_bound),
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

    ///
    #[test]
    fn the_specification_lists_the_timers_that_a_maintenance_extends() {
        let (usual, outage) = (Timing::new(Duration::from_secs(1)), Duration::from_secs(600));
        let long = usual.extended_to(Timing::token_for_outage(outage));
        let mut paragraphs = include_str!("../../../docs/spec/timers.md").split("\n\n");
        let listed = paragraphs.find(|it| it.starts_with("A maintenance")).unwrap();
        for (name, timer) in FIELDS.iter().chain(METHODS) {
            assert_eq!(
                timer(&long) > timer(&usual),
                listed.contains(&format!("`{name}`")),
                "{name}"
            );
        }
        assert!(long.inequality_holds() && long.borne_outage() == outage);
        assert_eq!(usual.extended_to(usual.token / 2), usual);
    }

    #[test]
    fn a_longer_lease_would_break_it() {
        let mut timing = Timing::new(Duration::from_secs(2));
        timing.lease = timing.token * 4 / 5;
        assert!(!timing.inequality_holds());
    }
}
