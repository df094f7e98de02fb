//! View changes in the simulated cluster.
//!
//! Each node has a *stream*, which orders the messages of its view. Real nodes agree on a new view
//! by exchanging frames. Here the test decides, and only drives the streams through their part:
//! each is frozen, reports what it has, fetches what it lacks of the resulting *plan*, and is
//! closed. The members of a new view that come from the same old view are a *lineage*, and each
//! lineage has a plan of its own.
//!
//! Nodes and views are identified by their indexes in `World::nodes` and `World::views`.

use crate::{
    MS, World,
    check::{View, When},
};
use cman_order::{Queue, Setup, Stream, plan};
use cman_types::{Epoch, Incarnation, MemberId, NodeId, Salt, ViewId};
use cman_wire::frame::{Holdings, OrderRecord};
use std::collections::{BTreeMap, BTreeSet};

/// How the old view ends for one lineage. `sequence` is the plan, and all members of the old view
/// are known to have everything up to the sequence number `stable`.
struct Ending {
    lineage: Vec<usize>,
    sequence: Vec<OrderRecord>,
    stable: u64,
}

impl World {
    /// Opens the first view, which has all nodes and a random coordinator.
    pub(crate) fn begin(&mut self) {
        let members: Vec<usize> = (0..self.nodes.len()).collect();
        let coordinator = self.random.below(members.len());
        let view = self.new_view(&members, coordinator);
        for node in members {
            self.open(node, view, Queue::new());
        }
    }

    fn new_view(&mut self, members: &[usize], coordinator: usize) -> usize {
        let node = NodeId::new(u32::try_from(coordinator).unwrap() + 1).unwrap();
        let coordinator_id = MemberId { node, incarnation: Incarnation(1), salt: Salt::default() };
        let epoch = Epoch(self.views.len() as u64 + 1);
        let id = ViewId { epoch, coordinator: coordinator_id };
        self.views.push(View::new(id, members.to_vec(), coordinator));
        self.views.len() - 1
    }

    /// Opens a node's stream in a new view.
    fn open(&mut self, id: usize, view_index: usize, queue: Queue) {
        let seed = self.random.next();
        let view = &mut self.views[view_index];
        let member_index = |node| u16::try_from(view.index_of(node)).unwrap();
        let setup = Setup {
            view: view.id,
            members: view.members.len(),
            me: member_index(id),
            coordinator: member_index(view.coordinator),
            room: self.room,
            heartbeat_interval: 167 * MS,
            token: 2000 * MS,
            lag_timeout: 4000 * MS,
            seed,
        };

        let node = &mut self.nodes[id];
        node.view = view_index;
        node.me = usize::from(setup.me);
        view.starts[node.me] = node.own_delivered;
        node.stream = Some(Stream::open(self.now, setup, queue));
    }

    /// Moves each group of nodes to a new view of its own. The node `crash`, if any, crashes once
    /// the streams are frozen.
    pub(crate) fn change(&mut self, groups: &[Vec<usize>], crash: Option<usize>) {
        self.freeze(groups);
        if let Some(crash) = crash {
            self.crash(crash);
        }

        for group in groups {
            if self.random.percent(30) {
                self.attempt_change_and_give_up(group);
            }

            let members = self.alive_among(group);
            let endings = self.recover(&members);
            let deadline = self.now + 20_000 * MS;
            let recovered = self.run_until(deadline, |world| {
                members.iter().all(|id| world.nodes[*id].stream.as_ref().unwrap().missing() == 0)
            });
            assert!(recovered, "R-26: not recovered");
            self.install(&members, &endings);
        }
    }

    /// Lets some nodes of the group briefly work on a plan that is never installed. One of the
    /// group may crash afterwards.
    fn attempt_change_and_give_up(&mut self, group: &[usize]) {
        let mut participants = self.alive_among(group);
        participants.retain(|_| self.random.percent(70));
        self.recover(&participants);
        self.run_for_up_to(5 * MS);

        let alive = self.alive_among(group);
        if self.random.percent(30) && alive.len() > 1 {
            let victim = self.random.pick(&alive);
            self.crash(victim);
        }
    }

    fn alive_among(&self, group: &[usize]) -> Vec<usize> {
        group.iter().copied().filter(|id| self.nodes[*id].stream.is_some()).collect()
    }

