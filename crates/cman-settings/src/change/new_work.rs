//! Two services have two locks, so one could start while the other one still stops (KP-11).

use super::{Refusal, held, node_name};
use cman_config::{Config, ServiceConfig};
use cman_services::locks::ServiceHolders;
use cman_types::holder_state::HolderState;

pub(super) fn check(old: &Config, new: &Config, holders: &ServiceHolders) -> Result<(), Refusal> {
    let is_new = |service: &&ServiceConfig| {
        let work = (&service.name, service.address, &service.unit);
        old.services.iter().all(|it| (&it.name, it.address, &it.unit) != work)
    };
    for service in new.services.iter().filter(is_new) {
        let to = service.name.clone();
        let mut others = old.services.iter().filter(|it| it.name != to);
        if let Some(other) = others.find(|it| it.shares_work_with(service)) {
            return Err(Refusal::WorkPasses { from: other.name.clone(), to });
        }
        for (name, holder) in held(holders).filter(|(name, _)| *name != service.name) {
            let is_removed = old.services.iter().all(|it| it.name != name);
            if is_removed || HolderState::from_note(&holder.terms.note).is_ending() {
                let node = node_name(holder.node, old);
                return Err(Refusal::WorkStops { from: name.to_owned(), to, node });
            }
        }
    }
    Ok(())
}
