//! The entry point of the crate, which passes each input of a node to the parts of the replicated
//! state. These parts are called *services*: groups, ports, barriers, fencing, locks and others.
//!
//! The members of a view have the same state because they apply the same *operations* in the same
//! order. But a new view can bring together members whose states differ. Each of them then
//! multicasts a *snapshot* of its own part of the state, and all adopt the snapshots when the last
//! one has been delivered. This exchange is a *sync*, and other operations are held back during it.
//!
//! The services are mostly independent. The exception is that locks depend on fencing, because work
//! must not start while an absent node may still be running it.

use crate::{
    announcements::Announcements,
    barriers::Barriers,
    client::{ClientError, ClientRequest},
    fencing::{FenceRecord, FenceStep, Fencing, Persistence, Standing},
    groups::Groups,
    locks::{
        DepartureNotice, Departures, FencingFacts, ForeignGrant, LockName, LockRules, Locks, Return,
    },
    message::{Message, Snapshots},
    output::{Outbox, Output, Session, ViewInfo},
    pauses::Pauses,
    ports::Ports,
    sync::{Sync, SyncRound},
};
use bytes::Bytes;
use cman_types::{Epoch, Instant, MemberId, NodeId, ViewId};
use cman_wire::field::{Rest, read_all};
use core::time::Duration;

/// One node's copy of the replicated state, for one run of its daemon.
///
/// After each input, call [`Self::poll`] until it returns nothing. Call [`Self::on_timeout`] at the
/// time that [`Self::due`] returns.
///
/// The state of each service depends only on views and delivered messages. So members that deliver
/// the same messages have the same state (G-02). The queries for a service are in its own module.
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
    /// How long a member may normally be silent. This *token timeout* is longer during a
    /// maintenance.
    base_token: Duration,
    /// Writes the state of fencing to the disk.
    pub(crate) persistence: Persistence,
    /// The last synced view in which this daemon had quorum; 0 if there is none.
    pub(crate) quorate_in: Epoch,
    /// The number of the current view.
    epoch: Epoch,
    pub(crate) out: Outbox,
}

impl ReplicatedState {
    /// Creates the state of the node `me`, before its first view. A member that has not sent its
    /// snapshot within `token_timeout` is evicted.
    #[must_use]
    pub fn new(me: MemberId, token_timeout: Duration) -> Self {
        Self {
            announcements: Announcements::default(),
            barriers: Barriers::new(me.node),
            fencing: Fencing::new(me.node),
            groups: Groups::new(me.node),
            locks: Locks::new(me.node),
            pauses: Pauses::default(),
            ports: Ports::new(me.node),
            sync: Sync::new(me, token_timeout),
            base_token: token_timeout,
            persistence: Persistence::default(),
            quorate_in: Epoch(0),
            epoch: Epoch(0),
            out: Outbox::default(),
        }
    }

    /// Sets the token timeout, which is how long a member may be silent. `base` is its normal
    /// value. The value `in_force` can be longer, as during a maintenance. It is the time
    /// that members have to send their snapshots.
    pub const fn set_tokens(&mut self, base: Duration, in_force: Duration) {
        self.base_token = base;
        self.sync.timeout = in_force;
    }

    /// Sets what the configuration in force says about locks.
    pub fn set_lock_rules(&mut self, rules: LockRules) {
        self.locks.set_rules(rules);
        self.follow_fencing();
    }

    /// Holds the lock of a systemd unit that may still be running from before the daemon restarted,
    /// until a client reports that it has stopped. Call this before the first view (LK-07).
    pub fn inherit_lock(&mut self, name: LockName) {
        self.locks.inherit(name);
    }

    /// Sets the wall clock. It keeps the fencing tokens of locks growing even on a node that has
    /// missed the latest views (LK-14).
    pub const fn set_wall_clock(&mut self, now: Instant, seconds: u64) {
        self.locks.token_floor.set_clock(now, seconds);
    }

    /// Sets whether the members of the next view share a node with every earlier quorum (LK-14).
    /// `has_tie_breaker` says whether a part of the cluster can have quorum without being that.
    pub const fn set_is_majority(&mut self, is_majority: bool, has_tie_breaker: bool) {
        self.locks.token_floor.is_majority = is_majority;
        self.locks.token_floor.has_tie_breaker = has_tie_breaker;
    }

