//! Tests the *seizure* of a copy lock from a node whose clock has stood still (LK-22).
//!
//! n1 and n2 each have a copy of a service's data, and n3 has none. n1 holds its *copy lock*, which
//! proves that its copy is current, and n2 takes that away in n1's absence. Each node has a clock
//! of its own, which advances only while the node runs. So a paused node keeps its *lease*, its
//! permission to act. Messages are delivered at once.

use crate::cluster::node_id;
use bytes::Bytes;
use cman_replicated::{
    ClientEvent, LockOutcome, LockRequest, Output, ReplicatedState, Session, ViewInfo,
    fencing::Votes,
    locks::{LockKind, LockName, LockTerms},
};
use cman_types::{Epoch, Incarnation, Instant, Member, MemberId, NodeSet, Salt, View, ViewId};
use core::time::Duration;

const N1: usize = 0;
const N2: usize = 1;
const N3: usize = 2;

const TOKEN: Duration = Duration::from_secs(2);
const STEP: Duration = Duration::from_millis(100);
/// Together, these steps are longer than any wait for a lock.
const STEPS: u32 = 100;

/// Each of the three nodes has one vote.
struct ThreeVotes;

impl Votes for ThreeVotes {
    fn is_majority(&self, nodes: &NodeSet) -> bool {
        nodes.len() >= 2
    }

    fn is_majority_with_witness(&self, _: &NodeSet) -> bool {
        false
    }

    fn is_indispensable(&self, nodes: &NodeSet) -> bool {
        self.is_majority(nodes)
    }

    fn witness_streak(&self) -> Option<u64> {
        None
    }
}

struct Node {
    id: MemberId,
    state: ReplicatedState,
    now: Instant,
    /// The epoch of its view.
    view: Option<u64>,
    is_disk_hanging: bool,
    /// The memory that is on its disk, and a write that has not finished, with its number.
    stored: Bytes,
    writing: Option<(u64, Bytes)>,
    /// What has become of its client's request for the copy lock of n1.
    outcomes: Vec<LockOutcome>,
}

impl Node {
    fn boot(id: MemberId, stored: Bytes) -> Self {
        let mut state = ReplicatedState::new(id, TOKEN);
        let machine = u64::from(id.node.get());
        let has_vote = true;
        state.restore(machine, &stored, has_vote);
        Self {
            id,
            state,
            now: Instant::ZERO + TOKEN,
            view: None,
            is_disk_hanging: false,
            stored,
            writing: None,
            outcomes: Vec::new(),
        }
    }

    fn reboot(&mut self) {
        let incarnation = Incarnation(self.id.incarnation.0 + 1);
        *self = Self::boot(MemberId { incarnation, ..self.id }, self.stored.clone());
    }

    fn request_copy_lock_of_n1(&mut self) {
        let name = LockName::of_copy("db", node_id(1)).unwrap();
        let terms = LockTerms { kind: LockKind::Address, ..LockTerms::new(name) };
        let request = LockRequest::Acquire { id: 1, terms };
        self.state.on_client(self.now, Session(1), request.into()).unwrap();
    }

    fn holds_lock(&self) -> bool {
        matches!(self.outcomes[..], [LockOutcome::Granted(_)])
    }

    fn has_lost_lock(&self) -> bool {
        self.outcomes.contains(&LockOutcome::Lost)
    }

    /// Runs for one step with a renewed lease, and returns the messages that it sends.
    fn step(&mut self) -> Vec<Bytes> {
        self.now += STEP;
        self.state.on_lease(self.now, self.now + TOKEN);
        if !self.is_disk_hanging
            && let Some((number, memory)) = self.writing.take()
        {
            self.stored = memory;
            self.state.on_remembered(number);
        }
        self.state.keep_memory(self.now, &ThreeVotes);

        let mut messages = Vec::new();
        while let Some(output) = self.state.poll() {
            match output {
                Output::Multicast { payload, .. } => messages.push(payload),
                Output::Remember { number, memory } => self.writing = Some((number, memory)),
                Output::Client { event: ClientEvent::Lock(event), .. } => {
                    self.outcomes.push(event.outcome);
                }
                _ => {}
            }
        }
        messages
    }
}

struct Cluster {
    nodes: [Node; 3],
    last_epoch: u64,
}

