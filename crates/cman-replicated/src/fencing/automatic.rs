//! Decides which lost nodes a member fences by itself, and when (FR-11, INV-PATIENCE).
//!
//! All members with quorum reach the same decision. The claim lets only one of them start, and
//! another one continues if that one fails (FR-07). Most of this module is about waiting: after a
//! network outage the nodes return one by one, and the first must not fence the rest.
//!
//! The two nodes of a pair fence without quorum, so each could switch the other off. They first
//! probe the fence devices, and then take turns. Larger clusters skip the probe.
//!
//! ```text
//!  NeedsProbe ──▶ Probing ──▶ Ready ──▶ Fencing
//!      ▲             │ no answer           │ the node is still lost
//!      └─────────────┴─────────────────────┘
//! ```

mod forecast;

use super::{Decision, FencingStatus, NodeFencing, Standing};
use cman_quorum::ResetWait;
use cman_types::{Epoch, Instant, NodeId};
use core::time::Duration;
use std::collections::BTreeMap;

/// The pause after an attempt that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(15);
/// After a pause of quorum in which no node joined, lost nodes have at most this time to return.
const SHORT_GRACE: Duration = Duration::from_secs(6);
/// A fence device that needs longer for its answer may have been out of reach.
const PROBE_TIME_MAX: Duration = Duration::from_secs(3);

/// The configuration of automatic fencing. [`Duration::MAX`] stands for never.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// How long a lost node has time to return.
    pub after_loss: Duration,
    /// How long absent nodes have time to join after another node has joined.
    pub after_join: Duration,
    /// Whether nodes that were never members are fenced.
    pub fences_unknown: bool,
    /// How long a daemon that ended has for its restart: as long as a silent node has.
    pub token: Duration,
    /// Set if this is one of two nodes, which acts alone once the other one is fenced.
    pub pair: Option<Turn>,
    /// The nodes that have a fence method.
    pub fenceable: BTreeMap<NodeId, Methods>,
}

/// The fence methods of one node, as far as waiting depends on them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Methods {
    /// Whether any of them uses a fence device, which switches the node or its storage off.
    pub has_device: bool,
    /// Whether one of them waits for the guard of the node.
    pub has_guard: bool,
    /// How long all delays and agents may take together.
    pub time_limit: Duration,
}

/// When one of two nodes may fence the other one. Their turns alternate, so that one survives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Turn {
    /// How long this node waits before an attempt.
    pub wait: Duration,
    /// How long the attempt waits before it uses the first device.
    pub delay: Duration,
    /// The time from one turn of a node to its next.
    pub round: Duration,
}

impl Turn {
    /// The time until the next round that is at least half a round away. Both nodes count rounds
    /// from the loss, so their turns stay apart however long their devices need.
    fn rest_of_round(self, elapsed: Duration) -> Duration {
        let rounds = (elapsed + self.round / 2).as_millis().div_ceil(self.round.as_millis().max(1));
        self.round.saturating_mul(rounds.try_into().unwrap_or(u32::MAX)).saturating_sub(elapsed)
    }
}

/// What the member does now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Fence a node, if no other member does, and call [`Automatic::ended`].
    Fence(Decision),
    /// Ask whether the devices of this node can be reached, and call [`Automatic::ended`].
    Probe(Decision),
    /// Tell the others that the cluster has started, and that the state of these nodes is unknown.
    Settle(Vec<NodeId>),
    /// Act without the other one of two nodes, which is off.
    ActAlone,
    /// The other one is back: expect its vote again.
    ActTogether,
}

/// How an [`Action::Fence`] or an [`Action::Probe`] has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JobOutcome {
    /// The job has succeeded, or was not needed because its claim was refused or revoked.
    Finished,
    /// The agents have failed, or the devices did not answer.
    Failed,
}

/// One loss of a node.
#[derive(Debug)]
struct Loss {
    period: u64,
    /// When the delay after the loss begins.
    noticed: Instant,
    joins: Option<Joins>,
    /// The end of a pause.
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

/// The quorum of this node.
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
    /// May be replaced at any time.
    pub settings: Settings,
    /// Whether the cluster may just have started, so that absent nodes may be in any state.
    is_start: bool,
    /// The membership period of this node. It changes whenever any node joins.
    period: u64,
    last_join_at: Instant,
    quorum: Quorum,
    losses: BTreeMap<NodeId, Loss>,
    reset_wait: ResetWait,
}

