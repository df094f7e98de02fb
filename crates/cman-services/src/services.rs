//! Combines all services of a node.

use crate::{
    announcements::Announcements,
    barriers::{BarrierRegistration, Barriers},
    client::{ClientError, ClientRequest},
    fencing::{FenceRecord, FenceWork, Fencing},
    groups::Groups,
    message::{Message, Snapshots},
    output::{Output, Session, ViewInfo},
    ports::{PortSet, Ports},
    service::Service,
    sync::{Operation, Sync},
};
use bytes::Bytes;
use cman_types::{BarrierName, GroupName, Instant, MemberId, NodeId, Process, ViewId};
use cman_wire::field::{Rest, read_all};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

/// The replicated services of one incarnation of a node. Call `on_*`, then [`Self::poll`] until it
/// returns nothing; call [`Self::on_timeout`] at [`Self::due`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Services {
    announcements: Announcements,
    barriers: Barriers,
    fencing: Fencing,
    groups: Groups,
    ports: Ports,
    sync: Sync,
    out: VecDeque<Output>,
}

impl Services {
    /// Creates the services of `me`, before its first view. `sync_time_max` is the time that a
    /// member has for its snapshot before the coordinator removes it: the token.
    #[must_use]
    pub fn new(me: MemberId, sync_time_max: Duration) -> Self {
        Self {
            announcements: Announcements::new(me),
            barriers: Barriers::new(me),
            fencing: Fencing::new(me),
            groups: Groups::new(me),
            ports: Ports::new(me),
            sync: Sync::new(me, sync_time_max),
            out: VecDeque::new(),
        }
    }

    /// Sets the time that a member has for its snapshot, from the next sync on.
    pub const fn set_sync_time_max(&mut self, time: Duration) {
        self.sync.set_time_max(time);
    }

    /// Handles a new view, after all messages of the previous one were delivered.
    pub fn on_view(&mut self, now: Instant, info: &ViewInfo<'_>) {
        // Messages of the old view are applied before the loss of their senders (G-25).
        for Operation { sender, payload } in self.sync.abort() {
            self.on_deliver(sender, payload);
        }
        self.sync.retain_synced(info);
        let kept = self.sync.synced_nodes();
        self.groups.on_nodes_lost(&kept, &mut self.out);
        self.ports.on_nodes_lost(&kept, &mut self.out);
        self.barriers.on_nodes_lost(&kept, &mut self.out);
        self.fencing.on_view(info);
        self.announcements.on_nodes_lost(&kept, &mut self.out);
        if self.sync.is_complete() {
            self.barriers.on_all_synced(&kept, &mut self.out);
            self.out.push_back(Output::Synced { view: info.view.id });
        } else {
            self.start_sync(now, info.view.id);
        }
        debug_assert!(self.stale_entries().next().is_none(), "groups list members of the view");
    }

    /// Sends this node's snapshots in front of everything else that waits (G-21).
    fn start_sync(&mut self, now: Instant, view: ViewId) {
        self.sync.start(now, view);
        let snapshots = Snapshots {
            view,
            barriers: self.barriers.snapshot(),
            fencing: self.fencing.snapshot(),
            groups: self.groups.snapshot(),
            ports: self.ports.snapshot(),
            announcement: self.announcements.snapshot(),
        };
        let message = Message::Snapshots(Box::new(snapshots), Rest(&[]));
        self.out.push_back(Output::Multicast {
            payload: message.to_bytes(),
            safe: false,
            urgent: true,
        });
    }

    /// Handles a message that was delivered in order in the current view. Malformed ones are
    /// ignored (G-08); the sender of malformed snapshots runs into the deadline (G-24).
    pub fn on_deliver(&mut self, sender: MemberId, payload: Bytes) {
        match read_all(&payload) {
            Ok(Message::Snapshots(snapshots, _)) => self.on_snapshots(sender, *snapshots),
            Ok(_) if self.sync.is_under_way() => self.sync.hold(Operation { sender, payload }),
            Ok(message) if self.sync.is_synced(&sender) => self.apply(sender, message, &payload),
            _ => {}
        }
    }

    /// Handles the snapshots of a member.
    fn on_snapshots(&mut self, sender: MemberId, snapshots: Snapshots) {
        let Some(ended) = self.sync.on_snapshots(sender, snapshots) else { return };
        let (mut groups, mut ports) = (BTreeMap::new(), BTreeMap::new());
        let (mut barriers, mut fencing) = (BTreeMap::new(), BTreeMap::new());
        let mut announcements = BTreeMap::new();
        for (member, snapshots) in ended.snapshots {
            announcements.insert(member.node, snapshots.announcement);
            barriers.insert(member.node, snapshots.barriers);
            fencing.insert(member.node, snapshots.fencing);
            groups.insert(member.node, snapshots.groups);
            ports.insert(member.node, snapshots.ports);
        }
        self.groups.on_synced(groups, &mut self.out);
        self.ports.on_synced(ports, &mut self.out);
        self.barriers.on_synced(barriers, &mut self.out);
        self.fencing.on_synced(fencing, &mut self.out);
        self.barriers.on_all_synced(&self.sync.synced_nodes(), &mut self.out);
        self.announcements.on_synced(announcements, &mut self.out);
        self.out.push_back(Output::Synced { view: ended.view });
        for Operation { sender, payload } in ended.held {
            self.on_deliver(sender, payload);
        }
    }