    fn crash(&mut self, id: usize) {
        self.nodes[id].stream = None;
    }

    /// Freezes the streams one at a time, so that some still send while others are frozen.
    fn freeze(&mut self, groups: &[Vec<usize>]) {
        let mut nodes: Vec<usize> = groups.iter().flatten().copied().collect();
        self.random.shuffle(&mut nodes);
        for id in nodes {
            self.run_for_up_to(3 * MS);
            if let Some(stream) = &mut self.nodes[id].stream {
                stream.freeze();

                // A message is *stable* if all members have it. Nothing can block its delivery
                // then, so the stream must have delivered it already.
                assert!(
                    stream.delivered() >= stream.stable(),
                    "node {id} is behind what is stable"
                );
            }
        }
    }

    /// Computes the plan for each lineage among `members`, and lets the streams start to fetch it.
    /// The result is keyed by the old view.
    fn recover(&mut self, members: &[usize]) -> BTreeMap<usize, Ending> {
        let old_views: BTreeSet<usize> = members.iter().map(|id| self.nodes[*id].view).collect();
        let mut endings = BTreeMap::new();
        for old_view in old_views {
            let is_from_old_view = |id: &usize| self.nodes[*id].view == old_view;
            let lineage: Vec<usize> = members.iter().copied().filter(is_from_old_view).collect();

            let mut member_indexes = Vec::new();
            let mut holdings: Vec<Holdings> = Vec::new();
            for node in lineage.iter().map(|id| &self.nodes[*id]) {
                member_indexes.push(u16::try_from(node.me).unwrap());
                holdings.push(node.stream.as_ref().unwrap().holdings());
            }
            let reports: Vec<_> = member_indexes.iter().copied().zip(&holdings).collect();
            let (sequence, stable) = plan(&reports);

            for id in &lineage {
                let stream = self.nodes[*id].stream.as_mut().unwrap();
                stream.recover(self.now, &member_indexes, &sequence);
            }
            endings.insert(old_view, Ending { lineage, sequence, stable });
        }
        endings
    }

    /// Closes the old streams of `members`, and opens the new ones in random order.
    fn install(&mut self, members: &[usize], endings: &BTreeMap<usize, Ending>) {
        if members.is_empty() {
            return;
        }
        let coordinator = self.random.pick(members);
        let view = self.new_view(members, coordinator);

        // Close all streams first. The checks for the new view need to know with which message each
        // sender begins, before anything is delivered there.
        let mut queues = BTreeMap::new();
        for (&old_view, ending) in endings {
            for &id in &ending.lineage {
                queues.insert(id, self.close(id, ending));
            }
            self.check_lineage(old_view, &ending.lineage);
        }
        self.views[view].starts = members.iter().map(|id| self.nodes[*id].own_delivered).collect();

        let mut order = members.to_vec();
        self.random.shuffle(&mut order);
        for id in order {
            self.run_for_up_to(2 * MS);
            if let Some(queue) = queues.remove(&id) {
                self.open(id, view, queue);
            }
        }
    }

    /// Closes a node's stream, checks its last deliveries, and returns its send queue.
    fn close(&mut self, id: usize, ending: &Ending) -> Queue {
        let stream = self.nodes[id].stream.take().unwrap();
        let closed = stream.close(&ending.sequence, ending.stable);
        for delivery in &closed.before {
            self.deliver(id, delivery, When::BeforeTransition);
        }
        for delivery in &closed.after {
            self.deliver(id, delivery, When::AfterTransition);
        }

        let node = &self.nodes[id];
        self.views[node.view].logs[node.me].closed = true;

        // Each message that the node has accepted is either delivered there by now, or still queued
        // for the next view (P3, R-40m, R-42m).
        let waiting = node.accepted.len() - node.own_delivered;
        assert_eq!(closed.queue.len(), waiting, "P3: own messages of node {id}");
        closed.queue
    }

    /// Members that move to the next view together have delivered the same messages (P2).
    fn check_lineage(&self, old_view: usize, lineage: &[usize]) {
        let view = &self.views[old_view];
        let log = |id: usize| &view.logs[view.index_of(id)].items;
        for pair in lineage.windows(2) {
            assert!(log(pair[0]) == log(pair[1]), "P2: nodes {pair:?} of view {old_view}");
        }
    }
}
