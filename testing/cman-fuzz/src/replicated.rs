//! Fuzzes the replicated state: the groups, ports, barriers, locks and fencing records that all
//! members of a cluster share.
//!
//! The members stay in agreement because they apply the same messages in the same order. Whenever
//! they install a new *view* (an agreed list of members), they also synchronise by exchanging
//! snapshots. Here, one of three members is faulty and sends arbitrary messages.

use crate::seeds::member;
use bytes::Bytes;
use cman_replicated::{Output, ReplicatedState, ViewInfo};
use cman_types::{Epoch, Instant, Member, MemberId, View, ViewId};
use std::time::Duration;

/// The index of the member that sends the input. The two members before it work correctly.
const FAULTY: usize = 2;
const SYNC_TIME_MAX: Duration = Duration::from_secs(2);
/// The id of the machine that reads its stored fencing records. Any value will do.
const MACHINE: u64 = 5;

/// The states of the members of one view.
struct Cluster(Vec<(MemberId, ReplicatedState)>);

/// Checks that the two correct members agree about the shared state, whatever the faulty one sends.
/// After it has left, they must finish their synchronisation and still agree.
///
/// The input is a series of messages, each preceded by its length in two bytes.
pub fn check(input: &[u8]) {
    let mut cluster = Cluster::new();
    cluster.install_view(Epoch(1));
    cluster.deliver_pending_messages();

    let mut rest = input;
    while let Some((length, after_length)) = rest.split_first_chunk() {
        let length = usize::from(u16::from_be_bytes(*length)).min(after_length.len());
        let (message, after_message) = after_length.split_at(length);
        rest = after_message;
        cluster.receive_from_faulty_member(message);
    }
    cluster.assert_agreement();

    cluster.0.truncate(FAULTY);
    cluster.install_view(Epoch(2));
    cluster.deliver_pending_messages();
    assert!(cluster.0.iter().all(|(_, state)| !state.is_syncing()));
    cluster.assert_agreement();
}

impl Cluster {
    fn new() -> Self {
        let mut members = Vec::new();
        for id in (1..=3).filter_map(|node| member(node, 1)) {
            members.push((id, ReplicatedState::new(id, SYNC_TIME_MAX)));
        }
        Self(members)
    }

    fn install_view(&mut self, epoch: Epoch) {
        let address = ([127, 0, 0, 1], 5405).into();
        let members: Vec<_> = self.0.iter().map(|&(id, _)| Member { id, address }).collect();
        let nodes: Vec<_> = members.iter().map(|member| member.id.node).collect();
        let view = View { id: ViewId { epoch, coordinator: members[0].id }, members };

        for (id, state) in &mut self.0 {
            // The transitional members are those that come from the same previous view. Before the
            // first view, each member was alone.
            let transitional = if epoch == Epoch(1) { &[id.node][..] } else { &nodes };
            state.on_view(Instant::ZERO, &ViewInfo { view: &view, transitional, departed: &[] });
        }
    }

    fn receive_from_faulty_member(&mut self, message: &[u8]) {
        let sender = self.0[FAULTY].0;
        // The same bytes could also be in the file in which a node remembers fencings.
        let has_vote = true;
        ReplicatedState::new(sender, SYNC_TIME_MAX).restore(MACHINE, message, has_vote);

        for (_, state) in &mut self.0[..FAULTY] {
            state.on_deliver(sender, Bytes::copy_from_slice(message));
        }
        self.deliver_pending_messages();
    }

    fn deliver_pending_messages(&mut self) {
        while let Some((sender, payload)) = self.next_message() {
            for (_, state) in &mut self.0 {
                state.on_deliver(sender, payload.clone());
            }
        }
    }

    fn next_message(&mut self) -> Option<(MemberId, Bytes)> {
        for (id, state) in &mut self.0 {
            while let Some(output) = state.poll() {
                if let Output::Multicast { payload, .. } = output {
                    return Some((*id, payload));
                }
            }
        }
        None
    }

    fn assert_agreement(&self) {
        let (_, first) = &self.0[0];
        let (_, second) = &self.0[1];
        assert_eq!(Vec::from_iter(first.all_ports()), Vec::from_iter(second.all_ports()));
        assert_eq!(Vec::from_iter(first.barriers()), Vec::from_iter(second.barriers()));
        assert_eq!(Vec::from_iter(first.all_fenced()), Vec::from_iter(second.all_fenced()));
        let lock_requests = |state: &ReplicatedState| {
            let listed = state.locks(Instant::ZERO, "").into_iter();
            Vec::from_iter(listed.map(|lock| (lock.node, lock.terms, lock.token)))
        };
        assert_eq!(lock_requests(first), lock_requests(second));
        assert_eq!(first.stale_entries().count(), 0);
    }
}

/// Returns the messages with which the members synchronise, each preceded by its length. The corpus
/// has the other kinds of messages.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut cluster = Cluster::new();
    cluster.install_view(Epoch(1));

    let mut seeds = Vec::new();
    while let Some((_, message)) = cluster.next_message() {
        let length = u16::try_from(message.len()).unwrap_or(u16::MAX);
        seeds.push([&length.to_be_bytes()[..], &message].concat());
    }
    seeds
}