impl Automatic {
    /// `is_start`: whether the cluster may just have started.
    #[must_use]
    pub fn new(settings: Settings, is_start: bool) -> Self {
        Self {
            settings,
            is_start,
            period: 0,
            last_join_at: Instant::ZERO,
            quorum: Quorum::NotYet,
            losses: BTreeMap::new(),
            reset_wait: ResetWait::default(),
        }
    }

    /// The time that the guards of the absent nodes have had so far. An attempt continues this
    /// measurement, so that the guard's time overlaps the delays and the other methods (FR-09).
    #[must_use]
    pub fn reset_wait(&self) -> ResetWait {
        self.reset_wait.clone()
    }

    /// Decides what to do now. Call it after each event, and several times in a second while
    /// [`Self::is_busy`].
    pub fn decide(&mut self, now: Instant, status: &FencingStatus) -> Vec<Action> {
        self.quorum = self.quorum.next(now, status.quorate);
        self.reset_wait.observe(now, Epoch(status.epoch), status.quorate);
        if !status.is_synced {
            return Vec::new();
        }
        self.note_losses(now, status);
        let unclaimed = status.with(Standing::Lost).filter(|victim| !victim.is_claimed);
        let mut actions: Vec<Action> =
            unclaimed.filter_map(|victim| self.begin(now, victim)).collect();
        actions.extend(self.settle(now, status));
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
        let victim = decision.victim();
        let first_phase = self.first_phase();
        let has_failed = outcome == JobOutcome::Failed;
        let loss = self.losses.get_mut(&victim.node).filter(|loss| loss.period == victim.period);
        let Some(loss) = loss else { return };
        let (phase, pause) = match (loss.phase, self.settings.pair) {
            (Phase::Probing(since), _) if has_failed => {
                (Phase::NeedsProbe(Some(since)), PROBE_TIME_MAX)
            }
            // The network is back just now. The other node is about to rejoin, or to fence.
            (Phase::Probing(since), Some(turn)) if now.since(since) >= PROBE_TIME_MAX => {
                (Phase::Ready, turn.rest_of_round(now.since(since)) + turn.wait)
            }
            (Phase::Probing(_), Some(turn)) => (Phase::Ready, turn.wait),
            _ if !has_failed => (first_phase, Duration::ZERO),
            // The next attempt must not fall into the turn of the other node.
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

    fn note_losses(&mut self, now: Instant, status: &FencingStatus) {
        let period = status.of(status.node).map_or(0, |own| own.period);
        if period != self.period {
            self.period = period;
            self.last_join_at = now;
        }
        let mut before = core::mem::take(&mut self.losses);
        let lost = status.with(Standing::Lost);
        for victim in lost.filter(|victim| self.settings.fenceable.contains_key(&victim.node)) {
            let known = before.remove(&victim.node).filter(|loss| loss.period == victim.period);
            let restart = if victim.is_restarting { self.settings.token } else { Duration::ZERO };
            let mut loss = known.unwrap_or(Loss {
                period: victim.period,
                noticed: now + restart,
                joins: None,
                not_before: now,
                phase: self.first_phase(),
                claimed_since: None,
                has_failed: false,
            });
            loss.claimed_since = victim.is_claimed.then(|| loss.claimed_since.unwrap_or(now));
            let last_at = self.last_join_at;
            match &mut loss.joins {
                Some(joins) if status.quorate => {
                    // A node that joins again and again must not put the fencing off for ever.
                    if joins.last_at != last_at && joins.count < status.nodes.len() {
                        joins.last_at = last_at;
                        joins.count += 1;
                    }
                }
                // The periods differ if any node has joined since the victim was lost.
                joins => *joins = (period != victim.period).then_some(Joins { last_at, count: 1 }),
            }
            self.losses.insert(victim.node, loss);
        }
    }

    fn begin(&mut self, now: Instant, victim: &NodeFencing) -> Option<Action> {
        if now < self.due_at(victim, self.losses.get(&victim.node)?)? {
            return None;
        }
        let needs_quorum = self.settings.pair.is_none();
        let decision = Decision::automatic(*victim, needs_quorum);
        let loss = self.losses.get_mut(&victim.node)?;
        debug_assert_eq!(loss.period, victim.period, "the delays were those of this loss");
        let (phase, action) = match loss.phase {
            Phase::NeedsProbe(since) => {
                (Phase::Probing(since.unwrap_or(now)), Action::Probe(decision))
            }
            Phase::Ready => (Phase::Fencing, Action::Fence(decision)),
            Phase::Probing(_) | Phase::Fencing => return None,
        };
        loss.phase = phase;
        Some(action)
    }

    /// How long an absent node has to join after another node has joined.
    ///
    /// That time keeps a machine from being switched off while it boots. Waiting for a guard
    /// switches nothing off, so a node that has no other method needs none.
    fn patience_with(&self, absent: &NodeFencing) -> Duration {
        let methods = self.settings.fenceable.get(&absent.node);
        let has_only_guard = methods.is_some_and(|methods| !methods.has_device);
        let is_spared = self.settings.after_join == Duration::MAX;
        if has_only_guard && absent.guard_ms.is_some() && !is_spared {
            Duration::ZERO
        } else {
            self.settings.after_join
        }
    }

    /// When a lost node has had all its time to return; `None` if time alone will not get it there.
    fn due_at(&self, victim: &NodeFencing, loss: &Loss) -> Option<Instant> {
        let Settings { after_loss, pair, .. } = self.settings;
        let earliest = end_of(loss.noticed, after_loss)?.max(loss.not_before);
        // One of two nodes needs no quorum, but it must have lost the other one: a node that starts
        // alone may be the one that was fenced.
        let was_seen = victim.incarnation != 0;
        if pair.is_some() && was_seen {
            return Some(earliest);
        }
        let quorate_since = self.quorum.since()?;
        let after_join = self.patience_with(victim);
        let short_grace = SHORT_GRACE.min(after_join);
        let was_lost_after_forming = loss.noticed > quorate_since + short_grace;
        let (since, grace) = match (loss.joins, self.quorum) {
            // A delay of "never" spares only the nodes that are absent when the cluster forms.
            (Some(joins), _) if after_join == Duration::MAX && was_lost_after_forming => {
                (joins.last_at, short_grace)
            }
            (Some(joins), _) => (joins.last_at.max(quorate_since), after_join),
            // Whatever interrupted the quorum may also have cut off the lost node.
            (None, Quorum::Regained { .. }) => (quorate_since, short_grace),
            (None, _) => (quorate_since, Duration::ZERO),
        };
        Some(earliest.max(end_of(quorate_since, after_loss)?).max(end_of(since, grace)?))
    }

    /// The unknown nodes that have to be fenced unless they join in time.
    fn suspects<'a>(&'a self, status: &'a FencingStatus) -> impl Iterator<Item = &'a NodeFencing> {
        let applies = self.is_start && self.settings.fences_unknown && !status.is_settled;
        let unknown = status.with(Standing::Unknown);
        unknown.filter(move |absent| applies && self.settings.fenceable.contains_key(&absent.node))
    }

    /// When all unknown nodes have had their time to join.
    fn settles_at(&self, status: &FencingStatus) -> Option<Instant> {
        let since = self.quorum.since()?.max(self.last_join_at);
        let patience = self.suspects(status).map(|absent| self.patience_with(absent)).max();
        end_of(since, patience.unwrap_or_default())
    }

    /// Names the unknown nodes when they have had time to join (FR-08).
    fn settle(&self, now: Instant, status: &FencingStatus) -> Option<Action> {
        if status.is_settled || now < self.settles_at(status)? {
            return None;
        }
        Some(Action::Settle(self.suspects(status).map(|absent| absent.node).collect()))
    }

    /// One of two nodes acts alone while the other one is fenced. When both are here again, the
    /// first one expects both votes.
    fn votes_of_pair(&self, status: &FencingStatus) -> Option<Action> {
        self.settings.pair?;
        let other = status.nodes.iter().find(|other| other.node != status.node)?;
        match (other.standing, status.quorate) {
            (Standing::Fenced, false) => Some(Action::ActAlone),
            (Standing::Member, true) if status.node < other.node && status.expected_votes < 2 => {
                Some(Action::ActTogether)
            }
            _ => None,
        }
    }
}

/// When a delay ends; `None` if it is configured as "never".
fn end_of(start: Instant, delay: Duration) -> Option<Instant> {
    (delay != Duration::MAX).then(|| start + delay)
}

#[cfg(test)]
mod tests;