    /// Prepares for leaving the cluster: asks the clients of this node to release their locks, and
    /// grants them no new ones (LK-09).
    pub fn hand_over_locks(&mut self) {
        self.locks.hand_over(&mut self.out);
    }

    /// Publishes or withdraws a notice about the departure of this node, by which nodes avoid
    /// leaving at the same time (LK-16, LK-17).
    pub fn set_departure_notice(&mut self, notice: DepartureNotice, is_given: bool) {
        self.locks.set_notice(notice, is_given, &mut self.out);
    }

    /// The members that are leaving, or want to.
    #[must_use]
    pub fn departures(&self) -> Departures {
        self.locks.departures()
    }

    /// Sets whether the members of the next view are a majority only with the vote of the *quorum
    /// device*, a tie-breaker outside the cluster.
    pub const fn set_needs_device(&mut self, needs_device: bool) {
        self.fencing.guard_waits.needs_device = needs_device;
    }

    /// Passes in the time, and the end of this node's lease, until which it has quorum.
    ///
    /// Call this before and after each input of the node. If the lease belongs to a new view, call
    /// [`Self::on_view`] first.
    pub fn on_lease(&mut self, now: Instant, lease_end: Instant) {
        let is_quorate = now < lease_end;
        let synced_view = if self.is_syncing() { None } else { Some(self.epoch) };

        self.fencing.now = now;
        if is_quorate && let Some(epoch) = synced_view {
            self.quorate_in = epoch;
        }
        self.locks.takeovers.on_lease(now, lease_end, synced_view);

        let have_waits_changed = self.fencing.guard_waits.on_lease(now, is_quorate);
        if have_waits_changed {
            self.follow_fencing();
        }
        self.locks.advance(now, lease_end, &mut self.out);
    }

    /// Updates everything that depends on the state of fencing. Call this whenever that state may
    /// have changed.
    pub(crate) fn follow_fencing(&mut self) {
        self.fencing.assert_invariants();
        self.persistence.schedule_write();
        self.fencing.update_guard_waits();

        // Tell the locks which absent nodes may still be writing (LK-05), or running a unit
        // (LK-12).
        let unfenced =
            self.locks.nodes_needing_fencing().filter(|node| self.awaits_fencing(*node)).collect();
        let possible_holders =
            self.locks.working_nodes().filter(|node| self.is_possible_holder(*node)).collect();
        let facts = FencingFacts {
            unfenced,
            has_lost_node: self.open_fencings().next().is_some(),
            writers: self.writers(),
            lacks_storage: self.lacks_storage(),
        };
        // No lock is granted while the picture may still change: during a sync, or before the
        // members have decided how far to trust what their disks say about absent nodes.
        let view_permits_grants = !self.is_syncing() && !self.awaits_trust();
        self.locks.set_absent(facts, &possible_holders, view_permits_grants);
    }

    /// Whether a node is absent, and cannot be counted as off yet.
    fn awaits_fencing(&self, node: NodeId) -> bool {
        match self.fencing_of(node).standing {
            Standing::Lost => true,
            // No member has seen the node since the cluster started. The members decide once which
            // of those nodes to fence, and these become `Lost`. Nobody waits for a node that is
            // still unknown afterwards, such as one that was added later (FR-08).
            Standing::Unknown => !self.is_fencing_settled(),
            // The node has left cleanly, and need not be fenced. But it may since have restarted,
            // and had quorum through the quorum device, unseen by all members. If that is possible,
            // this node waits for the time in which that node has promised to stop without quorum
            // (FR-14).
            Standing::Left => self.fencing.guard_waits.waits_for(node),
            Standing::Member | Standing::Fenced => false,
        }
    }

    /// Whether a node is absent, and may still be running a unit. That includes a fenced node,
    /// because cutting a node off from its storage ends no process.
    fn is_possible_holder(&self, node: NodeId) -> bool {
        !matches!(self.fencing_of(node).standing, Standing::Member | Standing::Left)
    }

