//! Decides which lost nodes a member fences by itself, and when (FR-11, INV-PATIENCE).
//!
//! A node is *lost* if it has dropped out of the cluster without leaving cleanly. Every member with
//! quorum wants to fence it, but must first *claim* it, so only one does at a time (FR-07).
//!
//! Most of this module is about waiting. Suppose that a switch reboots, and that n1 and n2 find
//! each other a few seconds before n3 does. They have quorum, but should not switch n3 off. So a
//! lost node gets time to return after its loss, after quorum returns, and after any other node
//! joins. When the cluster starts, the *unknown* nodes, which no member has seen yet, get such time
//! too, before they are declared lost.
//!
//! A *pair* is a cluster of two nodes in which the survivor fences its partner without quorum. If
//! the two lose contact, each could switch the other off. So each first *probes* whether the fence
//! devices answer, and then waits for its [`Turn`]. Each loss goes through these phases, except
//! that larger clusters skip the probe:
//!
//! ```text
//!  NeedsProbe ──▶ Probing ──▶ Ready ──▶ Fencing
//!      ▲             │ no answer           │ the node is still lost
//!      └─────────────┴─────────────────────┘
//! ```

mod forecast;

use super::{Decision, FencingStatus, NodeFencing, Standing};
use cman_types::{Instant, NodeId};
use core::time::Duration;
use std::collections::BTreeMap;

/// The pause after an attempt that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(15);
/// The extra time that a lost node gets when quorum returns without any node joining, unless
/// [`Settings::after_join`] is shorter. It also replaces an `after_join` of "never" for a node that
/// is lost after the cluster has formed.
const SHORT_GRACE: Duration = Duration::from_secs(6);
/// If a probe takes this long, the network has probably been down. It is also the pause between two
/// probes.
const PROBE_TIME_MAX: Duration = Duration::from_secs(3);

/// The configuration of automatic fencing. [`Duration::MAX`] stands for never.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// How long a lost node has time to return.
    pub after_loss: Duration,
    /// How long absent nodes have time to join after another node has joined.
    pub after_join: Duration,
    /// Whether the nodes that are unknown when the cluster starts are fenced.
    pub fences_unknown: bool,
    /// The token timeout, after which a silent node counts as lost. If only a daemon has ended, the
    /// loss is noticed at once, so the daemon gets this much extra time to restart.
    pub token: Duration,
    /// The turn of this node, if it is one of a pair.
    pub pair: Option<Turn>,
    /// The nodes that have a fence method.
    pub fenceable: BTreeMap<NodeId, Methods>,
}

/// The fence methods of one node, as far as waiting depends on them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Methods {
    /// Whether any of them uses a fence device, which switches the node or its storage off.
    pub has_device: bool,
    /// Whether one of them just waits for the node's *guard*, a local program that promises to stop
    /// the node's work within a known time after it has lost quorum.
    pub has_guard: bool,
    /// How long all delays and agents may take together.
    pub time_limit: Duration,
}

/// When a node of a pair may fence its partner. Time is divided into *rounds*, and the two nodes
/// act at different moments of each round, so that one of them survives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Turn {
    /// How long this node waits between its probe and its attempt.
    pub wait: Duration,
    /// How long the attempt itself waits before it uses the first device.
    pub delay: Duration,
    /// The length of a round.
    pub round: Duration,
}

impl Turn {
    /// The time until the start of the next round that is at least half a round away.
    ///
    /// `elapsed` is the time since the first probe. Both nodes begin to probe at about the same
    /// time, so counting rounds from there keeps their turns apart, however slow their devices are.
    fn until_later_round(self, elapsed: Duration) -> Duration {
        let earliest_start = elapsed + self.round / 2;
        let rounds = earliest_start.as_millis().div_ceil(self.round.as_millis().max(1));
        let start = self.round.saturating_mul(rounds.try_into().unwrap_or(u32::MAX));
        start.saturating_sub(elapsed)
    }
}

/// What the member has to do now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Claim and fence a node, and then call [`Automatic::ended`].
    Fence(Decision),
    /// Ask the victim's fence devices for their status, and then call [`Automatic::ended`].
    Probe(Decision),
    /// Declare these unknown nodes lost. The cluster is then *settled*: its start is over.
    Settle(Vec<NodeId>),
    /// The partner is fenced, so take quorum without its vote.
    ActAlone,
    /// The partner is back, so require its vote again.
    ActTogether,
}

/// How a *job*, which is an [`Action::Fence`] or an [`Action::Probe`], has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JobOutcome {
    /// The job has succeeded, or was not needed because its claim was refused or revoked.
    Finished,
    /// The agents have failed, or the devices did not answer.
    Failed,
}

