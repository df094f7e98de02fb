//! An engine for unit tests.

use cman_quorum::ClusterConfig;
use cman_types::{Incarnation, Instant, Member, MemberId, NodeId, Salt};
use core::time::Duration;

use crate::{config::Config, engine::Engine};

pub(crate) const TOKEN: Duration = Duration::from_secs(2);

/// The node `number` of a cluster of `nodes`, just after its start.
pub(crate) fn started(now: Instant, number: u32, nodes: u32) -> Engine {
    let node = NodeId::new(number).unwrap();
    let id = MemberId { node, incarnation: Incarnation(1), salt: Salt::default() };
    let me = Member { id, address: ([10, 0, 0, 1], 5405).into() };
    Engine::new(now, Config::plain(me, ClusterConfig::plain(nodes, TOKEN), 1))
}
