//! The coordinator's part: assigns sequence numbers and tracks the progress of all members.

use crate::{
    backoff::Backoff,
    records::Added,
    setup::Setup,
    store::Store,
    stream_limits::{CATCH_UP_LAG_TIMEOUTS, FLOW_UPDATE_UNITS, REMINDERS_MAX},
    waits::Waits,
};
use cman_types::Instant;
use cman_wire::frame::{OrderRecord, Run};
use core::time::Duration;
use std::collections::BTreeSet;

/// The state that only the coordinator of a view has.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Sequencer {
    me: u16,
    token: Duration,
    lag_timeout: Duration,
    ack_interval: Duration,
    ack_delay_max: Duration,
    /// Senders with unordered units in order of arrival, and a flag for each member in that list.
    senders_with_units: Vec<u16>,
    is_queued: Vec<bool>,
    members: Vec<Progress>,
    /// Members that held everything at their last acknowledgement. When new units are ordered,
    /// their progress time starts again.
    caught_up: Vec<u16>,
    /// Whether a member made progress since the last call of [`Self::advance`].
    progress_changed: bool,
    stable: u64,
    flow_limit: u64,
    /// When a member may become slow.
    lag_check_due: Instant,
    /// The values of `stable` and `flow_limit` that were announced last, and when.
    announced: (u64, u64),
    announced_at: Instant,
    /// Whether the window has needed the next announcement since then.
    is_awaited: bool,
    /// Repeats the end of the sequence until all members hold it.
    tail: Backoff,
    /// Members that need the last announcement by unicast.
    reminders: BTreeSet<u16>,
}

/// The progress of one member.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Progress {
    /// The member holds everything up to this sequence number.
    held: u64,
    /// When `held` last grew, or when new units were ordered for a member that held everything.
    progress_at: Instant,
    /// The end of the sequence at `goal_set_at`. A member that reaches it gets a new goal, so the
    /// age of the goal shows how far the member is behind.
    goal: u64,
    goal_set_at: Instant,
}

impl Sequencer {
    pub(crate) fn new(now: Instant, setup: &Setup) -> Self {
        let Setup { me, members, token, lag_timeout, heartbeat_interval, .. } = *setup;
        Self {
            me,
            token,
            lag_timeout,
            ack_interval: setup.ack_interval(),
            ack_delay_max: setup.ack_delay_max(),
            senders_with_units: Vec::new(),
            is_queued: vec![false; members],
            members: vec![
                Progress { held: 0, progress_at: now, goal: 0, goal_set_at: now };
                members
            ],
            caught_up: (0..).take(members).collect(),
            progress_changed: true,
            stable: 0,
            flow_limit: 0,
            lag_check_due: Instant::FAR,
            announced: (0, 0),
            announced_at: now,
            is_awaited: false,
            tail: Backoff::new(heartbeat_interval),
            reminders: BTreeSet::new(),
        }
    }

    /// All members hold everything up to this sequence number. It never decreases. R-53o.
    pub(crate) const fn stable(&self) -> u64 {
        self.stable
    }

    /// All members that keep up hold everything up to this sequence number. R-55o.
    pub(crate) const fn flow_limit(&self) -> u64 {
        self.flow_limit
    }

    /// Records that a unit of `sender` arrived.
    pub(crate) fn on_unit(&mut self, sender: u16) {
        if let Some(known @ false) = self.is_queued.get_mut(usize::from(sender)) {
            *known = true;
            self.senders_with_units.push(sender);
        }
    }

    /// Assigns sequence numbers to all units that are contiguous (R-50o). Returns the first number
    /// and the runs.
    pub(crate) fn order(
        &mut self,
        now: Instant,
        store: &mut Store,
        waits: &Waits,
    ) -> Option<(u64, Vec<Run>)> {
        let begin = store.records().end() + 1;
        let mut runs = Vec::new();
        for sender in core::mem::take(&mut self.senders_with_units) {
            if let Some(known) = self.is_queued.get_mut(usize::from(sender)) {
                *known = false;
            }
            let from = store.records().last_ordered(sender) + 1;
            let count = (store.contiguous(sender) + 1).saturating_sub(from);
            if count == 0 {
                continue;
            }
            let run = Run { sender, from, count: u32::try_from(count).unwrap_or(u32::MAX) };
            let first = store.records().end() + 1;
            if store.order(OrderRecord { first, run }) == Added::New {
                runs.push(run);
            } else {
                // The store has no room for more records: the units have to wait.
                self.on_unit(sender);
            }
        }
        if runs.is_empty() {
            return None;
        }
        for member in self.caught_up.drain(..) {
            if let Some(member) = self.members.get_mut(usize::from(member)) {
                member.progress_at = now;
                member.goal_set_at = now;
            }
        }
        self.lag_check_due = self.lag_check_due.min(now + waits.progress());
        self.tail.restart(now, waits.acknowledgements(now));
        Some((begin, runs))
    }

    /// Handles the acknowledgement of a member that holds everything up to `held`.
    pub(crate) fn on_ack(&mut self, now: Instant, from: u16, held: u64, end: u64) {
        let Some(member) = self.members.get_mut(usize::from(from)) else { return };
        if held > end || from == self.me {
            return;
        }
        if held <= member.held {
            // A member repeats its acknowledgement only until it receives that everything is
            // stable.
            self.reminders.insert(from);
            return;
        }
        member.held = held;
        member.progress_at = now;
        if held >= member.goal {
            member.goal = end;
            member.goal_set_at = now;
        }
        self.progress_changed = true;
        if held == end {
            self.caught_up.push(from);
        }
    }