/// What this member tracks about one lost node.
#[derive(Debug)]
struct Loss {
    /// The last *period* in which the node was a member. A new period begins for all members
    /// whenever any node joins, so this tells one loss of a node from the next.
    period: u64,
    /// When [`Settings::after_loss`] begins to run.
    noticed: Instant,
    /// `None` if no node has joined since the loss.
    joins: Option<Joins>,
    /// The end of the pause after the last probe or attempt.
    not_before: Instant,
    phase: Phase,
    /// Since when a member has been fencing the node.
    claimed_since: Option<Instant>,
    /// Whether an attempt or a probe of this member has failed.
    has_failed: bool,
}

/// The joins of other nodes since a loss. Each suggests that the lost node may be about to follow.
#[derive(Clone, Copy, Debug)]
struct Joins {
    last_at: Instant,
    count: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// The devices have not answered yet. The time is the start of the first probe, if any.
    NeedsProbe(Option<Instant>),
    /// A probe is in progress. The time is the start of the first one.
    Probing(Instant),
    /// The node is fenced as soon as all delays have passed.
    Ready,
    Fencing,
}

/// Whether this node has quorum, and whether it has had quorum before.
#[derive(Clone, Copy, Debug)]
enum Quorum {
    NotYet,
    First { since: Instant },
    Lost,
    Regained { since: Instant },
}

impl Quorum {
    const fn next(self, now: Instant, is_quorate: bool) -> Self {
        match (self, is_quorate) {
            (Self::NotYet, true) => Self::First { since: now },
            (Self::Lost, true) => Self::Regained { since: now },
            (Self::First { .. } | Self::Regained { .. }, false) => Self::Lost,
            _ => self,
        }
    }

    const fn since(self) -> Option<Instant> {
        match self {
            Self::First { since } | Self::Regained { since } => Some(since),
            Self::NotYet | Self::Lost => None,
        }
    }
}

/// Decides for one member, as long as its daemon runs.
#[derive(Debug)]
pub struct Automatic {
    /// The caller may replace the settings at any time.
    pub settings: Settings,
    /// Whether the cluster may just have started, so that unknown nodes may be running services. It
    /// is false if automatic fencing was switched on later, by a change of the configuration.
    is_start: bool,
    /// The present period. A change of it shows that some node has joined.
    period: u64,
    last_join_at: Instant,
    quorum: Quorum,
    losses: BTreeMap<NodeId, Loss>,
}

impl Automatic {
    /// Unknown nodes are fenced only if `is_start` says that the cluster may just have started.
    #[must_use]
    pub fn new(settings: Settings, is_start: bool) -> Self {
        Self {
            settings,
            is_start,
            period: 0,
            last_join_at: Instant::ZERO,
            quorum: Quorum::NotYet,
            losses: BTreeMap::new(),
        }
    }

    /// Decides what to do now. Call it after each event, and several times in a second while
    /// [`Self::is_busy`].
    pub fn decide(&mut self, now: Instant, status: &FencingStatus) -> Vec<Action> {
        self.quorum = self.quorum.next(now, status.quorate);
        // While the members are still merging their states, the list of lost nodes is not final.
        if !status.is_synced {
            return Vec::new();
        }

        self.note_losses(now, status);

        let mut actions = Vec::new();
        for victim in status.with(Standing::Lost) {
            if !victim.is_claimed {
                actions.extend(self.begin_if_due(now, victim));
            }
        }
        actions.extend(self.settle_if_due(now, status));
        actions.extend(self.votes_of_pair(status));
        actions
    }

    /// Whether time alone may lead to an action.
    #[must_use]
    pub fn is_busy(&self, status: &FencingStatus) -> bool {
        let is_starting = !status.is_synced || (status.quorate && !status.is_settled);
        is_starting || !self.losses.is_empty() || self.votes_of_pair(status).is_some()
    }

