//! How long services wait after a failure. `cman config explain` prints these times, and the
//! simulator checks that no service waits for longer (INV-PROMPT).

use cman_config::{Config, FenceDevice, GUARD_AGENT, NodeConfig, Parsed, ServiceConfig};
use cman_quorum::{Guard, Timing};
use cman_replicated::locks::{LockKind, StopTime, wait_after_loss};
use core::time::Duration;

/// The waits that a configuration causes, for the node that takes longest. None of them includes
/// the time of an agent that talks to a fence device, or the start of the service itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TakeoverTimes {
    /// From a failure until the others have a view without the node.
    pub detection: Duration,
    /// From a failure until the first method has fenced the node. `None` if the cluster fences no
    /// node by itself.
    pub fencing: Option<Duration>,
    /// If the guard follows a device that fails: from the failure until the guard has had its time.
    pub guard_fallback: Option<Duration>,
    /// From a failure until the others may start all services of the node.
    pub services: Duration,
    /// From the first quorum after a restart of all members until services start, if the members
    /// remember that each absent node was fenced or has left.
    pub after_restart: Duration,
    /// The same if a node is missing whose state is unknown. `None` if it is never fenced.
    pub after_cold_start: Option<Duration>,
}

impl TakeoverTimes {
    /// `needs_witness`: whether the nodes that remain have quorum only with the witness.
    #[must_use]
    pub fn of(parsed: &Parsed, needs_witness: bool) -> Self {
        let Parsed { config, fencing, .. } = parsed;
        let timing = Timing::of(config.timeouts());
        let detection =
            if needs_witness { timing.view_by_witness(config.device_poll) } else { timing.token };
        let guard =
            config.guard.as_ref().map(|guard| Guard::resets_within(guard.stop_time, guard.timeout));
        let stop_waits = config.services.iter().map(|service| StopTime(service.stop_time).wait());
        let stop_wait = stop_waits.max().unwrap_or_default();

        let first_methods =
            config.nodes.iter().filter_map(|node| first_method(parsed, node, guard));
        let first_method = first_methods.max();
        let devices = || config.nodes.iter().flat_map(|node| fencing.devices(node.id));
        let has_device = !devices().all(is_guard);
        let has_fallback = has_device && devices().any(is_guard);
        let patience = fencing.automatic.and_then(|automatic| match automatic.after_join {
            Duration::MAX => None,
            after_join if has_device => Some(after_join),
            _ => Some(Duration::ZERO),
        });
        let until_fenced = first_method.unwrap_or_default();
        // The time to stop counts from quorum, which one of two nodes gets only by the fencing.
        let until_services = if config.survivor_acts {
            until_fenced + stop_wait
        } else {
            until_fenced.max(stop_wait)
        };
        Self {
            detection,
            fencing: first_method.map(|time| detection + time),
            guard_fallback: guard.filter(|_| has_fallback).map(|time| detection + time),
            services: detection + until_services,
            after_restart: stop_wait.max(guard.unwrap_or_default()),
            after_cold_start: patience
                .zip(first_method)
                .map(|(patience, method)| stop_wait.max(patience + method)),
        }
    }

    /// From a failure until the others may start one service of the node (LK-04, LK-05).
    #[must_use]
    pub fn of_service(&self, config: &Config, service: &ServiceConfig) -> Duration {
        let stop_wait = match service.unit() {
            Some(_) => StopTime(service.stop_time).wait(),
            None => wait_after_loss(LockKind::Address),
        };
        let fenced_after = self.fencing.unwrap_or(self.detection);
        if config.survivor_acts {
            fenced_after + stop_wait
        } else if service.fencing {
            fenced_after.max(self.detection + stop_wait)
        } else {
            self.detection + stop_wait
        }
    }
}

fn is_guard(device: &FenceDevice) -> bool {
    device.agent() == GUARD_AGENT
}

/// From the view without a node until its first usable method has succeeded.
fn first_method(parsed: &Parsed, node: &NodeConfig, guard: Option<Duration>) -> Option<Duration> {
    let Parsed { config, fencing, .. } = parsed;
    let after_loss = Some(fencing.automatic?.after_loss).filter(|delay| *delay != Duration::MAX)?;
    let mut methods = fencing.methods(node.id).iter().flat_map(|method| &method.devices);
    let devices = methods.find(|devices| guard.is_some() || !devices.iter().any(is_guard))?;

    let partner = config.nodes.iter().find(|other| other.id != node.id);
    let partner = partner.filter(|_| config.survivor_acts);
    let turn = partner.map(|partner| fencing.pair_wait(partner.id, node.id)).unwrap_or_default();
    let delays = after_loss + turn + devices.iter().map(FenceDevice::delay).sum();
    // The guard's time runs during the delays.
    let guard = guard.filter(|_| devices.iter().any(is_guard));
    Some(delays.max(guard.unwrap_or_default()))
}
