//! Decides which side of a network split could run more services. That side should win a tie
//! (W-17).
//!
//! In a tie, the side that first asks the *witness*, a tie-breaker on shared storage, gets quorum.
//! So the side that could run fewer services asks later. Until then, both sides still have the lock
//! table from before the split, in which each node reports on each service. They therefore come to
//! the same result without being able to talk to each other.

use crate::{
    copies,
    reports::{Report, Reports},
};
use cman_config::{NodeConfig, Parsed};
use cman_ipc::{copies::CopyState, locks::ListedLock};
use cman_types::NodeSet;

/// Whether the nodes of `side` could run fewer services than the other nodes. `locks` are the
/// requests for services, as a node of `side` has them.
pub fn runs_fewer(parsed: &Parsed, locks: &[ListedLock], side: &NodeSet) -> bool {
    let config = &parsed.config;
    let mut own_count = 0_usize;
    let mut other_count = 0_usize;
    for service in config.services.iter().filter(|service| service.enabled) {
        let reports = Reports::of(&service.name, locks);
        // If the table dates from a time with both sides, a node without a report cannot run the
        // service. But after a boot, the table has nothing from the other side, and the nodes here
        // may not have reported yet. A missing report then proves nothing.
        let has_both_sides = reports.iter().any(|report| !side.contains(report.node()));

        // A DRBD primary whose own disk has failed looks healthy, but only thanks to its partner.
        // So a node counts only if its own copy of the data is current, or nothing is known about
        // it.
        let copies = copies::of(service, locks).into_iter();
        let needs_partner: NodeSet = copies
            .filter(|copy| !matches!(copy.state, CopyState::Current | CopyState::Unknown))
            .map(|copy| copy.node)
            .collect();

        let is_able = |node: &&NodeConfig| {
            service.is_meant_for(node)
                && !needs_partner.contains(node.id)
                && service.obstacle(node, &parsed.fencing).is_none()
                && reports.of_node(node.id).map_or(!has_both_sides, can_serve)
        };
        let able = || config.nodes.iter().filter(is_able);
        own_count += usize::from(able().any(|node| side.contains(node.id)));
        other_count += usize::from(able().any(|node| !side.contains(node.id)));
    }
    own_count < other_count
}

/// Whether the node could win or keep the lock, and the service is not known to fail there.
fn can_serve(report: Report<'_>) -> bool {
    let is_failing =
        report.as_holder().is_some_and(|holder| holder.state.is_down() || holder.is_unusable());
    report.is_eligible() && report.failed_start().is_none() && !is_failing
}