    /// Handles a new view. Call this after all messages of the previous view have been delivered.
    pub fn on_view(&mut self, now: Instant, info: &ViewInfo<'_>) {
        let view = info.view.id;
        self.abort_sync();
        // A member that leaves before the end of a sync has not told what it knows (LK-22).
        if self.sync.has_unsynced_member_missing_from(info.view) {
            self.assume_missed_seizure(view.epoch);
        }
        if self.sync.has_member_that_went_apart(info) {
            self.locks.takeovers.on_node_lost();
        }

        // `kept` are the members that still have the same state as this node. All other nodes are
        // dropped from the services. If they are in the view, their snapshots bring them back.
        let is_any_left_out = self.sync.has_member_missing_from(info.view);
        let (kept, any_lost) = self.sync.on_view(info);
        let has_newcomers = kept.len() < info.view.members.len();

        // `any_lost` covers only the nodes that had the same state as this one. But a member that
        // drops out may have held locks even if its snapshot was never adopted here.
        self.locks.on_view(now, view.epoch, &kept, any_lost || is_any_left_out, &mut self.out);
        self.groups.on_nodes_lost(&kept, &mut self.out);
        self.ports.on_nodes_lost(&kept);
        self.pauses.on_view(&kept, &mut self.out);
        self.barriers.on_view(&kept, any_lost, &mut self.out);
        self.persistence.on_view(view.epoch);
        self.fencing.on_view(now, info, has_newcomers);
        self.announcements.on_nodes_lost(&kept, &mut self.out);
        self.locks.token_floor.on_view(info.view, self.locks.me);
        self.epoch = view.epoch;

        if self.sync.start_if_needed(now, view) {
            let snapshots = self.snapshots(now, view);
            self.out.multicast(&Message::Snapshots(Box::new(snapshots)));
        } else {
            self.barriers.on_all_synced(kept.len(), &mut self.out);
            self.out.push(Output::Synced { view });
        }
        self.follow_fencing();
        debug_assert!(self.stale_entries().next().is_none(), "groups list members of the view");
    }

    /// Discards the snapshots of a sync whose view has ended, and applies the operations that it
    /// held back. Only those of members with the same state as this node take effect here. The
    /// others take effect on the members that share the state of their senders (G-25).
    fn abort_sync(&mut self) {
        let Some(round) = self.sync.round.take() else { return };
        for (sender, payload) in round.held {
            self.on_deliver(sender, payload);
        }
    }

    /// What this node reports in the sync of `view`.
    fn snapshots(&self, now: Instant, view: ViewId) -> Snapshots {
        Snapshots {
            view,
            barriers: self.barriers.snapshot(),
            fencing: self.fencing.snapshot(),
            groups: self.groups.snapshot(),
            ports: self.ports.snapshot(),
            announcement: self.announcements.own.clone(),
            locks: self.locks.snapshot(),
            quorate_in: self.quorate_in,
            memory: self.memory(),
            issued_tokens: self.locks.issued_tokens.clone(),
            aged_grants: self.locks.takeovers.snapshot(now),
        }
    }

