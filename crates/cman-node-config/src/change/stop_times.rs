//! Refuses to shorten the wait for a service whose unit may still be running (LK-13).
//!
//! A service can set a *stop time* above the default, if its systemd unit is slow to stop. When its
//! node is lost, the next node waits that long before it starts the unit. A running unit keeps the
//! stop time with which it was started. So the unit could run twice if a change lowered the stop
//! time, or dropped the node so that nobody waits for it.

use super::{Obstacle, Refusal, held_locks};
use cman_config::{Config, ServiceConfig};
use cman_replicated::locks::{ServiceHolders, StopTime};
use cman_types::{NodeId, lock::STOP_TIME};

pub(super) fn check(old: &Config, new: &Config, holders: &ServiceHolders) -> Result<(), Refusal> {
    for service in old.services.iter().filter(|service| service.stop_time > STOP_TIME) {
        // Removing the service counts as lowering its stop time.
        let is_lowered = !new
            .services
            .iter()
            .any(|later| later.name == service.name && later.stop_time >= service.stop_time);
        let is_wait_shortened =
            |node| is_lowered || new.node(node).is_none_or(|later| later.votes_only);

        let obstacle = if is_lowered && service.enabled {
            // An enabled service could still start under the old stop time after this check.
            Some(Obstacle::Enabled { service: service.name.clone() })
        } else {
            find_running_unit(holders, service, old, is_wait_shortened)
        };
        if let Some(obstacle) = obstacle {
            let seconds = service.stop_time.as_secs();
            return Err(Refusal::ShorterWait { service: service.name.clone(), seconds, obstacle });
        }
    }
    Ok(())
}

/// Looks for a node on which the unit of `service` may be running, among the nodes for which the
/// wait is shortened.
fn find_running_unit(
    holders: &ServiceHolders,
    service: &ServiceConfig,
    config: &Config,
    is_wait_shortened: impl Fn(NodeId) -> bool,
) -> Option<Obstacle> {
    for (report, holder) in held_locks(holders) {
        if report.service() == service.name && is_wait_shortened(holder.node) {
            return Some(Obstacle::Held { node: config.node_name(holder.node) });
        }
    }

    // An absent node may be running the unit until it has been gone for the full wait. The node
    // that left last decides. `unlisted` has the absent nodes, each with the time for which it has
    // certainly had no permission to act.
    let absent = holders.unlisted.iter().filter(|(node, _)| is_wait_shortened(*node));
    let &(node, absent_for) = absent.min_by_key(|(_, absent_for)| *absent_for)?;
    let remaining = StopTime(service.stop_time).wait().checked_sub(absent_for)?;
    let rounded_up = remaining.as_secs() + 1;
    Some(Obstacle::Absent { node: config.node_name(node), seconds: rounded_up })
}
