//! The timers of the membership protocol, as methods of [`Timing`].
//!
//! The nodes agree on a list of members, which is called a *view*. One member, the *coordinator*,
//! sends heartbeats. The replies show who is alive, and renew the *leases* without which no node
//! may act. Each group of timers below begins with the part of the protocol that it serves.
//!
//! Most timers are derived from `base_token` (by default 1800 ms) or `heartbeat_interval` (150 ms).
//! Those that must outlast a network outage are derived from `token` or `lease` instead, which grow
//! when the administrator configures a tolerance for outages.
//!
//! `docs/spec/timers.md` gives the reason for each value, and a test keeps it in step with this
//! file. Numbers such as R-10 refer to the rules in `docs/spec`.

use cman_types::limits::VOTE_CHANGE_TOKENS;
use core::time::Duration;

use super::Timing;

/// Turns each line `name = field * 3 / 4, at most 60 ms;` into a method `Timing::name`. The factor,
/// the divisor and the limit are optional. It also lists all these methods for the tests.
macro_rules! timers {
    ($(
        $(#[$doc:meta])+
        $name:ident = $field:ident $(* $factor:tt)? $(/ $divisor:literal)?
            $(, at most $limit_ms:literal ms)?;
    )+) => {
        impl Timing {$(
            $(#[$doc])+
            #[must_use]
            pub fn $name(&self) -> Duration {
                (self.$field $(* $factor)? $(/ $divisor)?)
                    $(.min(Duration::from_millis($limit_ms)))?
            }
        )+}

        #[cfg(test)]
        pub(super) const METHODS: &[(&str, super::tests::Timer)] =
            &[$((stringify!($name), Timing::$name)),+];
    };
}

timers! {
    // ---- Renewing leases ----
    //
    // Members reply midway between two heartbeats, so that each reply is still fresh when the next
    // heartbeat is sent. A node whose lease is running low sends more often, and marks its
    // heartbeats or replies as urgent.

    /// The length of a lease without a tolerance or an announced outage.
    base_lease = base_token * 3 / 4;
    /// How much of a lease may already have passed while heartbeats and replies arrive normally.
    lease_age_max = heartbeat_interval * 2;
    /// How long a member waits at least before it replies to an ordinary heartbeat.
    reply_delay_min = heartbeat_interval / 2;
    /// The longest random time that a member adds to that wait, so that the replies do not arrive
    /// all at once.
    reply_delay_spread = heartbeat_interval * 3 / 8;
    /// A lease is running low if less than this is left.
    low_lease = lease / 2;
    /// The time between urgent heartbeats, and between urgent replies.
    urgent_interval = heartbeat_interval / 4;
    /// The shortest time between two answers to urgent heartbeats or replies.
    urgent_answer_pause = heartbeat_interval / 8;

    // ---- Detecting failures ----
    //
    // A silent node is first late, then overdue, and after `token` dead. A member that loses
    // contact with the coordinator asks the other members to relay between them.

    /// After this much silence a node is late, and relays to it are requested (R-11, R-60r).
    late = base_token * 30 / 100;
    /// After this much silence a node is overdue, and view changes that would need its answer are
    /// put off.
    overdue = base_token * 40 / 100;
    /// A coordinator with a broken link may take living members for dead. So the others check its
    /// proposal: a member that has asked for a relay within this time is still alive.
    doubt_window = base_token / 2;
    /// A node that was itself paused has missed packets, so it suspects no other node for this long
    /// afterwards.
    suspicion_pause = heartbeat_interval * 2;
    /// A node that was paused also tolerates longer silences for a while, by at most this much
    ///
    stall_delay_max = base_token / 4;
    /// How long members wait for silent ones if they would have no quorum without them.
    silence_wait = token * 16, at most 30_000 ms;
    /// For how long the arrival of a heartbeat proves that multicast, or unicast, works.
    multicast_window = heartbeat_interval * 4;

    // ---- Standing in for the coordinator ----
    //
    // All leases would expire before a silent coordinator is declared dead. So the other members
    // are its *deputies*, in a fixed order. One after the other, they start to *act*, which means
    // to send heartbeats and renew leases, unless another deputy already does.

    /// The first deputy acts when it has had no contact with the coordinator for this long.
    deputy_after = base_token * 33 / 100;
    /// Each of the next three deputies waits this much longer than the one before.
    deputy_step = base_token * 4 / 100;
    /// Each of the twelve deputies after those waits this much longer than the one before.
    deputy_step_quick = base_token * 2 / 100;
    /// Once `deputy_after` has passed, a deputy acts ahead of its turn if only this much of its
    /// lease is left.
    deputy_lease_margin = heartbeat_interval / 2;
    /// A deputy starts counting `deputy_after` anew when a view begins, but its lease keeps running
    /// out. If less than this is left of the lease, it acts sooner by what is missing.
    lease_after_install = base_token / 2;
    /// The most by which a deputy acts sooner because of `lease_after_install`.
    deputy_advance_max = base_token / 4;
    /// If a deputy's turn has come but it cannot act yet, it checks again after this long.
    recheck_pause = heartbeat_interval / 8;
    /// The shortest time between two replies to an acting deputy.
    deputy_answer_pause = heartbeat_interval / 2;
    /// For how long after a deputy's last heartbeat the members regard it as acting.
    deputy_timeout = base_token * 40 / 100;
    /// Once the coordinator is declared dead, the members wait this long for an acting deputy to
    /// propose a new view.
    deputy_proposal_wait = base_token * 40 / 100;

    // ---- Changing the view ----
    //
    // A *proposer* starts a *ballot*, which is an attempt to agree on a new view. The members
    // *freeze*, which means that they stop sending messages, and answer with their state (the
    // *flush*). In the *recovery phase* they then exchange the messages that some of them lack, and
    // confirm. Finally the proposer announces its decision, and each member *installs* the view.

    /// How long a node waits for an answer before it sends a packet again.
    resend = base_token / 20, at most 60 ms;
    /// How often a proposal is repeated while its ballot waits for the vote of an external
    /// tie-breaker, so that the members do not give up.
    waiting_proposal_interval = base_token / 2;
    /// The longest that the recovery phase may take, even if it makes progress.
    recovery_timeout_max = token * 4;
    /// How long a member waits for its disk to store changed votes, before it confirms anyway
    ///
    vote_store_wait = base_token / 2;
    /// A member that has waited this long for the decision also asks for it through relays.
    install_patience = base_token * 5 / 100;
    /// For how long a node refuses the ballots of a former coordinator that fell silent.
    silent_coordinator_refused = base_token * 4;
    /// A node without a view refuses that coordinator's ballots only if it has heard from another
    /// possible proposer within this time.
    other_proposer_window = heartbeat_interval * 4;
    /// For how long a proposer does not admit a node that has refused its ballot.
    refusing_member_delay = base_token * 4;
    /// For how long a node tries to carry out an administrator's change of votes.
    vote_change_timeout = token * VOTE_CHANGE_TOKENS;

    // ---- Removing members that fall behind ----
    //
    // A member that cannot keep up with the messages is removed. The fault may be the
    // coordinator's, however, so it first sends probes to test that it can receive messages itself.

    /// A member lags if it is behind, and makes no progress for this long (R-56o).
    lag_timeout = token * 2;
    /// The time between the probes of the coordinator's test.
    reception_probe_interval = heartbeat_interval / 2;
    /// How long lagging members have to catch up after the coordinator has passed its test.
    reception_grace = heartbeat_interval * 3;

    // ---- Finding other nodes ----
    //
    // A node without a view is a *candidate*. Candidates and coordinators announce themselves with
    // *hellos*. A candidate first listens for an existing view to join. If there is none, the
    // candidates take turns at proposing one, in an order of preference.

    /// The time between the hellos of a coordinator.
    coordinator_hello_interval = heartbeat_interval * 3;
    /// A coordinator that hears from a preferred one sends its next hello this soon, so that the
    /// other can merge their views.
    merge_hello_delay = heartbeat_interval / 4;
    /// For how long a hello is valid in a small cluster.
    hello_valid = heartbeat_interval * 5;
    /// How long a candidate listens after its daemon has started.
    listen_at_start = base_token / 2;
    /// How long it listens after it has lost its view, or given way to another proposer.
    listen_after_loss = base_token / 4;
    /// How long it listens after its view or its ballot was given up.
    listen_after_giving_up = base_token * 10 / 100;
    /// How long it listens if it already hears from all configured nodes.
    listen_when_complete = base_token * 5 / 100;
    /// Without multicast, a node helps to form no new quorum for this long after its start. It may
    /// not have heard yet from a cluster that runs with another configuration.
    listen_without_multicast = base_token * 35 / 100;
    /// How long a node that has adopted another node's configuration keeps listening, after the
    /// last hello with its old configuration has expired.
    listen_after_adoption = heartbeat_interval * 4;
    /// How often a candidate checks whether its turn has come.
    candidate_check = heartbeat_interval / 4;
    /// A large cluster checks less often, but at least this often.
    candidate_check_max = base_token * 10 / 100;
    /// How long a candidate waits for each candidate that is preferred to it.
    candidate_turn = base_token / 2;
    /// For how long a candidate probes the nodes that it wants to propose.
    candidate_probe_timeout = base_token * 15 / 100;
    /// If no node answers its probes, a candidate proposes a view of itself alone once it has been
    /// a candidate for this long.
    alone_after_probes = base_token * 2;

    // ---- Joining a view ----
    //
    // A coordinator treats a candidate's hello as a request to join. It probes the candidate, to
    // test that packets pass in both directions, and then starts a ballot that includes it.

    /// How long a candidate waits to be admitted by a coordinator that is known to hear it.
    coordinator_wait = base_token * 3;
    /// For how long a candidate proposes nothing after another node has begun to admit it (R-35,
    ///
    invitation_timeout = base_token / 2;
    /// The time between the coordinator's probes.
    join_probe_interval = heartbeat_interval / 2;
    /// For how long the answer to such a probe is valid.
    join_probe_valid = heartbeat_interval * 4;
    /// A request to join expires if no hello renews it for this long.
    join_request_timeout = base_token / 2;
    /// For how long a coordinator collects requests, so that one ballot admits them all.
    join_batch = base_token * 15 / 100;
    /// For how long a node is ignored if it repeatedly answers probes on the control port, but not
    /// on the port for messages.
    data_path_failure_valid = base_token * 4;
    /// If a node was heard from within this time, a daemon with the same node id at another address
    /// is a duplicate, and does not replace it.
    duplicate_window = heartbeat_interval * 3;
    /// The shortest time between two reactions to the hellos of one node (R-64r, R-125).
    hello_answer_pause = heartbeat_interval * 2;
    /// How long a node is told to wait if it is rejected for its configuration or its protocol
    /// version.
    rejection_retry = base_token * 2;
    /// The longest that a rejected node waits, whatever it is told.
    rejected_max = base_token * 3;

    // ---- Delaying unstable nodes ----
    //
    // Every view change interrupts the messages, so a node that keeps dropping out has to wait
    // before it is admitted again.

    /// A member that is lost within this time of its admission counts as unstable (R-81h).
    lost_soon = base_token * 15;
    /// n1 and n2 may each consider the other unstable, and would then never form a view. So a node
    /// that has been a candidate for this long makes nobody wait any more.
    rejoin_delay_ignored_after = base_token * 4;
    /// The longest delay that a coordinator imposes if it needs more nodes for quorum.
    rejoin_delay_without_quorum = base_token * 5;

    // ---- Distributing configurations ----
    //
    // A new configuration is *proposed* to all members before they switch to it. A node that was
    // absent is *offered* the new configuration when it returns.

    /// The time after which a proposed configuration is sent again.
    config_resend = base_token / 2;
    /// How long the members have to accept a proposed configuration. The caller raises this to at
    /// least 20 s (CF-03).
    config_timeout = base_token * VOTE_CHANGE_TOKENS;
    /// The node that requested the change waits this much longer, so that it still receives the
    /// coordinator's reason for a failure.
    config_request_margin = base_token * 2;
    /// The shortest time between two offers to one node (CF-06).
    config_offer_pause = base_token / 4;
    /// For how long after an offer a node helps to renew no lease, while it waits to adopt the
    /// configuration (CF-06).
    adoption_pause = base_token / 2;
    /// How long a node that is rejected for its configuration has to obtain the right one, before
    /// the rejection is final (CF-06).
    config_exchange_timeout = base_token * 5;
    /// For how long old encryption keys are still accepted after all nodes have the new one.
    earlier_keys_kept = base_token * 3;

    // ---- Sessions and network paths ----
    //
    // A daemon must answer a *challenge* before its packets are accepted, which proves that they
    // are not replayed. It then has a *session*.

    /// The time after which an unanswered challenge is repeated.
    challenge_interval = base_token / 20, at most 100 ms;
    /// For how long a hello is kept while its sender has not answered the challenge.
    held_hello_max = base_token / 4;
    /// After a daemon has restarted, its old session is dropped once it has been silent for this
    /// long.
    session_timeout = token * 10;
    /// The time between the probes that test one network path.
    path_probe_interval = base_token / 32;
    /// The longest round trip between members for which the other timers are designed.
    round_trip_max = heartbeat_interval;
    /// For how long a node's last packet is taken to show the state of the path to that node.
    path_evidence_valid = base_token / 2;
}

// These deadlines are not a multiple of one field. Each must outlast an outage that is within the
// tolerance. A renewed lease always has enough time left for that, so most use `lease_left_min`.
impl Timing {
    /// How long the members have to answer a proposal.
    #[must_use]
    pub fn flush_timeout(&self) -> Duration {
        self.lease_left_min()
    }

    /// The recovery phase is extended if it makes progress while less than this is left.
    #[must_use]
    pub fn recovery_margin(&self) -> Duration {
        self.lease_left_min()
    }

    /// A member gives up on a ballot that makes no progress for this long. That leaves the proposer
    /// time for both the answers and the recovery phase.
    #[must_use]
    pub fn frozen_timeout(&self) -> Duration {
        self.flush_timeout() + self.token
    }

    /// When an acting deputy proposes a view, it includes the members that have replied within this
    /// time.
    #[must_use]
    pub fn deputy_reply_window(&self) -> Duration {
        self.lease_left_min()
    }

    /// For how long a node tries to leave in an orderly way. A node that stops before the
    /// others know that it is leaving gets fenced, so there must be time to replace a dead
    /// coordinator first.
    #[must_use]
    pub fn leave_timeout(&self) -> Duration {
        self.usual_token + self.base_token
    }
}
