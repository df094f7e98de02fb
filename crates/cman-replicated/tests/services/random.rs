//! Sixteen nodes, sixty-four groups and random events: clients join, leave, send and die; views
//! split and merge, also before their members were synchronised; nodes die and return. The
//! invariants are checked at every step (`cluster`). At the end every node lists exactly the
//! remaining members.

use crate::cluster::random_nodes::{self, RandomNodes};
use bytes::Bytes;
use cman_replicated::GroupRequest;

const GROUPS: u64 = 64;
const CLIENTS: u64 = 4;

struct Run {
    random_nodes: RandomNodes,
    groups: u64,
    texts: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random_nodes = RandomNodes::new(seed, 16, CLIENTS);
        let groups = [1, 3, GROUPS][random_nodes.below(3) as usize];
        Self { random_nodes, groups, texts: 0 }
    }

    fn step(&mut self) {
        match self.random_nodes.below(1000) {
            0..8 => {
                for side in self.random_nodes.sides(3) {
                    self.random_nodes.cluster.view(&side);
                }
            }
            8..10 => _ = self.random_nodes.die(),
            10..14 => self.random_nodes.start(),
            14..20 => {
                let node = self.random_nodes.some_node();
                let mute = &mut self.random_nodes.cluster.node(node).mute;
                *mute = !*mute;
            }
            20..22 => self.deadline(),
            22..400 => self.client(),
            _ => self.random_nodes.pass_messages(),
        }
    }

    /// All messages have arrived, and time passes: a coordinator evicts exactly the nodes that sent
    /// no snapshot.
    fn deadline(&mut self) {
        let ids = self.random_nodes.alive();
        let cluster = &mut self.random_nodes.cluster;
        ids.iter().for_each(|id| while cluster.deliver(*id) {});
        cluster.wait(crate::cluster::TOKEN);
        for id in ids {
            for silent in core::mem::take(&mut cluster.node(id).evicted) {
                let coordinator = &cluster.nodes[&id];
                let stream = coordinator.stream;
                let silent = cluster.nodes.get(&silent.get());
                let waits =
                    silent.is_none_or(|node| node.stream != stream || !node.queue.is_empty());
                assert!(waits, "node {id} puts out {silent:?}, who spoke");
            }
        }
    }

    fn client(&mut self) {
        let (node, session) = self.random_nodes.some_client();
        let name = format!("group {}", self.random_nodes.below(self.groups));
        let group = crate::cluster::group(&name);
        let pid = 1 + self.random_nodes.below(CLIENTS) as u32;
        let request = match self.random_nodes.below(100) {
            0..25 => GroupRequest::Join { group, pid },
            25..32 => GroupRequest::Leave { group },
            32..35 => {
                self.random_nodes.close(node, session);
                return;
            }
            _ => {
                self.texts += 1;
                let payload = Bytes::from(self.texts.to_be_bytes().to_vec());
                GroupRequest::Send { group, payload, safe: self.random_nodes.below(2) == 0 }
            }
        };
        // Refused or not: the model of the clients knows whether rightly.
        let _ = self.random_nodes.cluster.request(node, session, request);
    }

    /// All faults end: one view of all, and everything is sent and delivered.
    fn settle(&mut self) {
        let ids = self.random_nodes.alive();
        let cluster = &mut self.random_nodes.cluster;
        ids.iter().for_each(|id| cluster.node(*id).mute = false);
        cluster.view(&ids);
        cluster.run();
        cluster.check_settled(&ids);
    }
}

/// Returns how many lists of events were compared between nodes.
fn run(seed: u64) -> u64 {
    let mut run = Run::new(seed);
    random_nodes::play(&mut run, Run::step, Run::settle);
    run.random_nodes.cluster.history.compared
}

fn proven(compared: Vec<u64>) {
    let compared: u64 = compared.iter().sum();
    assert!(compared > 100, "a run in which nothing is compared proves nothing: {compared}");
}

#[test]
fn same_history_everywhere() {
    random_nodes::fixed_seeds(run, proven);
}

#[test]
fn same_history_everywhere_by_chance() {
    random_nodes::fresh_seeds(run);
}
