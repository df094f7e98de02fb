//! Computes how long services are down after a node has failed. `cman config explain` prints these
//! times, and the simulator checks that no service waits for longer (INV-PROMPT).
//!
//! A takeover waits for up to three things:
//!
//! 1. *Detection*: the other nodes agree on a membership (a *view*) without the failed node.
//! 2. *Fencing*: a device switches the node off. Or the others wait until its *guard*, a program
//!    with a watchdog, must have stopped the node's work.
//! 3. The *stop wait*: the time in which a node that was only cut off stops its services by itself.
//!
//! Fencing and the stop wait normally run at the same time. But the stop wait begins only with
//! quorum, and in a *pair* (`Config::survivor_acts`) the survivor gets quorum only by fencing its
//! partner. There the two times add up.

use cman_config::{Config, FenceDevice, Fencing, GUARD_AGENT, NodeConfig, ServiceConfig};
use cman_quorum::{Guard, Timing};
use cman_replicated::locks::{LockKind, StopTime, wait_after_loss};
use core::time::Duration;

/// As a delay before automatic fencing, this means that the fencing never happens.
const NEVER: Duration = Duration::MAX;

/// The waits that a configuration causes, for the node that takes longest. None of them includes
/// the time of an agent that talks to a fence device, or the start of the service itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TakeoverTimes {
    /// From a failure until the others have a view without the node.
    pub detection: Duration,
    /// From a failure until the first method has fenced the node. `None` if the cluster fences no
    /// node by itself.
    pub fencing: Option<Duration>,
    /// From a failure until the guard has fenced the node, in case the fence devices fail. `None`
    /// unless the cluster has both devices and the guard.
    pub guard_fallback: Option<Duration>,
    /// From a failure until the others may start all services of the node.
    pub services: Duration,
    /// From the first quorum after a restart of all members until services start, if the members
    /// remember that each absent node was fenced or has left.
    pub after_restart: Duration,
    /// Like `after_restart`, but with an absent node whose state is unknown, and which must
    /// therefore be fenced. `None` if such a node is never fenced automatically.
    pub after_cold_start: Option<Duration>,
}

impl TakeoverTimes {
    /// `needs_witness` says whether the remaining nodes have quorum only with the vote of the
    /// witness, a tie-breaker on shared storage. Waiting for that vote lengthens the detection.
    #[must_use]
    pub fn of(config: &Config, fencing: &Fencing, needs_witness: bool) -> Self {
        let timing = Timing::of(config.timeouts());
        let detection =
            if needs_witness { timing.view_by_witness(config.device_poll) } else { timing.token };
        let guard_time =
            config.guard.as_ref().map(|guard| Guard::resets_within(guard.stop_time, guard.timeout));
        let stop_waits = config.services.iter().map(|service| StopTime(service.stop_time).wait());
        let stop_wait = stop_waits.max().unwrap_or_default();

        let fencing_time = config
            .nodes
            .iter()
            .filter_map(|node| first_method_time(config, fencing, node, guard_time))
            .max();
        let until_fenced = fencing_time.unwrap_or_default();
        let until_services = if config.survivor_acts {
            until_fenced + stop_wait
        } else {
            until_fenced.max(stop_wait)
        };

        let devices = || config.nodes.iter().flat_map(|node| fencing.devices(node.id));
        let has_device = !devices().all(is_guard);
        let fallback_time = if has_device && devices().any(is_guard) { guard_time } else { None };

        // After a cold start, a node that may still be booting gets time to join before a device
        // switches it off. Fencing by the guard harms no node, so it needs no such delay.
        let join_delay = fencing.automatic.and_then(|automatic| match automatic.after_join {
            NEVER => None,
            after_join if has_device => Some(after_join),
            _ => Some(Duration::ZERO),
        });

        Self {
            detection,
            fencing: fencing_time.map(|time| detection + time),
            guard_fallback: fallback_time.map(|time| detection + time),
            services: detection + until_services,
            after_restart: stop_wait.max(guard_time.unwrap_or_default()),
            after_cold_start: join_delay
                .zip(fencing_time)
                .map(|(join_delay, fencing_time)| stop_wait.max(join_delay + fencing_time)),
        }
    }

    /// From a failure until the others may start this service. Every service needs its stop wait
    /// (LK-04), but only a service with fencing also waits for the fencing (LK-05).
    #[must_use]
    pub fn of_service(&self, config: &Config, service: &ServiceConfig) -> Duration {
        // A service that consists only of addresses has no unit, and needs only the wait for an
        // address.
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

/// The time from the detection of a node's failure until its first usable fence method has
/// succeeded. Returns `None` if the node is not fenced automatically. `guard_time` is how long the
/// guard needs, if there is one.
fn first_method_time(
    config: &Config,
    fencing: &Fencing,
    node: &NodeConfig,
    guard_time: Option<Duration>,
) -> Option<Duration> {
    let after_loss = fencing.automatic?.after_loss;
    if after_loss == NEVER {
        return None;
    }

    // A method that relies on the guard is usable only if the guard is configured. `devices` is a
    // `Result`, so `flat_map` skips the methods that are invalid.
    let mut device_lists = fencing.methods(node.id).iter().flat_map(|method| &method.devices);
    let devices =
        device_lists.find(|devices| guard_time.is_some() || !devices.iter().any(is_guard))?;

    // In a pair, one node waits before it fences, so that the two do not switch each other off.
    let pair_wait = match config.nodes.iter().find(|other| other.id != node.id) {
        Some(partner) if config.survivor_acts => fencing.pair_wait(partner.id, node.id),
        _ => Duration::ZERO,
    };
    let delays = after_loss + pair_wait + devices.iter().map(FenceDevice::delay).sum();

    // The guard acts on the failed node itself, so its time runs during the delays.
    match guard_time {
        Some(guard_time) if devices.iter().any(is_guard) => Some(delays.max(guard_time)),
        _ => Some(delays),
    }
}