    /// Handles a message that has been delivered in the current view.
    ///
    /// A malformed or unknown message is ignored (G-08). If it was meant to be a snapshot, its
    /// sender is evicted at the deadline of the sync (G-24).
    pub fn on_deliver(&mut self, sender: MemberId, payload: Bytes) {
        let Ok(message) = read_all(&payload) else { return };
        let node = sender.node;
        let out = &mut self.out;

        match message {
            Message::Snapshots(snapshots) => self.on_snapshots(sender, *snapshots),
            _ if self.sync.round.is_some() => self.sync.hold(sender, payload),
            // This message was held back by a sync that was then aborted. The state of its sender
            // was never adopted here, so there is nothing to apply it to.
            _ if !self.sync.is_synced(&sender) => {}
            Message::Announcement(Rest(value)) => {
                self.announcements.set(node, payload.slice_ref(value), out);
            }
            Message::Barrier(op) => self.barriers.on_operation(node, op, out),
            Message::Fence(op) => {
                // A node's *guard* gives or withdraws its promise to stop that node's work without
                // quorum. All members have to store that on their disks (FR-18).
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

    /// Handles the snapshots of one member. If it was the last member, the sync ends, and all
    /// services adopt the snapshots of all members (G-22).
    fn on_snapshots(&mut self, sender: MemberId, snapshots: Snapshots) {
        let Some(ended) = self.sync.on_snapshots(sender, snapshots, &mut self.out) else { return };
        let SyncRound { view, snapshots: all, held, .. } = ended;

        self.groups.on_synced(&all, &mut self.out);
        self.ports.on_synced(&all, &mut self.out);
        self.barriers.on_synced(&all);
        self.barriers.on_all_synced(all.len(), &mut self.out);
        self.announcements.on_synced(&all, &mut self.out);
        self.locks.on_synced(&all);

        // If this node has been away, find out what has happened meanwhile. What it knew of its own
        // fencing must be read before the fencing records of the members are combined.
        let missed_grants = self.locks.takeovers.missed_grants(self.locks.me, &all);
        let has_missed_quorum = self.locks.takeovers.has_missed_quorum(&all);
        let known_fencing = self.fenced(self.locks.me).cloned();
        self.fencing.on_synced(all);
        self.follow_fencing();
        self.follow_missed_seizure(self.epoch);
        if has_missed_quorum {
            self.report_return(missed_grants, known_fencing.as_ref());
        }

        self.out.push(Output::Synced { view });
        for (sender, payload) in held {
            self.on_deliver(sender, payload);
        }
    }

    /// Tells the daemon if the others have granted locks or fenced this node while it was away.
    /// Work that is still running here may then be running elsewhere too (LK-18, FR-22).
    ///
    /// `known` is this node's last fencing, as it was known before the sync.
    fn report_return(&mut self, grants: Vec<ForeignGrant>, known: Option<&FenceRecord>) {
        let Locks { me, takeovers, issued_tokens, .. } = &self.locks;
        let last_fencing = self.fenced(*me).cloned();

        // A member that has been fenced and is still running is marked. But the mark stays for as
        // long as the node is a member, so it may be from an old fencing, of which the daemon
        // knows. And if this node has had quorum in a view that its fencers never saw, its present
        // work is younger than the fencing.
        let identity = |record: &FenceRecord| (record.seen_in, record.at);
        let is_fencing_new = last_fencing.as_ref().is_some_and(|record| {
            Some(identity(record)) != known.map(identity)
                && record.seen_in >= takeovers.contact().epoch
        });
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

    /// Handles the request of a client. If the request is refused, nothing has changed.
    pub fn on_client(
        &mut self,
        now: Instant,
        session: Session,
        request: ClientRequest,
    ) -> Result<(), ClientError> {
        let is_message = request.is_message();
        let out = &mut self.out;
        match request {
            ClientRequest::Barrier(request) => {
                self.barriers.on_client(now, session, request, out)?
            }
            ClientRequest::Fence(request) => self.fencing.on_client(now, session, request, out)?,
            ClientRequest::Group(request) => self.groups.on_client(session, &request, out)?,
            ClientRequest::Lock(request) => self.locks.on_client(now, session, request, out)?,
            ClientRequest::Port(request) => self.ports.on_client(session, &request, out)?,
        }

        // The groups and ports of a client that reads too slowly are paused. Any request except a
        // plain message may have changed which groups and ports those are.
        if !is_message {
            self.update_own_pauses();
        }
        Ok(())
    }

    /// Replaces the value that this node publishes to all members (AN-01). Returns `None` if the
    /// value is too long.
    pub fn announce(&mut self, value: Bytes) -> Option<()> {
        self.announcements.announce(value, &mut self.out)
    }

    /// Cleans up after a client that has disconnected, in every service (G-18).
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

    /// Returns the next output that the caller has to handle.
    pub fn poll(&mut self) -> Option<Output> {
        self.out.0.pop_front()
    }

    /// Whether a sync is in progress. Meanwhile, the caller should send only urgent messages. Any
    /// other operation that is delivered has to be held in memory until the sync ends (G-23).
    #[must_use]
    pub const fn is_syncing(&self) -> bool {
        self.sync.round.is_some()
    }

    /// The size of the messages that wait for the end of a sync, in bytes.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        let Some(round) = &self.sync.round else { return 0 };
        round.held.iter().map(|(_, payload)| payload.len()).sum()
    }
}
