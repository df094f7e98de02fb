//! A randomized test of process groups.
//!
//! Clients join, leave, send and disconnect. Nodes crash and restart, and views split and merge,
//! also in the middle of a *sync*, in which the members of a new view exchange snapshots of their
//! state. At every step, the `cluster` harness checks that nodes which have stayed together report
//! the same events. Whenever the faults end, every node must list exactly the remaining members.

use crate::cluster::{
    TOKEN, group,
    random_nodes::{self, RandomNodes},
};
use bytes::Bytes;
use cman_replicated::GroupRequest;

const NODES_MAX: u32 = 16;
const GROUPS_MAX: u64 = 64;
const CLIENTS_PER_NODE: u64 = 4;

struct Run {
    random_nodes: RandomNodes,
    /// How many groups the clients choose from.
    groups: u64,
    /// Counts the messages, so that each has a different payload.
    messages_sent: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random_nodes = RandomNodes::new(seed, NODES_MAX, CLIENTS_PER_NODE);
        // With few groups, clients meet often. With many, each group has few members.
        let groups = [1, 3, GROUPS_MAX][random_nodes.below(3) as usize];
        Self { random_nodes, groups, messages_sent: 0 }
    }

    /// Takes one random step. The ranges give the odds per thousand.
    fn step(&mut self) {
        match self.random_nodes.below(1000) {
            0..8 => {
                let sides_max = 3;
                for side in self.random_nodes.partition(sides_max) {
                    self.random_nodes.cluster.view(&side);
                }
            }
            8..10 => _ = self.random_nodes.crash_one(),
            10..14 => self.random_nodes.restart_one(),
            14..20 => {
                let node = self.random_nodes.pick_node();
                // A mute node sends nothing, so its snapshot may become overdue.
                let mute = &mut self.random_nodes.cluster.node(node).mute;
                *mute = !*mute;
            }
            20..22 => self.pass_sync_deadline(),
            22..400 => self.random_client_action(),
            _ => self.random_nodes.pass_messages(),
        }
    }

    /// Delivers everything that has been sent, and lets the deadline for snapshots pass. The
    /// *coordinator* of a view then evicts the members whose snapshot is missing. This checks that
    /// it evicts no others.
    fn pass_sync_deadline(&mut self) {
        let ids = self.random_nodes.alive();
        let cluster = &mut self.random_nodes.cluster;
        for id in &ids {
            while cluster.deliver(*id) {}
        }
        cluster.wait(TOKEN);

        for coordinator in ids {
            let stream = cluster.nodes[&coordinator].stream;
            for evicted in core::mem::take(&mut cluster.node(coordinator).evicted) {
                // The node must be dead, be in another view, or still have messages to send.
                let node = cluster.nodes.get(&evicted.get());
                let is_silent =
                    node.is_none_or(|node| node.stream != stream || !node.queue.is_empty());
                assert!(
                    is_silent,
                    "node {coordinator} evicts {node:?}, which has sent its snapshot"
                );
            }
        }
    }

    fn random_client_action(&mut self) {
        let (node, session) = self.random_nodes.pick_client();
        let name = format!("group {}", self.random_nodes.below(self.groups));
        let group = group(&name);
        let pid = 1 + self.random_nodes.below(CLIENTS_PER_NODE) as u32;

        // The ranges give the odds in percent.
        let request = match self.random_nodes.below(100) {
            0..25 => GroupRequest::Join { group, pid },
            25..32 => GroupRequest::Leave { group },
            32..35 => {
                self.random_nodes.close(node, session);
                return;
            }
            _ => {
                self.messages_sent += 1;
                let payload = Bytes::from(self.messages_sent.to_be_bytes().to_vec());
                GroupRequest::Send { group, payload, safe: self.random_nodes.below(2) == 0 }
            }
        };

        // The harness checks whether the node was right to accept or refuse the request.
        let _ = self.random_nodes.cluster.request(node, session, request);
    }

    /// Ends all faults, delivers everything in one view of all nodes, and checks the member lists.
    fn settle(&mut self) {
        let ids = self.random_nodes.alive();
        let cluster = &mut self.random_nodes.cluster;
        for id in &ids {
            cluster.node(*id).mute = false;
        }
        cluster.view(&ids);
        cluster.run();
        cluster.check_settled(&ids);
    }
}

/// Returns how many non-empty lists of events the harness has checked.
fn run(seed: u64) -> u64 {
    let mut run = Run::new(seed);
    random_nodes::drive(&mut run, Run::step, Run::settle);
    run.random_nodes.cluster.history.compared
}

fn check_coverage(compared: Vec<u64>) {
    let compared: u64 = compared.iter().sum();
    assert!(compared > 100, "a run in which nothing is compared proves nothing: {compared}");
}

#[test]
fn nodes_report_the_same_events() {
    random_nodes::fixed_seeds(run, check_coverage);
}

#[test]
fn nodes_report_the_same_events_with_new_seeds() {
    random_nodes::fresh_seeds(run);
}
