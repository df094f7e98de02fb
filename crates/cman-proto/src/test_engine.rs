//! Builds engines and frames for unit tests. Nodes are numbered from 1, and node 1 coordinates.

use cman_quorum::ClusterConfig;
use cman_types::{Epoch, Incarnation, Instant, Member, MemberId, NodeId, NodeSet, Salt, ViewId};
use cman_wire::frame::{HeartbeatReply, Plan, Propose};
use core::time::Duration;

use crate::{config::Config, engine::Engine, state::ballots::StepDurations};

pub(crate) const TOKEN: Duration = Duration::from_secs(2);

/// The first incarnation of the node `number`.
pub(crate) fn member(number: u32) -> Member {
    let node = NodeId::new(number).unwrap();
    let id = MemberId { node, incarnation: Incarnation(1), salt: Salt::default() };
    Member { id, address: ([10, 0, 0, 1], 5405).into() }
}

/// The node `number` of a cluster of `nodes`, just after its start.
pub(crate) fn started(now: Instant, number: u32, nodes: u32) -> Engine {
    Engine::new(now, Config::plain(member(number), ClusterConfig::plain(nodes, TOKEN), 1))
}

/// A ballot of node 1 with the nodes up to `last`, and with the configuration of this engine.
pub(crate) fn proposal(engine: &Engine, epoch: u64, last: u32) -> Propose {
    Propose {
        ballot: ViewId { epoch: Epoch(epoch), coordinator: member(1).id },
        config: engine.cfg.id,
        quorate: false,
        members: (1..=last).map(member).collect(),
        departing: NodeSet::default(),
        removing: NodeSet::default(),
        stopped: Vec::new(),
        vote_change: None,
        configuration: None,
        changes: Vec::new(),
    }
}

/// The node `number` in the first view of a cluster of `nodes`, whose members are those up to
/// `last`.
pub(crate) fn in_view(now: Instant, number: u32, last: u32, nodes: u32) -> Engine {
    let mut engine = started(now, number, nodes);
    let propose = proposal(&engine, 1, last);
    engine.observe_epoch(propose.ballot.epoch);
    engine.install(now, &propose, &Plan::default(), StepDurations::default());
    engine
}

/// A reply to a heartbeat of the first view. It supports the leases of all nodes but `excludes`.
pub(crate) fn grant(heartbeat: u64, excludes: &[u32]) -> HeartbeatReply {
    HeartbeatReply {
        view: ViewId { epoch: Epoch(1), coordinator: member(1).id },
        heartbeat,
        repeat: 0,
        grant: true,
        urgent: false,
        multicast_received: true,
        unicast_received: false,
        stall: Duration::ZERO,
        dirty: false,
        unordered: false,
        votes_stored: true,
        excludes: excludes.iter().map(|&number| member(number).id.node).collect(),
    }
}
