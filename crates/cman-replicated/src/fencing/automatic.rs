//! Decides which lost nodes a member fences by itself, and when (FR-11, INV-PATIENCE).
//!
//! All quorate members decide the same. The record lets one of them start (FR-07), and another one
//! continues if that fails.

use super::{Decision, FencingStatus, NodeFencing, Standing};
use cman_types::{Instant, NodeId};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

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
    pub fenceable: BTreeSet<NodeId>,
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

/// One loss of a node.
#[derive(Debug)]
struct Loss {
    period: u64,
    /// Whether a running member has seen the node.
    was_seen: bool,
    noticed: Instant,
    /// When a node joined last since the loss, and how many joins have counted.
    joined: Option<(Instant, usize)>,
    /// The end of a pause.
    not_before: Instant,
    phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// One of two nodes has yet to reach the devices, and has tried since this time.
    Unreached(Option<Instant>),
    Probing(Instant),
    Ready,
    Fencing,
}

/// Decides for one member, as long as its daemon runs.
#[derive(Debug)]
pub struct Automatic {
    /// May be replaced at any time.
    pub settings: Settings,
    /// Whether the cluster may just have started, so that absent nodes may be in any state.
    is_start: bool,
    /// The membership period of this node, and since when it is known.
    period: (u64, Instant),
    /// Since when this node has quorum.
    quorate_since: Option<Instant>,
    has_lost_quorum: bool,
    losses: BTreeMap<NodeId, Loss>,
}

impl Automatic {
    /// `is_start`: whether the cluster may just have started.
    #[must_use]
    pub const fn new(settings: Settings, is_start: bool) -> Self {
        Self {
            settings,
            is_start,
            period: (0, Instant::ZERO),
            quorate_since: None,
            has_lost_quorum: false,
            losses: BTreeMap::new(),
        }
    }

    /// Decides what to do now. Call it after each event, and several times in a second while
    /// [`Self::is_busy`].
    pub fn decide(&mut self, now: Instant, status: &FencingStatus) -> Vec<Action> {
        self.has_lost_quorum |= self.quorate_since.is_some() && !status.quorate;
        self.quorate_since = status.quorate.then(|| self.quorate_since.unwrap_or(now));
        if !status.is_synced {
            return Vec::new();
        }
        self.note_losses(now, status);
        let unclaimed = status.with(Standing::Lost).filter(|victim| !victim.is_claimed);
        let mut actions: Vec<Action> = unclaimed.filter_map(|it| self.begin(now, it)).collect();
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

    /// An attempt or a probe has ended. An attempt that was refused or revoked has not failed.
    pub fn ended(&mut self, now: Instant, decision: &Decision, has_failed: bool) {
        let (victim, first_phase) = (decision.victim(), self.first_phase());
        let loss = self.losses.get_mut(&victim.node).filter(|loss| loss.period == victim.period);
        let Some(loss) = loss else { return };
        let (phase, pause) = match (loss.phase, self.settings.pair) {
            (Phase::Probing(since), _) if has_failed => {
                (Phase::Unreached(Some(since)), PROBE_TIME_MAX)
            }
            // The network is back just now. The other node is about to rejoin, or to fence.
            (Phase::Probing(since), Some(turn)) if now.since(since) >= PROBE_TIME_MAX => {
                (Phase::Ready, turn.rest_of_round(now.since(since)) + turn.wait)
            }
            (Phase::Probing(_), Some(turn)) => (Phase::Ready, turn.wait),
            _ if !has_failed => (first_phase, Duration::ZERO),
            (_, Some(turn)) => (first_phase, turn.round.saturating_sub(turn.wait + turn.delay)),
            (_, None) => (first_phase, RETRY_PAUSE),
        };
        (loss.phase, loss.not_before) = (phase, now + pause);
    }

    const fn first_phase(&self) -> Phase {
        if self.settings.pair.is_some() { Phase::Unreached(None) } else { Phase::Ready }
    }

    fn note_losses(&mut self, now: Instant, status: &FencingStatus) {
        let period = status.of(status.node).map_or(0, |own| own.period);
        if period != self.period.0 {
            self.period = (period, now);
        }
        let (mut before, (_, joined)) = (core::mem::take(&mut self.losses), self.period);
        let lost = status.with(Standing::Lost);
        for victim in lost.filter(|victim| self.settings.fenceable.contains(&victim.node)) {
            let known = before.remove(&victim.node).filter(|loss| loss.period == victim.period);
            let restart = if victim.is_restarting { self.settings.token } else { Duration::ZERO };
            let mut loss = known.unwrap_or(Loss {
                period: victim.period,
                was_seen: victim.incarnation != 0,
                noticed: now + restart,
                joined: None,
                not_before: now,
                phase: self.first_phase(),
            });
            // A node that joins again and again must not put the fencing off for ever.
            loss.joined = match loss.joined.filter(|_| status.quorate) {
                Some((at, joins)) if at == joined || joins >= status.nodes.len() => {
                    Some((at, joins))
                }
                Some((_, joins)) => Some((joined, joins + 1)),
                None => (period != victim.period).then_some((joined, 1)),
            };
            self.losses.insert(victim.node, loss);
        }
    }

    fn begin(&mut self, now: Instant, victim: &NodeFencing) -> Option<Action> {
        if !self.is_due(now, self.losses.get(&victim.node)?) {
            return None;
        }
        let decision = Decision::automatic(*victim, self.settings.pair.is_none());
        let loss = self.losses.get_mut(&victim.node)?;
        let (phase, action) = match loss.phase {
            Phase::Unreached(since) => {
                (Phase::Probing(since.unwrap_or(now)), Action::Probe(decision))
            }
            Phase::Ready => (Phase::Fencing, Action::Fence(decision)),
            Phase::Probing(_) | Phase::Fencing => return None,
        };
        loss.phase = phase;
        Some(action)
    }

    /// Whether a lost node has had all its time to return.
    fn is_due(&self, now: Instant, loss: &Loss) -> bool {
        let Settings { after_loss, after_join, pair, .. } = self.settings;
        let has_passed = |since: Instant, delay| now >= since && now.since(since) >= delay;
        if now < loss.not_before || !has_passed(loss.noticed, after_loss) {
            return false;
        }
        // One of two nodes needs no quorum, but it must have lost the other one: a node that starts
        // alone may be the one that was fenced.
        if pair.is_some() && loss.was_seen {
            return true;
        }
        let Some(quorate) = self.quorate_since else { return false };
        let short = SHORT_GRACE.min(after_join);
        let (since, grace) = match loss.joined {
            // "Never" is about nodes that are absent when the cluster forms.
            Some((at, _)) if after_join == Duration::MAX && loss.noticed > quorate + short => {
                (at, short)
            }
            Some((at, _)) => (at.max(quorate), after_join),
            None if self.has_lost_quorum => (quorate, short),
            None => (quorate, Duration::ZERO),
        };
        has_passed(quorate, after_loss) && has_passed(since, grace)
    }

    /// Names the unknown nodes when they have had time to join (FR-08).
    fn settle(&self, now: Instant, status: &FencingStatus) -> Option<Action> {
        let since = self.quorate_since.filter(|_| !status.is_settled)?.max(self.period.1);
        let Settings { fences_unknown, fenceable, after_join, .. } = &self.settings;
        let counts = |node: &NodeId| self.is_start && *fences_unknown && fenceable.contains(node);
        let unknown: Vec<_> =
            status.with(Standing::Unknown).map(|it| it.node).filter(counts).collect();
        (unknown.is_empty() || now.since(since) >= *after_join).then_some(Action::Settle(unknown))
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

#[cfg(test)]
mod tests;