    /// Notes the end of an attempt or a probe, and schedules the next one.
    pub fn ended(&mut self, now: Instant, decision: &Decision, outcome: JobOutcome) {
        let first_phase = self.first_phase();
        let victim = decision.victim();
        let Some(loss) = self.losses.get_mut(&victim.node) else { return };
        // The node has returned and was lost again while the job was running.
        if loss.period != victim.period {
            return;
        }

        let has_failed = outcome == JobOutcome::Failed;
        let (phase, pause) = match (loss.phase, self.settings.pair) {
            // The devices have not answered, so probe again.
            (Phase::Probing(since), _) if has_failed => {
                (Phase::NeedsProbe(Some(since)), PROBE_TIME_MAX)
            }
            // The devices have answered late, so the network has probably just come back. Waiting
            // for a later round gives the two nodes time to meet again, and neither is fenced.
            (Phase::Probing(since), Some(turn)) if now.since(since) >= PROBE_TIME_MAX => {
                (Phase::Ready, turn.until_later_round(now.since(since)) + turn.wait)
            }
            (Phase::Probing(_), Some(turn)) => (Phase::Ready, turn.wait),

            // The attempt has succeeded or was called off. If the node is still lost all the same,
            // start over at once.
            _ if !has_failed => (first_phase, Duration::ZERO),
            // The failed attempt has used `wait` and `delay` of its round. Pausing for the rest of
            // the round keeps the next attempt out of the partner's turn.
            (_, Some(turn)) => (first_phase, turn.round.saturating_sub(turn.wait + turn.delay)),
            (_, None) => (first_phase, RETRY_PAUSE),
        };

        loss.phase = phase;
        loss.not_before = now + pause;
        loss.has_failed |= has_failed;
    }

    const fn first_phase(&self) -> Phase {
        if self.settings.pair.is_some() { Phase::NeedsProbe(None) } else { Phase::Ready }
    }

    /// Updates `losses`, so that it contains exactly the lost nodes that have a fence method.
    fn note_losses(&mut self, now: Instant, status: &FencingStatus) {
        let period = status.of(status.node).map_or(0, |own| own.period);
        if period != self.period {
            self.period = period;
            self.last_join_at = now;
        }

        let mut previous_losses = core::mem::take(&mut self.losses);
        for victim in status.with(Standing::Lost) {
            if !self.settings.fenceable.contains_key(&victim.node) {
                continue;
            }

            let mut loss = match previous_losses.remove(&victim.node) {
                Some(loss) if loss.period == victim.period => loss,
                _ => self.new_loss(now, victim),
            };
            if victim.is_claimed {
                loss.claimed_since.get_or_insert(now);
            } else {
                loss.claimed_since = None;
            }
            self.count_joins(&mut loss, status);
            self.losses.insert(victim.node, loss);
        }
    }

    fn new_loss(&self, now: Instant, victim: &NodeFencing) -> Loss {
        let restart_time = if victim.is_restarting { self.settings.token } else { Duration::ZERO };
        Loss {
            period: victim.period,
            noticed: now + restart_time,
            joins: None,
            not_before: now,
            phase: self.first_phase(),
            claimed_since: None,
            has_failed: false,
        }
    }

    /// Notes the joins since a loss. A node that rejoins again and again must not put the fencing
    /// off for ever. So while quorum lasts, only as many joins count as the cluster has nodes.
    fn count_joins(&self, loss: &mut Loss, status: &FencingStatus) {
        // With quorum, each further join restarts the delay, up to that limit.
        if status.quorate
            && let Some(joins) = &mut loss.joins
        {
            let is_new_join = joins.last_at != self.last_join_at;
            if is_new_join && joins.count < status.nodes.len() {
                joins.last_at = self.last_join_at;
                joins.count += 1;
            }
            return;
        }

        // Either no join is counted yet, or there is no quorum, and the count starts over. The lost
        // node keeps its period, so a different present period shows that some node has joined.
        let has_any_joined = self.period != loss.period;
        if has_any_joined {
            loss.joins = Some(Joins { last_at: self.last_join_at, count: 1 });
        } else {
            loss.joins = None;
        }
    }

    /// Begins the probe or the attempt for a lost node, if all its delays have passed.
    fn begin_if_due(&mut self, now: Instant, victim: &NodeFencing) -> Option<Action> {
        let due_at = self.due_at(victim, self.losses.get(&victim.node)?)?;
        if now < due_at {
            return None;
        }

        let needs_quorum = self.settings.pair.is_none();
        let decision = Decision::automatic(*victim, needs_quorum);

        let loss = self.losses.get_mut(&victim.node)?;
        debug_assert_eq!(loss.period, victim.period, "the delays were those of this loss");
        match loss.phase {
            Phase::NeedsProbe(since) => {
                loss.phase = Phase::Probing(since.unwrap_or(now));
                Some(Action::Probe(decision))
            }
            Phase::Ready => {
                loss.phase = Phase::Fencing;
                Some(Action::Fence(decision))
            }
            Phase::Probing(_) | Phase::Fencing => None,
        }
    }

