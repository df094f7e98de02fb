//! Combines all parts of the replicated state of a node.

use crate::{
    announcements::Announcements,
    barriers::Barriers,
    client::{ClientError, ClientRequest},
    fencing::{FenceStep, Fencing, Persistence, Standing, ViewHistory},
    groups::Groups,
    locks::{FencingFacts, ForeignGrant, LockName, LockRules, Locks, Return},
    message::{Message, Snapshots},
    output::{Outbox, Output, Session, ViewInfo},
    pauses::Pauses,
    ports::Ports,
    sync::{Sync, SyncRound},
};
use bytes::Bytes;
use cman_types::{Epoch, FeatureLevel, Instant, MemberId};
use cman_wire::field::read_all;
use core::time::Duration;

/// The replicated state of one incarnation of a node. Call `on_*`, then [`Self::poll`] until it
/// returns nothing; call [`Self::on_timeout`] at [`Self::due`].
///
/// The state of each service depends only on views and delivered messages. So members that deliver
/// the same messages have the same state (G-02). The module of a service has the queries for it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ReplicatedState {
    announcements: Announcements,
    pub(crate) barriers: Barriers,
    pub(crate) fencing: Fencing,
    pub(crate) groups: Groups,
    pub(crate) locks: Locks,
    pub(crate) pauses: Pauses,
    pub(crate) ports: Ports,
    pub(crate) sync: Sync,
    base_token: Duration,
    pub(crate) persistence: Persistence,
    pub(crate) view_history: ViewHistory,
    /// Those of the view.
    epoch: Epoch,
    level: FeatureLevel,
    pub(crate) out: Outbox,
}

impl ReplicatedState {
    /// Creates the services of `me`, before its first view. `sync_time_max` is the time that a
    /// member has for its snapshot before the coordinator removes it: the token.
    #[must_use]
    pub fn new(me: MemberId, sync_time_max: Duration) -> Self {
        Self {
            announcements: Announcements::default(),
            barriers: Barriers::new(me.node),
            fencing: Fencing::new(me.node),
            groups: Groups::new(me.node),
            locks: Locks::new(me.node),
            pauses: Pauses::default(),
            ports: Ports::new(me.node),
            sync: Sync::new(me, sync_time_max),
            base_token: sync_time_max,
            persistence: Persistence::default(),
            view_history: ViewHistory::default(),
            epoch: Epoch(0),
            level: FeatureLevel::BASE,
            out: Outbox::default(),
        }
    }

    /// Sets the token without a maintenance, and the one in force, which limits a sync.
    pub const fn set_tokens(&mut self, base: Duration, in_force: Duration) {
        (self.base_token, self.sync.time_max) = (base, in_force);
    }

    /// Sets what the configuration in force says about locks.
    pub fn set_lock_rules(&mut self, rules: LockRules) {
        self.locks.set_rules(rules);
        self.follow_fencing();
    }

    /// Holds the lock of a unit that a former daemon has left running, until a keeper sweeps it.
    /// Call it before the first view (LK-07).
    pub fn inherit_lock(&mut self, name: LockName) {
        self.locks.inherit(name);
    }

    /// Sets the wall clock, which the tokens of locks follow (LK-14).
    pub const fn set_wall_clock(&mut self, now: Instant, seconds: u64) {
        self.locks.token_floor.set_clock(now, seconds);
    }

    /// Sets whether the members of the next view share a node with every earlier quorum (LK-14).
    pub const fn set_is_majority(&mut self, is_majority: bool) {
        self.locks.token_floor.is_majority = is_majority;
    }

    /// Asks the holders of this node to release, and grants no more locks here (LK-09).
    pub fn hand_over_locks(&mut self) {
        self.locks.hand_over(&mut self.out);
    }

    /// Gives the other members a notice, or withdraws it (LK-16, LK-17).
    pub fn set_departure_notice(&mut self, notice: crate::locks::DepartureNotice, is_given: bool) {
        self.locks.set_notice(notice, is_given, &mut self.out);
    }

    /// The members that are leaving, or want to.
    #[must_use]
    pub fn departures(&self) -> crate::locks::Departures {
        self.locks.departures()
    }

    /// Sets whether the members of the next view are no majority without the quorum device.
    pub const fn set_needs_device(&mut self, needs_device: bool) {
        self.fencing.guard_waits.needs_device = needs_device;
    }

    /// Handles the time and the lease of this node. Call it before and after each input of the
    /// node, when the services have the view to which the lease belongs.
    pub fn on_lease(&mut self, now: Instant, lease_end: Instant) {
        self.fencing.now = now;
        if now < lease_end && !self.is_syncing() {
            self.view_history.quorate_in = self.epoch;
        }
        let synced_view = (!self.is_syncing()).then_some(self.epoch);
        self.locks.takeovers.on_lease(now, lease_end, synced_view);
        if self.fencing.guard_waits.on_lease(now, now < lease_end) {
            self.follow_fencing();
        }
        self.locks.advance(now, lease_end, &mut self.out);
    }

