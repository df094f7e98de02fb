//! No lock waits for the fencing of a node that is removed, or only votes (LK-15).

use super::{Refusal, held};
use cman_config::Config;
use cman_replicated::locks::{LockKind, ServiceHolders};

pub(super) fn check(old: &Config, new: &Config, holders: &ServiceHolders) -> Result<(), Refusal> {
    let working = old.nodes.iter().filter(|node| !node.votes_only);
    let fenced = old.services.iter().find(|it| it.fencing);
    for dropped in working.filter(|node| new.node(node.id).is_none_or(|it| it.votes_only)) {
        let node = dropped.name.clone();
        let mut own = held(holders).filter(|(_, holder)| holder.node == dropped.id);
        if let Some((report, _)) = own.find(|(report, _)| report.kind() == LockKind::FencedUnit) {
            return Err(Refusal::HolderDropped { service: report.service().to_owned(), node });
        }
        if let Some(service) = fenced.filter(|_| holders.unfenced.contains(dropped.id)) {
            return Err(Refusal::Unfenced { service: service.name.clone(), node });
        }
    }
    Ok(())
}