    /// Computes `stable` and `flow_limit` from the progress of all members.
    pub(crate) fn advance(&mut self, now: Instant, store: &Store, waits: &Waits) {
        let (held, end) = (store.held(), store.records().end());
        let alone = self.is_alone();
        if let Some(me) = self.members.get_mut(usize::from(self.me)) {
            self.progress_changed |= alone && me.held < held;
            me.held = me.held.max(held);
        }
        if !self.progress_changed && now < self.lag_check_due {
            return;
        }
        self.progress_changed = false;
        let (mut stable, mut flow, mut lag_check_due) = (end, end, Instant::FAR);
        for member in &self.members {
            stable = stable.min(member.held);
            let until = member.progress_at + waits.progress();
            if member.held < end && now < until {
                flow = flow.min(member.held);
                lag_check_due = lag_check_due.min(until);
            }
        }
        self.stable = self.stable.max(stable);
        self.lag_check_due = lag_check_due;
        // When the repair buffer is full, the senders wait for the slowest member or for its
        // removal.
        if !store.is_overfull() {
            self.flow_limit = self.flow_limit.max(flow);
        }
        self.flow_limit = self.flow_limit.max(self.stable);
        debug_assert!(self.stable <= held, "what the coordinator lacks is not stable");
        debug_assert!(self.flow_limit <= end, "the flow limit is within the sequence");
        if self.stable == end {
            self.tail.stop();
        }
    }

    /// The members to remove: one that made no progress for two tokens, or is ten tokens behind.
    /// With it go all others without progress for a token, because the view change would wait for
    /// them in vain. R-56o.
    pub(crate) fn lagging(&self, now: Instant, store: &Store) -> Vec<u16> {
        let end = store.records().end();
        if self.stable == end {
            return Vec::new();
        }
        let members = (0..).zip(&self.members);
        let behind = members.filter(|(index, member)| *index != self.me && member.held < end);
        let overdue = behind.clone().filter(|(_, member)| {
            now - member.progress_at >= self.lag_timeout
                || now - member.goal_set_at >= self.lag_timeout * CATCH_UP_LAG_TIMEOUTS
        });
        let Some((last, _)) = overdue.min_by_key(|(_, member)| member.held) else {
            return Vec::new();
        };
        let stuck = behind.filter(|(_, member)| now - member.progress_at >= self.token);
        let others = stuck.map(|(index, _)| index).filter(|&index| index != last);
        core::iter::once(last).chain(others).collect()
    }

    /// Extends the progress times after this node was stalled: it must not blame others for what it
    /// did not receive itself.
    pub(crate) fn excuse_stall(&mut self, now: Instant, stall: Duration) {
        for member in &mut self.members {
            member.progress_at = now.min(member.progress_at + stall);
            member.goal_set_at = now.min(member.goal_set_at + stall);
        }
        self.progress_changed = true;
    }

    /// Senders may soon wait for the flow limit, so the next announcement must not be put off.
    pub(crate) const fn on_pressure(&mut self) {
        self.is_awaited = true;
    }

    /// Whether to announce `stable` and `flow_limit` although there is nothing to order: at once if
    /// a safe message waits for it, after a while otherwise, and repeatedly while a member lacks
    /// anything. R-164.
    pub(crate) fn should_announce(&mut self, now: Instant, is_urgent: bool) -> bool {
        let (stable, flow) = self.announced;
        let repeat = self.tail.is_due(now);
        let opened =
            self.flow_limit - flow >= FLOW_UPDATE_UNITS || (is_urgent && self.stable > stable);
        repeat || opened || now >= self.announce_due()
    }

    fn is_alone(&self) -> bool {
        self.members.len() == 1
    }

    fn announce_due(&self) -> Instant {
        if self.announced == (self.stable, self.flow_limit) || self.is_alone() {
            Instant::FAR
        } else if self.is_awaited {
            self.announced_at + self.ack_interval
        } else {
            self.announced_at + self.ack_delay_max
        }
    }

    /// Records that all members were sent the current values.
    pub(crate) fn mark_announced(&mut self, now: Instant) {
        self.announced = (self.stable, self.flow_limit);
        (self.announced_at, self.is_awaited) = (now, false);
        self.reminders.clear();
    }

    /// After repeated announcements, adds the members that still lack something: multicast may not
    /// reach them.
    pub(crate) fn add_reminders(&mut self, end: u64) {
        if self.tail.tries() > 1 {
            let members = (0..).zip(&self.members);
            let behind = members.filter(|(index, member)| *index != self.me && member.held < end);
            self.reminders.extend(behind.map(|(index, _)| index).take(REMINDERS_MAX));
        }
    }

    /// Returns and clears the members that need the last announcement by unicast.
    pub(crate) fn take_reminders(&mut self) -> BTreeSet<u16> {
        core::mem::take(&mut self.reminders)
    }

    /// When there is something to do without input.
    pub(crate) fn due(&self) -> Instant {
        self.lag_check_due.min(self.announce_due()).min(self.tail.due())
    }
}