    /// Follows a change of the fencing record. The locks learn which absent nodes may still write
    /// (LK-05), or run a unit (LK-12).
    pub(crate) fn follow_fencing(&mut self) {
        self.fencing.assert_invariants();
        self.persistence.schedule_write();
        self.fencing.update_guard_waits();
        if !self.has_memory() {
            self.fencing.answer_withdrawals(&mut self.out);
        }
        let is_open = |node: &_| match self.fencing_of(*node).standing {
            Standing::Lost => true,
            Standing::Unknown => !self.is_fencing_settled(),
            Standing::Left => self.fencing.guard_waits.waits_for(*node),
            Standing::Member | Standing::Fenced => false,
        };
        let unfenced = self.locks.fenced_nodes().filter(is_open).collect();
        let may_hold = |node: &_| {
            !matches!(self.fencing_of(*node).standing, Standing::Member | Standing::Left)
        };
        let holders = self.locks.working_nodes().filter(may_hold).collect();
        self.locks.set_absent(
            FencingFacts { unfenced, writers: self.writers(), lacks_storage: self.lacks_storage() },
            &holders,
            !self.is_syncing() && self.level >= FeatureLevel::LOCKS && !self.awaits_trust(),
        );
    }

    /// Handles a new view, after all messages of the previous one were delivered.
    pub fn on_view(&mut self, now: Instant, info: &ViewInfo<'_>) {
        // A sync ends without effect. Its held operations are applied before the loss of their
        // senders, but only those of this node's class: the other classes apply theirs (G-25).
        for (sender, payload) in self.sync.round.take().into_iter().flat_map(|round| round.held) {
            self.on_deliver(sender, payload);
        }
        let is_left_out = self.sync.is_left_out_by(info.view);
        let (kept, any_lost) = self.sync.on_view(info);
        self.locks.on_view(now, info.view.id.epoch, &kept, any_lost || is_left_out);
        self.groups.on_nodes_lost(&kept, &mut self.out);
        self.ports.on_nodes_lost(&kept);
        self.pauses.on_view(&kept, &mut self.out);
        self.barriers.on_view(&kept, any_lost, &mut self.out);
        self.persistence.on_view(info.view.id.epoch);
        self.fencing.on_view(now, info, kept.len() < info.view.members.len());
        self.announcements.on_nodes_lost(&kept, &mut self.out);
        self.locks.token_floor.on_view(info.view, self.locks.me);
        (self.epoch, self.level) = (info.view.id.epoch, info.level);
        let view = info.view.id;
        if self.sync.start(now, view) {
            let snapshots = Snapshots {
                view,
                barriers: self.barriers.snapshot(),
                fencing: self.fencing.snapshot(),
                groups: self.groups.snapshot(),
                ports: self.ports.snapshot(),
                announcement: self.announcements.own.clone(),
                locks: self.locks.snapshot(),
                view_history: self.view_history_for_sync(),
                memory: self.has_memory().then(|| self.memory()),
                issued_tokens: self.locks.issued_tokens.clone(),
                aged_grants: self.locks.takeovers.snapshot(now),
            };
            self.out.multicast(&Message::Snapshots(Box::new(snapshots)));
        } else {
            self.barriers.on_all_synced(kept.len(), &mut self.out);
            self.out.push(Output::Synced { view });
        }
        self.follow_fencing();
        debug_assert!(self.stale_entries().next().is_none(), "groups list members of the view");
    }

    /// Handles a message that was delivered in order in the current view. Malformed and unknown
    /// ones are ignored (G-08). The sender of malformed snapshots runs into the deadline (G-24).
    pub fn on_deliver(&mut self, sender: MemberId, payload: Bytes) {
        let Ok(message) = read_all(&payload) else { return };
        let (node, out) = (sender.node, &mut self.out);
        match message {
            Message::Snapshots(snapshots) => self.on_snapshots(sender, *snapshots),
            _ if self.sync.round.is_some() => self.sync.hold(sender, payload),
            _ if !self.sync.is_synced(&sender) => {}
            Message::Announcement(it) => self.announcements.set(node, payload.slice_ref(it.0), out),
            Message::Barrier(op) => self.barriers.on_operation(node, op, out),
            Message::Fence(op) => {
                if matches!(op.request.step, FenceStep::Guarded { .. }) {
                    self.persistence.on_report();
                }
                self.fencing.on_operation(sender, op, out);
                self.follow_fencing();
            }
            Message::Memory(op) => self.on_memory_operation(node, op),
            Message::Lock(op) => self.locks.on_operation(node, op, out),
            Message::Group(op) => self.groups.on_operation(sender, op, &payload, out),
            Message::Pauses(channels) => self.pauses.set(node, channels, out),
            Message::Port(op) => self.ports.on_operation(node, op, &payload, out),
        }
    }

