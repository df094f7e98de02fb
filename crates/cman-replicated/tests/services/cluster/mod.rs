//! A simulated cluster, in which each node runs a [`ReplicatedState`], and the test takes the place
//! of the membership and ordering protocols.
//!
//! A message passes through three stages. It waits in its node's queue, until [`Cluster::send`]
//! appends it to the *stream* of that node's view. [`Cluster::deliver`] then hands the stream's
//! messages to a member one by one, so members can lag behind each other. [`Cluster::run`] does
//! both until nothing is left.
//!
//! [`Cluster::view`] moves nodes into a new view. Nodes that come from the same view first deliver
//! the same remainder of its stream, as virtual synchrony demands. If the members come from
//! different views, they begin a *sync*, in which each multicasts a *snapshot* of its own state.
//!
//! The harness checks its invariants after every input to a node. `client` checks the events that
//! group members receive, and `history` compares the nodes with each other.

pub(crate) mod client;
pub(crate) mod history;
pub(crate) mod random_nodes;

use bytes::Bytes;
use client::Clients;
use cman_replicated::{
    ClientError, ClientEvent, ClientRequest, GroupError, GroupName, GroupRequest, Output, Process,
    ReplicatedState, Session, ViewInfo, fencing::Votes,
};
use cman_types::{
    Epoch, Incarnation, Instant, Member, MemberId, NodeId, NodeSet, Prng, Salt, View, ViewId,
};
use core::time::Duration;
use history::{Cause, History};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
};

/// The token timeout of the membership protocol, which is also the time that a member has to send
/// its snapshot.
pub(crate) const TOKEN: Duration = Duration::from_secs(2);

/// The first byte of a message that contains a snapshot.
const SNAPSHOT_KIND: u8 = 0;

/// A probability of one half, in the parts per million that [`Prng::chance`] takes.
const HALF: u64 = 500_000;

/// A node writes its memory in one round, and reports that in the next. A change of the replicated
/// state can precede and follow that.
const STORING_ROUNDS: usize = 4;

/// The votes of a cluster in which the members are always a majority.
pub(crate) struct AlwaysMajority;

impl Votes for AlwaysMajority {
    fn is_majority(&self, _: &NodeSet) -> bool {
        true
    }

    fn is_majority_with_witness(&self, _: &NodeSet) -> bool {
        false
    }

    fn is_indispensable(&self, _: &NodeSet) -> bool {
        true
    }

    fn witness_streak(&self) -> Option<u64> {
        None
    }
}

/// A message that has got its position in a stream.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    /// Identifies the message within the whole run.
    pub(crate) number: u64,
    pub(crate) sender: MemberId,
    pub(crate) payload: Bytes,
}

/// A view, and the messages that were sent in it in their agreed order.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) view: View,
    pub(crate) sequence: Vec<Sent>,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: MemberId,
    /// The state under test. Its parts, such as groups and ports, are called *services*.
    pub(crate) services: ReplicatedState,
    pub(crate) clients: Clients,
    /// The messages that wait to be sent.
    pub(crate) queue: VecDeque<Bytes>,
    /// The node's view, as an index into [`Cluster::streams`].
    pub(crate) stream: Option<usize>,
    /// How many messages of that stream the node has delivered.
    pub(crate) delivered: usize,
    /// A mute node sends nothing, but still delivers.
    pub(crate) mute: bool,
    /// The nodes whose eviction this node has demanded as the coordinator.
    pub(crate) evicted: Vec<NodeId>,
    /// The views that the node has reported as synced.
    pub(crate) synced: Vec<ViewId>,
    pub(crate) answers: Vec<Answer>,
}

/// An event that a client has received. The events of groups go to [`Clients`] instead.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) session: Session,
    pub(crate) cause: Cause,
    /// The members of the node's view at that time.
    pub(crate) members: Vec<MemberId>,
    pub(crate) event: ClientEvent,
}

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) now: Instant,
    pub(crate) prng: Prng,
    /// All views that have ever been installed, oldest first.
    pub(crate) streams: Vec<Stream>,
    /// The nodes that are running, by id.
    pub(crate) nodes: BTreeMap<u32, Node>,
    pub(crate) history: History,
    /// Whether a view change may lose undelivered messages of the nodes that it leaves out.
    pub(crate) loses_messages: bool,
    /// Whether nodes send nothing but their snapshots during a sync, so that no receiver has
    /// to hold a message (G-23).
    pub(crate) sends_only_snapshots_in_sync: bool,
    /// The nodes that have left cleanly, for the view that is being installed.
    departed: Vec<NodeId>,
    last_epoch: u64,
    last_incarnation: u64,
    last_message: u64,
}

