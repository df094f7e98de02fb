//! Refuses to give a service work that may still be running under another lock (LK-15).
//!
//! Each service has a cluster-wide lock, which is named after it. But what the lock protects is the
//! service's *work*: its IP addresses and its *steps*, such as mounts and systemd units. If a
//! change moved a unit from service `a` to service `b`, the unit could start under the lock of `b`
//! while it was still running on another node under the lock of `a`.

use super::{Refusal, held_locks};
use cman_config::{Config, ServiceConfig};
use cman_replicated::locks::ServiceHolders;

pub(super) fn check(old: &Config, new: &Config, holders: &ServiceHolders) -> Result<(), Refusal> {
    for service in new.services.iter().filter(|service| has_new_work(service, old)) {
        // Absent nodes are checked first. The refusal of `check_members` advises removing a
        // service, and while a node is absent, that service could not be added back.
        check_absent(service, old, holders)?;
        check_members(service, old, new, holders)?;
    }
    Ok(())
}

/// Whether a service is new, or has other addresses or steps than in `old`. Turning its fencing off
/// counts too, because the service then no longer waits for its previous holder to be fenced.
fn has_new_work(service: &ServiceConfig, old: &Config) -> bool {
    let Some(before) = old.services.iter().find(|before| before.name == service.name) else {
        return true;
    };
    let has_same_work = before.ips().eq(service.ips()) && before.steps == service.steps;
    let loses_fencing = before.fencing && !service.fencing;
    !has_same_work || loses_fencing
}

/// Refuses the change if a member may be running the work of `service` as part of another service.
fn check_members(
    service: &ServiceConfig,
    old: &Config,
    new: &Config,
    holders: &ServiceHolders,
) -> Result<(), Refusal> {
    let to = service.name.clone();

    // An enabled service can start at any moment, whether or not it has a holder now.
    for other in &old.services {
        if other.name != service.name && other.enabled && may_pass_work(other, service, new) {
            return Err(Refusal::WorkPasses { from: other.name.clone(), to });
        }
    }

    // A service that was disabled, removed or changed may still be stopping on its holder. The list
    // of holders is complete only once all members have reported.
    if holders.is_syncing {
        return Err(Refusal::Syncing);
    }
    for (report, holder) in held_locks(holders) {
        if report.service() == service.name {
            continue;
        }
        // The holder's work is unknown if its service has since been removed (no `definition`) or
        // changed (`redefined`), or if the work was started before the holder's daemon restarted
        // (`is_inherited`).
        let definition = old.services.iter().find(|other| other.name == report.service());
        let may_run_the_work = definition.is_none_or(|other| may_pass_work(other, service, new))
            || holders.redefined.contains(&holder.token)
            || holder.is_inherited();
        if may_run_the_work {
            let from = report.service().to_owned();
            return Err(Refusal::WorkStops { from, to, node: old.node_name(holder.node) });
        }
    }
    Ok(())
}

/// Whether `to`, a service of the `new` configuration, may get work that `from` has in the old one.
fn may_pass_work(from: &ServiceConfig, to: &ServiceConfig, new: &Config) -> bool {
    if from.shares_work_with(to) {
        return true;
    }

    // Different steps can be the same work under another name. For example, a unit, a mount and an
    // agent can all mount the same disk. So a step that `from` gives up may be any step of `to`,
    // unless both steps are systemd units. Those were already compared by name above.
    let from_later = new.services.iter().find(|service| service.name == from.name);
    let mut given_up =
        from.steps.iter().filter(|step| from_later.is_none_or(|later| !later.steps.contains(step)));
    given_up.any(|old_step| {
        to.steps.iter().any(|new_step| old_step.unit().is_none() || new_step.unit().is_none())
    })
}

/// Refuses the change if an absent node may still be running the work of `service`.
///
/// Only work that may outlast the node's loss of contact is a danger. A node that is cut off stops
/// all other work by itself, and every lock waits long enough for that (LK-04, LK-13).
fn check_absent(
    service: &ServiceConfig,
    old: &Config,
    holders: &ServiceHolders,
) -> Result<(), Refusal> {
    let (_, is_two_node) = old.quorum_rule();
    let has_steps = !service.steps.is_empty();
    let suspects = if has_steps && service.fencing {
        // Any absent node that is not fenced may be running the steps.
        &holders.unfenced
    } else if has_steps || is_two_node {
        // These absent nodes may be running a service with fencing, which could have the same
        // steps. A service without fencing would start without waiting for them. With `two_node`,
        // an absent node may have quorum, and so may even keep its addresses.
        &holders.possible_writers
    } else {
        return Ok(());
    };
    let Some(node) = suspects.iter().next() else { return Ok(()) };

    // A machine that was removed or replaced has no name any more, so the refusal gives its id.
    let service = service.name.clone();
    if old.node(node).is_none() || holders.replaced.contains(node) {
        return Err(Refusal::FormerMachine { service, id: node.get() });
    }
    Err(Refusal::Unfenced { service, node: old.node_name(node) })
}