impl Cluster {
    /// n1 has got its copy lock, and has then been paused. n2 and n3 have gone on without it.
    fn with_n1_paused() -> Self {
        let boot = |id| {
            let id =
                MemberId { node: node_id(id), incarnation: Incarnation(1), salt: Salt::default() };
            Node::boot(id, Bytes::new())
        };
        let mut cluster = Self { nodes: [1, 2, 3].map(boot), last_epoch: 0 };
        cluster.install_view(&[N1, N2, N3]);
        cluster.nodes[N1].request_copy_lock_of_n1();
        cluster.run(&[N1, N2, N3]);
        assert!(cluster.nodes[N1].holds_lock());

        cluster.install_view(&[N2, N3]);
        cluster.run(&[N2, N3]);
        cluster
    }

    /// The same, after n2 has seized the copy lock of n1.
    fn after_seizure() -> Self {
        let mut cluster = Self::with_n1_paused();
        cluster.nodes[N2].request_copy_lock_of_n1();
        cluster.run(&[N2, N3]);
        assert!(cluster.nodes[N2].holds_lock());
        cluster
    }

    fn install_view(&mut self, members: &[usize]) {
        self.last_epoch += 1;
        let address = ([10, 0, 0, 1], 5405).into();
        let earlier: Vec<_> =
            members.iter().map(|&index| (self.nodes[index].id, self.nodes[index].view)).collect();
        let view = View {
            id: ViewId { epoch: Epoch(self.last_epoch), coordinator: earlier[0].0 },
            members: earlier.iter().map(|&(id, _)| Member { id, address }).collect(),
        };

        for &index in members {
            let node = &mut self.nodes[index];
            let came_along = earlier
                .iter()
                .filter(|(id, view)| *id == node.id || (view.is_some() && *view == node.view));
            let transitional: Vec<_> = came_along.map(|(id, _)| id.node).collect();
            node.state.on_view(
                node.now,
                &ViewInfo { view: &view, transitional: &transitional, departed: &[] },
            );
            node.view = Some(self.last_epoch);
        }
    }

    /// Runs these members of one view. All other nodes stand still.
    fn run(&mut self, members: &[usize]) {
        for _ in 0..STEPS {
            for &sender in members {
                let id = self.nodes[sender].id;
                for message in self.nodes[sender].step() {
                    for &receiver in members {
                        self.nodes[receiver].state.on_deliver(id, message.clone());
                    }
                }
            }
        }
    }
}

#[test]
fn a_resumed_node_keeps_a_copy_lock_that_nobody_has_seized() {
    let mut cluster = Cluster::with_n1_paused();

    cluster.install_view(&[N1, N3]);
    cluster.run(&[N1, N3]);

    assert!(cluster.nodes[N1].holds_lock(), "{:?}", cluster.nodes[N1].outcomes);
}

#[test]
fn a_resumed_node_learns_of_a_seizure_from_the_third_node() {
    let mut cluster = Cluster::after_seizure();

    cluster.install_view(&[N1, N3]);
    cluster.run(&[N1, N3]);

    assert!(cluster.nodes[N1].has_lost_lock());
}

#[test]
fn both_members_know_of_a_seizure_after_a_reboot() {
    for informant in [N2, N3] {
        let mut cluster = Cluster::after_seizure();

        cluster.nodes[informant].reboot();
        cluster.install_view(&[N1, informant]);
        cluster.run(&[N1, informant]);

        assert!(cluster.nodes[N1].has_lost_lock(), "{informant}");
    }
}

#[test]
fn a_seizure_is_granted_only_when_it_is_on_the_disks() {
    for slow in [N2, N3] {
        let mut cluster = Cluster::with_n1_paused();

        cluster.nodes[slow].is_disk_hanging = true;
        cluster.nodes[N2].request_copy_lock_of_n1();
        cluster.run(&[N2, N3]);
        assert_eq!(cluster.nodes[N2].outcomes, [], "{slow}");

        cluster.nodes[slow].is_disk_hanging = false;
        cluster.run(&[N2, N3]);
        assert!(cluster.nodes[N2].holds_lock(), "{slow}");
    }
}

/// Only n3 could tell, but it has lost its state directory.
#[test]
fn a_resumed_node_assumes_a_seizure_that_a_member_may_have_forgotten() {
    let mut cluster = Cluster::after_seizure();

    cluster.nodes[N3].stored.clear();
    cluster.nodes[N3].reboot();
    cluster.install_view(&[N1, N3]);
    cluster.run(&[N1, N3]);

    assert!(cluster.nodes[N1].has_lost_lock());
}

/// The members of a new view first exchange their states, which is called a *sync*.
#[test]
fn a_resumed_node_assumes_a_seizure_if_its_partner_leaves_during_the_sync() {
    let mut cluster = Cluster::after_seizure();

    cluster.install_view(&[N1, N2]);
    cluster.install_view(&[N1]);
    cluster.run(&[N1]);

    assert!(cluster.nodes[N1].has_lost_lock());
}