    fn apply(&mut self, sender: MemberId, message: Message<'_>, payload: &Bytes) {
        let out = &mut self.out;
        match message {
            Message::Announcement(op) => self.announcements.on_operation(sender, op, payload, out),
            Message::Barrier(op) => self.barriers.on_operation(sender, op, payload, out),
            Message::Fence(op) => self.fencing.on_operation(sender, op, payload, out),
            Message::Group(op) => self.groups.on_operation(sender, op, payload, out),
            Message::Port(op) => self.ports.on_operation(sender, op, payload, out),
            Message::Snapshots(..) => {}
        }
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
        match request {
            ClientRequest::Barrier(request) => {
                self.barriers.on_client(now, session, request, &mut self.out)?;
            }
            ClientRequest::Fence(request) => {
                self.fencing.on_client(session, request, &mut self.out)?;
            }
            ClientRequest::Group(request) => {
                self.groups.on_client(session, request, &mut self.out)?;
            }
            ClientRequest::Port(request) => {
                self.ports.on_client(session, request, &mut self.out)?;
            }
        }
        Ok(())
    }

    /// Makes a value of this node known to all members (AN-01). `None` if it is too long.
    pub fn announce(&mut self, value: Bytes) -> Option<()> {
        self.announcements.announce(value, &mut self.out)
    }

    /// Ends the session of a client: its groups report a dead process (G-18), and its port is
    /// closed (PT-05).
    pub fn close_session(&mut self, session: Session) {
        self.groups.close_session(session, &mut self.out);
        self.ports.close_session(session, &mut self.out);
        self.barriers.close_session(session, &mut self.out);
        self.fencing.close_session(session, &mut self.out);
    }

    /// When to call [`Self::on_timeout`]; [`Instant::FAR`] for never.
    #[must_use]
    pub fn due(&self) -> Instant {
        self.sync.due().min(self.barriers.due())
    }

    /// Handles the timers that are due. Call it after all pending input was handled.
    pub fn on_timeout(&mut self, now: Instant) {
        self.sync.on_timeout(now, &mut self.out);
        self.barriers.on_timeout(now, &mut self.out);
    }

    /// The next output.
    pub fn poll(&mut self) -> Option<Output> {
        self.out.pop_front()
    }

    /// Whether a sync is in progress. Operations delivered meanwhile are held back. If the stream
    /// sends only urgent messages until the end of the sync, there are none (G-26).
    #[must_use]
    pub const fn is_syncing(&self) -> bool {
        self.sync.is_under_way()
    }

    /// The size of the messages that wait for the end of a sync, in bytes.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.sync.held_bytes()
    }

    /// The members of any group, sorted, as of the last delivered message (G-16).
    #[must_use]
    pub fn members(&self, group: &GroupName) -> &[Process] {
        self.groups.members(group)
    }

    /// All groups with members.
    pub fn groups(&self) -> impl Iterator<Item = (&GroupName, &[Process])> {
        self.groups.all()
    }

    /// The bound ports of a node, as of the last delivered message. `None` if the node is not a
    /// member of the view or its snapshot has not arrived.
    #[must_use]
    pub fn ports(&self, node: NodeId) -> Option<&PortSet> {
        self.ports.of(node)
    }

    /// The bound ports of all nodes for which they are known.
    pub fn all_ports(&self) -> impl Iterator<Item = (NodeId, &PortSet)> {
        self.ports.all()
    }

    /// Whether a client of this node has bound the port. Unlike in [`Self::ports`], this is true as
    /// soon as the request is accepted.
    #[must_use]
    pub fn is_bound_here(&self, port: u8) -> bool {
        self.ports.is_bound_here(port)
    }

    /// All barrier registrations by name and node, as of the last delivered message.
    pub fn barriers(&self) -> impl Iterator<Item = (&BarrierName, NodeId, BarrierRegistration)> {
        self.barriers.all().map(|(name, node, registration)| (name, node, *registration))
    }

    /// The last reported fencing of a node.
    #[must_use]
    pub fn fenced(&self, node: NodeId) -> Option<&FenceRecord> {
        self.fencing.of(node)
    }

    /// The last reported fencings of all nodes.
    pub fn all_fenced(&self) -> impl Iterator<Item = (NodeId, &FenceRecord)> {
        self.fencing.all()
    }

    /// The milliseconds within which a guard resets the machine of a node that lost its quorum.
    #[must_use]
    pub fn guard_of(&self, node: NodeId) -> Option<u32> {
        self.fencing.guard_of(node)
    }

    /// What the members do about a node that has to be fenced.
    #[must_use]
    pub fn open_fencing(&self, node: NodeId) -> Option<&FenceWork> {
        self.fencing.open_for(node)
    }

    /// The last failure of the open fencing of a node, also while another attempt runs.
    #[must_use]
    pub fn fencing_failure(&self, node: NodeId) -> Option<&FenceWork> {
        self.fencing.failure_of(node)
    }

    /// The nodes that have to be fenced.
    pub fn open_fencings(&self) -> impl Iterator<Item = (NodeId, &FenceWork)> {
        self.fencing.open()
    }

    /// Group members on nodes that are not synchronized members of the view; always empty (G-03).
    /// For checkers.
    pub fn stale_entries(&self) -> impl Iterator<Item = (&GroupName, Process)> {
        let all = self.groups();
        let each = all.flat_map(|(name, members)| members.iter().map(move |&one| (name, one)));
        each.filter(|(_, one)| !self.sync.is_synced_member(one.node))
    }
}