    /// When a lost node has had all its time to return. Returns `None` if this node lacks the
    /// quorum that it needs, or if a delay is configured as never.
    fn due_at(&self, victim: &NodeFencing, loss: &Loss) -> Option<Instant> {
        let Settings { after_loss, pair, .. } = self.settings;
        let earliest = end_of(loss.noticed, after_loss)?.max(loss.not_before);

        // A node of a pair needs no quorum, but only if it has seen its partner before the loss. A
        // node that boots alone may be the one that was fenced, and must not strike back.
        let was_seen = victim.incarnation != 0;
        if pair.is_some() && was_seen {
            return Some(earliest);
        }

        // The victim had no cluster to return to while this node had no quorum, so the delay after
        // the loss runs once more from the start of quorum.
        let quorate_since = self.quorum.since()?;
        let after_quorum = end_of(quorate_since, after_loss)?;
        let after_joins = self.end_of_grace(victim, loss, quorate_since)?;
        Some(earliest.max(after_quorum).max(after_joins))
    }

    /// The end of the extra time that a lost node gets because other nodes have joined, or because
    /// quorum has returned. Both suggest that an outage is ending.
    fn end_of_grace(
        &self,
        victim: &NodeFencing,
        loss: &Loss,
        quorate_since: Instant,
    ) -> Option<Instant> {
        let after_join = self.time_to_join(victim);
        let short_grace = SHORT_GRACE.min(after_join);
        // A loss that is noticed just after quorum began still belongs to the cluster's forming.
        let was_lost_after_forming = loss.noticed > quorate_since + short_grace;

        let (since, grace) = match (loss.joins, self.quorum) {
            // A delay of "never" is meant for nodes that are absent when the cluster forms. A node
            // that crashes later must be fenced, even if another one happens to join just then.
            (Some(joins), _) if after_join == Duration::MAX && was_lost_after_forming => {
                (joins.last_at, short_grace)
            }
            // The usual case after a join: the full time, counted only while there is quorum.
            (Some(joins), _) => (joins.last_at.max(quorate_since), after_join),
            // Whatever interrupted the quorum may also have cut off the lost node.
            (None, Quorum::Regained { .. }) => (quorate_since, short_grace),
            (None, _) => (quorate_since, Duration::ZERO),
        };
        end_of(since, grace)
    }

    /// How long an absent node has to join after another node has joined.
    ///
    /// That time keeps a machine from being switched off while it boots. Waiting for a guard
    /// switches nothing off, so a node whose only method is its guard needs no such time, provided
    /// that the guard's promise is known. A delay of "never" still spares such a node.
    fn time_to_join(&self, absent: &NodeFencing) -> Duration {
        let methods = self.settings.fenceable.get(&absent.node);
        let has_only_guard = methods.is_some_and(|methods| !methods.has_device);
        let is_spared = self.settings.after_join == Duration::MAX;
        if has_only_guard && absent.guard_ms.is_some() && !is_spared {
            Duration::ZERO
        } else {
            self.settings.after_join
        }
    }

    /// Declares the unknown nodes lost once they have had their time to join (FR-08).
    fn settle_if_due(&self, now: Instant, status: &FencingStatus) -> Option<Action> {
        if status.is_settled || now < self.settles_at(status)? {
            return None;
        }
        Some(Action::Settle(self.suspects(status).map(|absent| absent.node).collect()))
    }

    /// When all unknown nodes have had their time to join.
    fn settles_at(&self, status: &FencingStatus) -> Option<Instant> {
        let since = self.quorum.since()?.max(self.last_join_at);
        let longest_time = self.suspects(status).map(|absent| self.time_to_join(absent)).max();
        end_of(since, longest_time.unwrap_or_default())
    }

    /// The unknown nodes that have to be fenced unless they join in time.
    fn suspects<'a>(&'a self, status: &'a FencingStatus) -> impl Iterator<Item = &'a NodeFencing> {
        let applies = self.is_start && self.settings.fences_unknown && !status.is_settled;
        let unknown = status.with(Standing::Unknown);
        unknown.filter(move |absent| applies && self.settings.fenceable.contains_key(&absent.node))
    }

    /// Lets a node of a pair take quorum alone once its partner is fenced, and undoes that when the
    /// partner is back. Only the node with the lower id undoes it, because one request is enough.
    fn votes_of_pair(&self, status: &FencingStatus) -> Option<Action> {
        self.settings.pair?;
        let partner = status.nodes.iter().find(|other| other.node != status.node)?;
        let has_lower_id = status.node < partner.node;
        let expects_both_votes = status.expected_votes >= 2;

        match (partner.standing, status.quorate) {
            (Standing::Fenced, false) => Some(Action::ActAlone),
            (Standing::Member, true) if has_lower_id && !expects_both_votes => {
                Some(Action::ActTogether)
            }
            _ => None,
        }
    }
}

/// When a delay ends; `None` if it is configured as "never".
fn end_of(start: Instant, delay: Duration) -> Option<Instant> {
    if delay == Duration::MAX { None } else { Some(start + delay) }
}

#[cfg(test)]
mod tests;
