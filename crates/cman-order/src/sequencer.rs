//! The coordinator's part of the message stream: it decides the order, and tracks all members.
//!
//! Members send their messages in *units*, one per frame. The coordinator gives each unit a
//! sequence number, and sends that to all in an *order record*. Each member acknowledges how far it
//! *holds* the sequence, which means that it has every unit and record up to there. From the
//! acknowledgements, the coordinator computes two positions, and *announces* them to the members:
//!
//! - `stable` is how far all members hold the sequence. Units up to there can be freed.
//! - `flow_limit` is how far the members that are making progress hold it. Senders may run only a
//!   limited amount, their *window*, ahead of it.
//!
//! Suppose that the sequence ends at 100. n2 has just acknowledged 90, and n3 has been stuck at 40
//! for a second. Then `stable` is 40 and `flow_limit` is 90: n2 sets the pace, and the members keep
//! what n3 lacks. If n3 stays stuck, the coordinator reports it as *lagging*, so that it is
//! evicted.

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
    /// A member that is silent for this long counts as dead.
    token_timeout: Duration,
    /// A member that is stuck for this long is lagging.
    lag_timeout: Duration,
    /// The time between two announcements while a sender may be waiting, and while none is.
    ack_interval: Duration,
    ack_delay_max: Duration,

    /// The senders that have new units, in the order of arrival.
    senders_with_units: Vec<u16>,
    /// For each member, whether it is in `senders_with_units`.
    is_queued: Vec<bool>,

    members: Vec<Progress>,
    /// The members that have acknowledged the whole sequence.
    caught_up: Vec<u16>,
    /// Whether a member has made progress since the last call of [`Self::advance`].
    progress_changed: bool,
    stable: u64,
    flow_limit: u64,
    /// When the next member will count as stuck, unless it makes progress.
    lag_check_due: Instant,

    /// The positions in the last announcement, and its time.
    announced_stable: u64,
    announced_flow_limit: u64,
    announced_at: Instant,
    /// Whether a sender may be waiting for the next announcement.
    is_awaited: bool,
    /// Repeats the announcement, which also tells where the sequence ends, until all members hold
    /// everything. If the last records were lost, nothing else would show that.
    repetition: Backoff,
    /// The members that get the announcement by unicast, because multicast may not reach them.
    reminders: BTreeSet<u16>,
}

/// The progress of one member.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Progress {
    /// The member holds everything up to this sequence number.
    held: u64,
    /// When `held` last grew, or when new units were ordered for a member that held everything.
    progress_at: Instant,
    /// Where the sequence ended at `goal_set_at`. A member that reaches its goal gets a new one, so
    /// the age of the goal shows how far the member is behind in time.
    goal: u64,
    goal_set_at: Instant,
}

impl Sequencer {
    pub(crate) fn new(now: Instant, setup: &Setup) -> Self {
        let Setup { me, members, token, lag_timeout, heartbeat_interval, .. } = *setup;
        Self {
            me,
            token_timeout: token,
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
            announced_stable: 0,
            announced_flow_limit: 0,
            announced_at: now,
            is_awaited: false,
            repetition: Backoff::new(heartbeat_interval),
            reminders: BTreeSet::new(),
        }
    }

    /// All members hold everything up to this sequence number. It never decreases (R-53o).
    pub(crate) const fn stable(&self) -> u64 {
        self.stable
    }

    /// All members that keep up hold everything up to this sequence number (R-55o).
    pub(crate) const fn flow_limit(&self) -> u64 {
        self.flow_limit
    }

    /// Notes that a unit of `sender` arrived.
    pub(crate) fn on_unit(&mut self, sender: u16) {
        if let Some(is_queued) = self.is_queued.get_mut(usize::from(sender))
            && !*is_queued
        {
            *is_queued = true;
            self.senders_with_units.push(sender);
        }
    }

