//! Refuses a configuration by which a successor would not wait for a running unit (LK-13).

use super::{Obstacle, Refusal, held};
use cman_config::{Config, ServiceConfig};
use cman_replicated::locks::{ServiceHolders, StopTime};
use cman_types::{NodeId, lock::STOP_TIME};

pub(super) fn check(old: &Config, new: &Config, holders: &ServiceHolders) -> Result<(), Refusal> {
    for service in old.services.iter().filter(|service| service.stop_time > STOP_TIME) {
        let ServiceConfig { name, stop_time, enabled, .. } = service;
        let is_lowered =
            !new.services.iter().any(|it| it.name == *name && it.stop_time >= *stop_time);
        let is_forgotten = |node| is_lowered || new.node(node).is_none_or(|it| it.votes_only);
        let obstacle = if is_lowered && *enabled {
            Some(Obstacle::Enabled { service: name.clone() })
        } else {
            obstacle(holders, service, old, is_forgotten)
        };
        if let Some(obstacle) = obstacle {
            let (service, seconds) = (name.clone(), stop_time.as_secs());
            return Err(Refusal::ShorterWait { service, seconds, obstacle });
        }
    }
    Ok(())
}

/// Why the unit may run on a node that `counts`.
fn obstacle(
    holders: &ServiceHolders,
    service: &ServiceConfig,
    config: &Config,
    counts: impl Fn(NodeId) -> bool,
) -> Option<Obstacle> {
    let mut own = held(holders).filter(|(report, _)| report.service() == service.name);
    if let Some((_, holder)) = own.find(|(_, holder)| counts(holder.node)) {
        return Some(Obstacle::Held { node: config.node_name(holder.node) });
    }
    let absent = holders.unlisted.iter().filter(|(node, _)| counts(*node));
    let &(node, absence) = absent.min_by_key(|(_, absence)| *absence)?;
    let seconds = StopTime(service.stop_time).wait().checked_sub(absence)?.as_secs() + 1;
    Some(Obstacle::Absent { node: config.node_name(node), seconds })
}
