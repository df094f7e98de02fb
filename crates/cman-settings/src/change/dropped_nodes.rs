//! No lock waits for the fencing of a node that is removed, or only votes (LK-15).

use super::{Refusal, held};
use cman_config::Config;
use cman_replicated::locks::{LockKind, ServiceHolders};

pub(super) fn check(old: &Config, new: &Config, holders: &ServiceHolders) -> Result<(), Refusal> {
    let working = old.nodes.iter().filter(|node| !node.votes_only);
    let fenced = old.services.iter().find(|it| it.fencing);
    for dropped in working.filter(|node| new.node(node.id).is_none_or(|it| it.votes_only)) {
        let node = dropped.name.clone();
        let mut own = held(holders).filter(|(_, it)| it.node == dropped.id);
        if let Some((service, _)) = own.find(|(_, it)| it.terms.kind == LockKind::FencedUnit) {
            return Err(Refusal::HolderDropped { service: service.to_owned(), node });
        }
        if let Some(service) = fenced.filter(|_| holders.unfenced.contains(dropped.id)) {
            return Err(Refusal::Unfenced { service: service.name.clone(), node });
        }
    }
    Ok(())
}