    /// Handles the snapshots of a member. With the last ones, all services adopt them (G-22).
    fn on_snapshots(&mut self, sender: MemberId, snapshots: Snapshots) {
        let Some(ended) = self.sync.on_snapshots(sender, snapshots, &mut self.out) else { return };
        let SyncRound { view, snapshots: all, held, .. } = ended;
        self.groups.on_synced(&all, &mut self.out);
        self.ports.on_synced(&all, &mut self.out);
        self.barriers.on_synced(&all);
        self.barriers.on_all_synced(all.len(), &mut self.out);
        self.announcements.on_synced(&all, &mut self.out);
        self.locks.on_synced(&all);
        let missed_grants = self.locks.takeovers.missed_grants(self.locks.me, &all);
        let has_missed_quorum = self.locks.takeovers.has_missed_quorum(&all);
        let known_fencing = self.fenced(self.locks.me).map(|record| record.at);
        self.fencing.on_synced(all);
        self.follow_fencing();
        if has_missed_quorum {
            self.report_return(missed_grants, known_fencing);
        }
        self.out.push(Output::Synced { view });
        for (sender, payload) in held {
            self.on_deliver(sender, payload);
        }
    }

    /// Tells the daemon what the others have done without this node (LK-18, FR-22).
    /// `known_fencing` is the time of the last fencing of which this node knew before the merge.
    fn report_return(&mut self, grants: Vec<ForeignGrant>, known_fencing: Option<u64>) {
        let Locks { me, takeovers, issued_tokens, .. } = &self.locks;
        let last_fencing = self.fenced(*me).cloned();
        // The mark of an earlier fencing stays for as long as the node is a member.
        let is_fencing_new = last_fencing.as_ref().map(|record| record.at) != known_fencing;
        let has_outlived_fencing = is_fencing_new && self.presence(*me).mark.is_some();
        if grants.is_empty() && !has_outlived_fencing {
            return;
        }

        self.out.push(Output::Returned(Box::new(Return {
            epoch: self.epoch,
            contact: takeovers.contact(),
            last_fencing,
            has_outlived_fencing,
            conflicts: takeovers.conflicts(*me, issued_tokens, &grants),
            grants,
        })));
    }

    /// Handles the request of a client.
    ///
    /// # Errors
    /// The service refuses the request. Nothing has changed.
    pub fn on_client(
        &mut self,
        now: Instant,
        session: Session,
        request: ClientRequest,
    ) -> Result<(), ClientError> {
        let may_change_channels = !request.is_message();
        let out = &mut self.out;
        match request {
            ClientRequest::Barrier(it) => self.barriers.on_client(now, session, it, out)?,
            ClientRequest::Fence(it) => self.fencing.on_client(now, session, it, out)?,
            ClientRequest::Group(it) => self.groups.on_client(session, &it, out)?,
            ClientRequest::Lock(it) => self.locks.on_client(now, session, it, out)?,
            ClientRequest::Port(it) => self.ports.on_client(session, &it, out)?,
        }
        if may_change_channels {
            self.update_own_pauses();
        }
        Ok(())
    }

    /// Makes a value of this node known to all members (AN-01). `None` if it is too long.
    pub fn announce(&mut self, value: Bytes) -> Option<()> {
        self.announcements.announce(value, &mut self.out)
    }

    /// Ends the session of a client, and all that it has in any service (G-18).
    pub fn close_session(&mut self, now: Instant, session: Session) {
        self.locks.close_session(now, session, &mut self.out);
        self.groups.close_session(session, &mut self.out);
        self.ports.close_session(session, &mut self.out);
        self.barriers.close_session(session, &mut self.out);
        self.fencing.close_session(session, &mut self.out);
    }

    /// When to call [`Self::on_timeout`]; [`Instant::FAR`] for never.
    #[must_use]
    pub fn due(&self) -> Instant {
        self.sync.due().min(self.barriers.due()).min(self.fencing.due()).min(self.locks.due())
    }

    /// Handles the timers that are due. Call it after all pending input was handled.
    pub fn on_timeout(&mut self, now: Instant) {
        self.sync.on_timeout(now, &mut self.out);
        self.barriers.on_timeout(now, &mut self.out);
        self.fencing.on_timeout(now, self.base_token, &mut self.out);
    }

    /// The next output.
    pub fn poll(&mut self) -> Option<Output> {
        self.out.0.pop_front()
    }

    /// Whether a sync is in progress. Operations delivered meanwhile are held back. If the stream
    /// sends only urgent messages until the end of the sync, there are none (G-23).
    #[must_use]
    pub const fn is_syncing(&self) -> bool {
        self.sync.round.is_some()
    }

    /// The feature level of the view. A service sends only what belongs to it (G-26).
    #[must_use]
    pub const fn feature_level(&self) -> FeatureLevel {
        self.level
    }

    /// The size of the messages that wait for the end of a sync, in bytes.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.sync.round.iter().flat_map(|round| &round.held).map(|(_, it)| it.len()).sum()
    }
}