    /// Gives sequence numbers to the new units of each sender, up to its first missing unit
    /// (R-50o). Returns the first of the new numbers, and one run of consecutive units per sender.
    pub(crate) fn order(
        &mut self,
        now: Instant,
        store: &mut Store,
        waits: &Waits,
    ) -> Option<(u64, Vec<Run>)> {
        let begin = store.records().end() + 1;
        let mut runs = Vec::new();
        for sender in core::mem::take(&mut self.senders_with_units) {
            if let Some(is_queued) = self.is_queued.get_mut(usize::from(sender)) {
                *is_queued = false;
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

        // A member that had everything had no chance to make progress. Its timeouts start only now,
        // or it would look stuck after every pause in the traffic.
        for member in self.caught_up.drain(..) {
            if let Some(member) = self.members.get_mut(usize::from(member)) {
                member.progress_at = now;
                member.goal_set_at = now;
            }
        }
        self.lag_check_due = self.lag_check_due.min(now + waits.progress());
        self.repetition.restart(now, waits.acknowledgements(now));
        Some((begin, runs))
    }

    /// Handles the acknowledgement of a member that holds everything up to `held`. The sequence
    /// currently ends at `end`.
    pub(crate) fn on_ack(&mut self, now: Instant, from: u16, held: u64, end: u64) {
        let Some(member) = self.members.get_mut(usize::from(from)) else { return };
        if held > end || from == self.me {
            return;
        }
        if held <= member.held {
            // This is a repetition. A member repeats its acknowledgement until it hears that the
            // position is stable, so the member may have missed the announcement.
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
        let held = store.held();
        let end = store.records().end();
        let is_alone = self.is_alone();
        if let Some(me) = self.members.get_mut(usize::from(self.me)) {
            // The coordinator's own progress matters only if it is alone. Other members cannot be
            // ahead of it, so one of them always determines the positions.
            self.progress_changed |= is_alone && me.held < held;
            me.held = me.held.max(held);
        }

        if !self.progress_changed && now < self.lag_check_due {
            return;
        }
        self.progress_changed = false;

        let mut lowest_held = end;
        let mut lowest_held_keeping_up = end;
        self.lag_check_due = Instant::FAR;
        for member in &self.members {
            lowest_held = lowest_held.min(member.held);
            let stuck_at = member.progress_at + waits.progress();
            if member.held < end && now < stuck_at {
                lowest_held_keeping_up = lowest_held_keeping_up.min(member.held);
                self.lag_check_due = self.lag_check_due.min(stuck_at);
            }
        }

        self.stable = self.stable.max(lowest_held);
        // If there is no room to keep more for a stuck member, the senders have to wait until it
        // catches up or is evicted.
        if !store.is_repair_buffer_full() {
            self.flow_limit = self.flow_limit.max(lowest_held_keeping_up);
        }
        self.flow_limit = self.flow_limit.max(self.stable);

        debug_assert!(self.stable <= held, "what the coordinator lacks is not stable");
        debug_assert!(self.flow_limit <= end, "the flow limit is within the sequence");
        if self.stable == end {
            self.repetition.stop();
        }
    }

    /// Returns the members to evict, the slowest first (R-56o).
    pub(crate) fn lagging(&self, now: Instant, store: &Store) -> Vec<u16> {
        let end = store.records().end();
        if self.stable == end {
            return Vec::new();
        }

        // A member lags if it has been stuck for the lag timeout, or if it only creeps forward and
        // so does not reach its goal.
        let overdue = self.members_behind(end).filter(|(_, member)| {
            now - member.progress_at >= self.lag_timeout
                || now - member.goal_set_at >= self.lag_timeout * CATCH_UP_LAG_TIMEOUTS
        });
        let Some((slowest, _)) = overdue.min_by_key(|(_, member)| member.held) else {
            return Vec::new();
        };

        // Other members that have been stuck for at least a token timeout go too, because the view
        // change would wait for them in vain.
        let mut lagging = vec![slowest];
        for (index, member) in self.members_behind(end) {
            if index != slowest && now - member.progress_at >= self.token_timeout {
                lagging.push(index);
            }
        }
        lagging
    }

    /// The other members that do not hold the sequence up to `end`, with their indexes.
    fn members_behind(&self, end: u64) -> impl Iterator<Item = (u16, &Progress)> {
        let members = (0..).zip(&self.members);
        members.filter(move |(index, member)| *index != self.me && member.held < end)
    }

    /// Gives all members more time after this process has not run for `stall`. It could not read
    /// their acknowledgements meanwhile, which is not their fault.
    pub(crate) fn excuse_stall(&mut self, now: Instant, stall: Duration) {
        for member in &mut self.members {
            member.progress_at = now.min(member.progress_at + stall);
            member.goal_set_at = now.min(member.goal_set_at + stall);
        }
        self.progress_changed = true;
    }

    /// Notes that senders may soon run out of window, so that the next announcement is sent sooner.
    pub(crate) const fn on_pressure(&mut self) {
        self.is_awaited = true;
    }

    /// Whether to send an announcement although there are no new order records. `is_urgent`
    /// means that the members are waiting to deliver a message that has just become stable.
    pub(crate) fn should_announce(&mut self, now: Instant, is_urgent: bool) -> bool {
        let is_repetition_due = self.repetition.is_due(now);
        let opens_windows = self.flow_limit - self.announced_flow_limit >= FLOW_UPDATE_UNITS;
        let releases_message = is_urgent && self.stable > self.announced_stable;
        is_repetition_due || opens_windows || releases_message || now >= self.announce_due()
    }

    fn is_alone(&self) -> bool {
        self.members.len() == 1
    }

    /// When to announce positions that have changed, if nothing makes that urgent.
    fn announce_due(&self) -> Instant {
        let has_news =
            self.stable != self.announced_stable || self.flow_limit != self.announced_flow_limit;
        if !has_news || self.is_alone() {
            Instant::FAR
        } else if self.is_awaited {
            self.announced_at + self.ack_interval
        } else {
            self.announced_at + self.ack_delay_max
        }
    }

    /// Notes that all members were sent the current values.
    pub(crate) fn mark_announced(&mut self, now: Instant) {
        self.announced_stable = self.stable;
        self.announced_flow_limit = self.flow_limit;
        self.announced_at = now;
        self.is_awaited = false;
        self.reminders.clear();
    }

    /// From the second repetition on, also sends the announcement by unicast to the members that
    /// are still behind.
    pub(crate) fn add_reminders(&mut self, end: u64) {
        if self.repetition.tries() > 1 {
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
        self.lag_check_due.min(self.announce_due()).min(self.repetition.due())
    }
}
