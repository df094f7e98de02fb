//! Refuses to drop a node that may still be running a service with fencing (LK-15).
//!
//! A node is *dropped* if the new configuration removes it, or lets it only vote. Before a service
//! with fencing starts, it waits until each absent node is fenced, but it does not wait for dropped
//! nodes. So the service could start a second time while the dropped node is still running it.

use super::{Refusal, held_locks};
use cman_config::Config;
use cman_replicated::locks::{LockKind, ServiceHolders};

pub(super) fn check(old: &Config, new: &Config, holders: &ServiceHolders) -> Result<(), Refusal> {
    let fenced_service = old.services.iter().find(|service| service.fencing);
    for node in &old.nodes {
        let is_dropped = !node.votes_only && new.node(node.id).is_none_or(|later| later.votes_only);
        if !is_dropped {
            continue;
        }

        // The node is a member, and holds the lock of such a service.
        for (report, holder) in held_locks(holders) {
            if holder.node == node.id && report.kind() == LockKind::FencedUnit {
                let service = report.service().to_owned();
                return Err(Refusal::HolderDropped { service, node: node.name.clone() });
            }
        }

        // The node is absent and not fenced, so it might be running any such service.
        if let Some(service) = fenced_service
            && holders.unfenced.contains(node.id)
        {
            return Err(Refusal::Unfenced {
                service: service.name.clone(),
                node: node.name.clone(),
            });
        }
    }
    Ok(())
}
