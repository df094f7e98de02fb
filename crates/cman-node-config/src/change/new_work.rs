//! An address or a step comes under a lock only when it runs under no other one (LK-15).

use super::{Refusal, held};
use cman_config::{Config, ServiceConfig};
use cman_replicated::locks::ServiceHolders;
use cman_service::reports::{Holder, Report};

pub(super) fn check(old: &Config, new: &Config, holders: &ServiceHolders) -> Result<(), Refusal> {
    let is_known = |service: &ServiceConfig| {
        let known = old.services.iter().find(|it| it.name == service.name);
        let known = known.filter(|it| it.ips().eq(service.ips()) && it.steps == service.steps);
        known.is_some_and(|known| service.fencing || !known.fencing)
    };
    for service in new.services.iter().filter(|service| !is_known(service)) {
        // The other refusal advises a removal, which this one would keep from being undone.
        check_absent(service, old, holders)?;
        check_members(service, old, new, holders)?;
    }
    Ok(())
}

fn check_members(
    service: &ServiceConfig,
    old: &Config,
    new: &Config,
    holders: &ServiceHolders,
) -> Result<(), Refusal> {
    let to = service.name.clone();
    let may_share = |other: &ServiceConfig| may_pass(other, service, new);
    let mut others = old.services.iter().filter(|it| it.name != to && it.enabled);
    if let Some(other) = others.find(|it| may_share(it)) {
        return Err(Refusal::WorkPasses { from: other.name.clone(), to });
    }
    if holders.is_syncing {
        return Err(Refusal::Syncing);
    }
    let may_have_it = |(report, holder): &(Report<'_>, Holder)| {
        let defined = old.services.iter().find(|other| other.name == report.service());
        defined.is_none_or(may_share)
            || holders.redefined.contains(&holder.token)
            // A new daemon does not know under which definition the work was started.
            || holder.is_inherited()
    };
    let mut others = held(holders).filter(|(report, _)| report.service() != service.name);
    let Some((report, holder)) = others.find(may_have_it) else { return Ok(()) };
    let from = report.service().to_owned();
    Err(Refusal::WorkStops { from, to, node: old.node_name(holder.node) })
}

/// Whether `to` may get work that `from` has before the change. A disk has many names, and so has
/// what an agent starts: a unit, a mount and an agent can all mount it.
fn may_pass(from: &ServiceConfig, to: &ServiceConfig, new: &Config) -> bool {
    let later = new.services.iter().find(|it| it.name == from.name);
    let mut given_up =
        from.steps.iter().filter(|step| later.is_none_or(|it| !it.steps.contains(step)));
    from.shares_work_with(to)
        || given_up
            .any(|old| to.steps.iter().any(|new| old.unit().is_none() || new.unit().is_none()))
}

/// Work that ends by itself needs no check, because each lock waits for that (LK-04, LK-13).
fn check_absent(
    service: &ServiceConfig,
    old: &Config,
    holders: &ServiceHolders,
) -> Result<(), Refusal> {
    let (_, is_pair) = old.quorum_rule();
    let nodes = match service.steps.first() {
        Some(_) if service.fencing => &holders.unfenced,
        None if !is_pair => return Ok(()),
        _ => &holders.possible_writers,
    };
    let Some(node) = nodes.iter().next() else { return Ok(()) };
    let service = service.name.clone();
    if old.node(node).is_none() || holders.replaced.contains(node) {
        return Err(Refusal::FormerMachine { service, id: node.get() });
    }
    Err(Refusal::Unfenced { service, node: old.node_name(node) })
}