/// Hashes the barriers, the fencing state and the ports. Groups are compared through their events.
fn hash_of_shared_state(services: &ReplicatedState) -> u64 {
    let mut hasher = DefaultHasher::new();
    for registration in services.barriers() {
        registration.hash(&mut hasher);
    }
    for record in services.all_fenced() {
        record.hash(&mut hasher);
    }
    for fencing in services.open_fencings() {
        fencing.hash(&mut hasher);
    }
    for ports in services.all_ports() {
        ports.hash(&mut hasher);
    }
    hasher.finish()
}

pub(crate) fn node_id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

pub(crate) fn process(node: u32, pid: u32) -> Process {
    Process { node: node_id(node), pid }
}

pub(crate) fn group(name: &str) -> GroupName {
    GroupName::new(name.as_bytes()).unwrap()
}

impl Cluster {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            now: Instant::ZERO + TOKEN,
            prng: Prng::new(seed),
            streams: Vec::new(),
            nodes: BTreeMap::new(),
            history: History::default(),
            loses_messages: false,
            sends_only_snapshots_in_sync: false,
            departed: Vec::new(),
            last_epoch: 0,
            last_incarnation: 0,
            last_message: 0,
        }
    }

    /// Returns a cluster of the nodes 1 to `nodes`, which are in one view and have finished its
    /// sync.
    pub(crate) fn formed(nodes: u32) -> Self {
        let seed = 1;
        let mut cluster = Self::new(seed);
        for id in 1..=nodes {
            cluster.start(id);
        }
        let all: Vec<_> = (1..=nodes).collect();
        cluster.view(&all);
        cluster.run();
        cluster
    }

    /// Starts a new *incarnation* of a node, which is one run of its daemon. It has no view yet.
    pub(crate) fn start(&mut self, id: u32) {
        self.last_incarnation += 1;
        let incarnation = Incarnation(self.last_incarnation);
        let member_id = MemberId { node: node_id(id), incarnation, salt: Salt([7; 16]) };
        let node = Node {
            id: member_id,
            services: ReplicatedState::new(member_id, TOKEN),
            clients: Clients::new(node_id(id)),
            queue: VecDeque::new(),
            stream: None,
            delivered: 0,
            mute: false,
            evicted: Vec::new(),
            synced: Vec::new(),
            answers: Vec::new(),
        };
        self.history.on_start(id);
        assert!(self.nodes.insert(id, node).is_none(), "node {id} is already running");
    }

    /// Kills a node. The others stay in their view until the test gives them a new one.
    pub(crate) fn crash(&mut self, id: u32) {
        self.nodes.remove(&id).unwrap();
    }

    pub(crate) fn node(&mut self, id: u32) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    /// Returns the members of a group, as node `id` knows them.
    pub(crate) fn members(&self, id: u32, name: &str) -> Vec<Process> {
        self.nodes[&id].services.members(&group(name)).to_vec()
    }

    /// Moves these nodes into a new view, whose coordinator is the first of them. All other nodes
    /// stay in their views.
    pub(crate) fn view(&mut self, ids: &[u32]) {
        let old_streams: BTreeMap<u32, Option<usize>> =
            ids.iter().map(|id| (*id, self.nodes[id].stream)).collect();
        self.view_with(ids, |id| {
            // Two nodes that have just started do not come from a common view.
            let comes_along = |other: &&u32| {
                *other == id
                    || (old_streams[id].is_some() && old_streams[*other] == old_streams[id])
            };
            ids.iter().filter(comes_along).map(|id| node_id(*id)).collect()
        });
    }

    /// Like [`Self::view`], but the view says that the `departed` nodes have left cleanly.
    pub(crate) fn view_departed(&mut self, ids: &[u32], departed: &[NodeId]) {
        self.departed = departed.to_vec();
        self.view(ids);
        self.departed.clear();
    }

    /// Like [`Self::view`], but `transitional_of` says which members each node believes to have
    /// come from its previous view.
    pub(crate) fn view_with(&mut self, ids: &[u32], transitional_of: impl Fn(&u32) -> Vec<NodeId>) {
        self.finish_old_streams(ids);

        let view = self.make_view(ids);
        let stream = self.streams.len();
        self.streams.push(Stream { view: view.clone(), sequence: Vec::new() });

        let now = self.now;
        let departed = self.departed.clone();
        for id in ids {
            let transitional = transitional_of(id);
            let info = ViewInfo { view: &view, transitional: &transitional, departed: &departed };
            let node = self.node(*id);
            node.stream = Some(stream);
            node.delivered = 0;
            node.services.on_view(now, &info);
            self.handle_outputs(*id, Cause::View(stream), None);
        }
    }

    fn make_view(&mut self, ids: &[u32]) -> View {
        self.last_epoch += 1;
        let coordinator = self.nodes[&ids[0]].id;
        let id = ViewId { epoch: Epoch(self.last_epoch), coordinator };
        let address = ([127, 0, 0, 1], 5405).into();
        let member = |id: &u32| Member { id: self.nodes[id].id, address };
        let mut members: Vec<_> = ids.iter().map(member).collect();
        members.sort();
        View { id, members }
    }

    /// Prepares these nodes for their next view. Those that come from the same view catch up with
    /// each other, and then deliver the same remainder of that view's stream.
    fn finish_old_streams(&mut self, ids: &[u32]) {
        let mut ids_by_stream: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
        for id in ids {
            if let Some(stream) = self.nodes[id].stream {
                ids_by_stream.entry(stream).or_default().push(*id);
            }
        }

        let next_stream = self.streams.len();
        for (stream, survivors) in ids_by_stream {
            let furthest = survivors.iter().map(|id| self.nodes[id].delivered).max().unwrap();
            let remainder = self.recover_messages(stream, furthest, &survivors);
            for id in &survivors {
                while self.nodes[id].delivered < furthest {
                    self.deliver(*id);
                }
            }
            for id in survivors {
                self.history.on_leaving_view(id, next_stream);
                for sent in &remainder {
                    self.deliver_message(id, stream, sent.clone(), Some(next_stream));
                }
            }
        }
    }

    /// Returns the messages from position `start` on that the `survivors` of a view still deliver.
    ///
    /// If messages may be lost, half of the view changes have a *gap* at a random position, which
    /// stands for a message that no survivor has received. Behind the gap only the survivors' own
    /// messages remain, and they are ordered by their senders.
    fn recover_messages(&mut self, stream: usize, start: usize, survivors: &[u32]) -> Vec<Sent> {
        let mut recovered = self.streams[stream].sequence[start..].to_vec();
        if self.loses_messages && self.prng.chance(HALF) {
            let gap = self.prng.below(recovered.len() as u64 + 1) as usize;
            let mut behind_gap = recovered.split_off(gap);
            behind_gap.retain(|sent| survivors.iter().any(|id| self.nodes[id].id == sent.sender));
            behind_gap.sort_by_key(|sent| sent.sender);
            recovered.extend(behind_gap);
        }
        recovered
    }

    /// Moves the first message of a node's queue into its stream. Returns false if the node has
    /// nothing that it may send.
    pub(crate) fn send(&mut self, id: u32) -> bool {
        let node = self.nodes.get_mut(&id).unwrap();
        let Some(stream) = node.stream else { return false };
        let Some(first) = node.queue.front() else { return false };
        let must_wait_for_sync = self.sends_only_snapshots_in_sync
            && node.services.is_syncing()
            && first.first() != Some(&SNAPSHOT_KIND);
        if node.mute || must_wait_for_sync {
            return false;
        }

        let payload = node.queue.pop_front().unwrap();
        self.last_message += 1;
        let sent = Sent { number: self.last_message, sender: node.id, payload };
        self.streams[stream].sequence.push(sent);
        true
    }

    /// Lets a node deliver the next message of its stream. Returns false if there is none.
    pub(crate) fn deliver(&mut self, id: u32) -> bool {
        let node = &self.nodes[&id];
        let Some(stream) = node.stream else { return false };
        let Some(sent) = self.streams[stream].sequence.get(node.delivered).cloned() else {
            return false;
        };
        self.node(id).delivered += 1;
        self.deliver_message(id, stream, sent, None);
        true
    }

    /// `next_stream` is set if the node delivers the message on its way into that stream's view.
    fn deliver_message(&mut self, id: u32, stream: usize, sent: Sent, next_stream: Option<usize>) {
        self.node(id).services.on_deliver(sent.sender, sent.payload);
        self.handle_outputs(id, Cause::Message(stream, sent.number), next_stream);
    }

    /// Lets the nodes take turns in sending and delivering, until no message is left.
    pub(crate) fn run(&mut self) {
        let ids: Vec<_> = self.nodes.keys().copied().collect();
        self.run_nodes(&ids);
    }

    /// Like [`Self::run`], but node `id` neither sends nor delivers.
    pub(crate) fn run_without(&mut self, id: u32) {
        let ids: Vec<_> = self.nodes.keys().copied().filter(|other| *other != id).collect();
        self.run_nodes(&ids);
    }

    fn run_nodes(&mut self, ids: &[u32]) {
        loop {
            let mut has_progressed = false;
            for id in ids {
                has_progressed |= self.send(*id);
                has_progressed |= self.deliver(*id);
            }
            if !has_progressed {
                break;
            }
        }
    }

    /// Makes a request about a group, and checks that the node was right to accept or refuse it.
    pub(crate) fn request(
        &mut self,
        id: u32,
        session: u64,
        request: GroupRequest,
    ) -> Result<(), GroupError> {
        let now = self.now;
        let node = self.node(id);
        let result = node.services.on_client(now, Session(session), request.clone().into());
        let result = result.map_err(|error| match error {
            ClientError::Group(error) => error,
            error => panic!("{error}"),
        });
        node.clients.on_request(Session(session), request, &result);
        self.handle_outputs(id, Cause::Local, None);
        result
    }

    /// Makes a request about anything but groups. The events for it appear in [`Self::answers`].
    pub(crate) fn request_service(
        &mut self,
        id: u32,
        session: u64,
        request: impl Into<ClientRequest>,
    ) -> Result<(), ClientError> {
        let now = self.now;
        let result = self.node(id).services.on_client(now, Session(session), request.into());
        self.handle_outputs(id, Cause::Local, None);
        result
    }

    /// Takes the events that a node's clients have received, except for those of groups.
    pub(crate) fn answers(&mut self, id: u32) -> Vec<Answer> {
        core::mem::take(&mut self.node(id).answers)
    }

    pub(crate) fn join(
        &mut self,
        id: u32,
        session: u64,
        name: &str,
        pid: u32,
    ) -> Result<(), GroupError> {
        self.request(id, session, GroupRequest::Join { group: group(name), pid })
    }

    pub(crate) fn leave(&mut self, id: u32, session: u64, name: &str) -> Result<(), GroupError> {
        self.request(id, session, GroupRequest::Leave { group: group(name) })
    }

    pub(crate) fn send_text(
        &mut self,
        id: u32,
        session: u64,
        name: &str,
        text: &str,
    ) -> Result<(), GroupError> {
        let payload = Bytes::copy_from_slice(text.as_bytes());
        self.request(id, session, GroupRequest::Send { group: group(name), payload, safe: false })
    }

    /// Disconnects a client.
    pub(crate) fn close(&mut self, id: u32, session: u64) {
        let now = self.now;
        let node = self.node(id);
        node.services.close_session(now, Session(session));
        node.clients.on_disconnect(Session(session));
        self.handle_outputs(id, Cause::Local, None);
    }

    /// Takes the group events that a client has received, each as one line of text.
    pub(crate) fn received(&mut self, id: u32, session: u64) -> Vec<String> {
        self.node(id).clients.take_lines(Session(session))
    }

    /// Advances the clock, and fires the timers that are due. No message is sent or delivered.
    pub(crate) fn wait(&mut self, time: Duration) {
        self.now += time;
        let ids: Vec<_> = self.nodes.keys().copied().collect();
        for id in ids {
            let now = self.now;
            let node = self.node(id);
            if node.services.due() <= now {
                node.services.on_timeout(now);
            }
            self.handle_outputs(id, Cause::Local, None);
        }
    }

    /// Lets all nodes store what they know about fencing, and tell each other that they have. The
    /// disks are instant.
    pub(crate) fn store_memories(&mut self) {
        let ids: Vec<_> = self.nodes.keys().copied().collect();
        for _ in 0..STORING_ROUNDS {
            for &id in &ids {
                let now = self.now;
                self.node(id).services.keep_memory(now, &AlwaysMajority);
                self.handle_outputs(id, Cause::Local, None);
            }
            self.run();
        }
    }

    /// Carries out everything that a node has output because of `cause`, and checks the invariants.
    fn handle_outputs(&mut self, id: u32, cause: Cause, next_stream: Option<usize>) {
        let node = self.nodes.get_mut(&id).unwrap();
        let view = node.stream.map(|stream| &self.streams[stream].view);
        let members: Vec<MemberId> = view.map(|view| view.ids().collect()).unwrap_or_default();

        let mut group_events = Vec::new();
        let mut synced_stream = None;
        while let Some(output) = node.services.poll() {
            match output {
                Output::Group { listeners, event } => {
                    group_events.extend(listeners.iter().map(|session| (*session, event.clone())));
                }
                Output::Client { session, event } => {
                    let members = members.clone();
                    node.answers.push(Answer { session, cause, members, event });
                }
                Output::Multicast { payload, urgent: true, .. } => node.queue.push_front(payload),
                Output::Multicast { payload, .. } => node.queue.push_back(payload),
                // No test here needs this event.
                Output::Announced { .. } => {}
                Output::Remember { number, .. } => node.services.on_remembered(number),
                Output::Evict { nodes } => node.evicted.extend(nodes.iter()),
                Output::LockConflict(conflict) => panic!("{conflict:?}"),
                Output::Job(_) => {}
                Output::Returned(report) => assert_eq!(report.conflicts, []),
                Output::Resumed => panic!("these tests have no slow readers"),
                Output::Spare { node: spared } => node.evicted.retain(|evicted| *evicted != spared),
                Output::Synced { view } => {
                    node.synced.push(view);
                    synced_stream = node.stream;
                }
            }
        }

        let events_by_group = node.clients.on_events(group_events);
        self.history.compare_events(id, cause, events_by_group);
        self.history.compare_state(id, cause, hash_of_shared_state(&self.nodes[&id].services));
        if let Some(stream) = synced_stream {
            self.history.on_synced(id, stream, next_stream);
        }
        self.check_invariants(id);
    }

    fn check_invariants(&self, id: u32) {
        let node = &self.nodes[&id];

        // Messages are held only during a sync, and only if nodes keep sending during it (G-23).
        let may_hold = node.services.is_syncing() && !self.sends_only_snapshots_in_sync;
        assert!(may_hold || node.services.held_bytes() == 0, "node {id}");

        // Nothing is left of the nodes outside the view (G-03).
        assert_eq!(node.services.stale_entries().count(), 0, "node {id}");
        let view = node.stream.map(|stream| &self.streams[stream].view);
        let is_in_view = |other| view.is_some_and(|view| view.member_of_node(other).is_some());
        for (name, members) in node.services.groups() {
            let are_all_in_view = members.iter().all(|process| is_in_view(process.node));
            assert!(are_all_in_view, "node {id} lists {members:?} in {name}");
        }
        for (owner, ports) in node.services.all_ports() {
            assert!(
                owner == node.id.node || is_in_view(owner),
                "node {id} knows {ports:?} of {owner}"
            );
        }
    }

    /// Checks that these members of one view have come to rest. No sync or request is unfinished,
    /// and each node lists in each group exactly the clients that have joined it and stayed.
    pub(crate) fn check_settled(&self, ids: &[u32]) {
        let mut expected: BTreeMap<GroupName, BTreeSet<Process>> = BTreeMap::new();
        for id in ids {
            for (name, client) in self.nodes[id].clients.memberships() {
                expected.entry(name).or_default().insert(client);
            }
        }

        for id in ids {
            let node = &self.nodes[id];
            assert!(!node.services.is_syncing(), "node {id}");
            let listed: BTreeMap<GroupName, BTreeSet<Process>> = node
                .services
                .groups()
                .map(|(name, members)| (name.clone(), members.iter().copied().collect()))
                .collect();
            assert_eq!(listed, expected, "node {id}");
            node.clients.check_settled();
        }
    }
}
