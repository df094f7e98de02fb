//! The times of a failover that follow from a configuration, for the commands that print them.

use super::survival::{Electorate, Survival};
use cman_config::{Config, GUARD_AGENT, NodeConfig, Parsed};
use cman_quorum::Timing;
use cman_verdict::failover::TakeoverTimes;
use core::time::Duration;

/// The timeouts of the protocol. They are longer than usual while a maintenance is configured.
pub(crate) fn timing(config: &Config) -> Timing {
    Timing::of(config.timeouts())
}

/// How long each stage of a failover takes, counted from the failure of a node.
pub(crate) fn takeover_times(parsed: &Parsed) -> TakeoverTimes {
    // If the nodes' own votes cannot survive a single failure, the survivors must also wait for
    // the vote of the witness, a tie-breaker on shared storage.
    let needs_witness = parsed.config.voting_witness().is_some()
        && Electorate::new(parsed, None).losses_survived(Survival::Continues) == Some(0);
    TakeoverTimes::of(&parsed.config, &parsed.fencing, needs_witness)
}

/// The time from the failure of a node until others may start all of its services (LK-04, LK-12).
pub(crate) fn replacement_time(parsed: &Parsed) -> Duration {
    takeover_times(parsed).services
}

/// Whether the first fence device of some node is a real device, such as a power switch, rather
/// than the node's own watchdog.
pub(super) fn uses_fence_device(Parsed { config, fencing, .. }: &Parsed) -> bool {
    let mut first_devices = config.nodes.iter().filter_map(|node| fencing.devices(node.id).next());
    first_devices.any(|device| device.agent() != GUARD_AGENT)
}

/// The words to append to a printed time. Nobody knows how long the agent of a real fence device
/// takes, so the times of this module leave that out.
pub(crate) fn agent_clause(parsed: &Parsed) -> &'static str {
    if uses_fence_device(parsed) { " and the time of the fence agent" } else { "" }
}

/// What happens when the two nodes of a cluster lose contact, and each tries to fence the other.
/// The node that begins first is expected to win.
pub(super) struct FenceRace<'a> {
    pub(super) winner: &'a NodeConfig,
    pub(super) loser: &'a NodeConfig,
    /// How much earlier the winner begins.
    pub(super) head_start: Duration,
}

impl<'a> FenceRace<'a> {
    /// Returns `None` unless the cluster has two nodes, which get quorum by fencing each other.
    pub(super) fn of(Parsed { config, fencing, .. }: &'a Parsed) -> Option<Self> {
        let [one, other] = config.nodes.as_slice() else { return None };
        if !config.survivor_acts {
            return None;
        }

        // A fencer waits for the delay of the victim's device. If both delays are equal, the node
        // with the higher id waits for an extra time, so that the race has a winner.
        let wait = |fencer: &NodeConfig, victim: &NodeConfig| {
            fencing.pair_wait(fencer.id, victim.id) + fencing.delay(victim.id)
        };
        let (winner, loser) =
            if wait(one, other) < wait(other, one) { (one, other) } else { (other, one) };
        let head_start = wait(loser, winner).saturating_sub(wait(winner, loser));
        Some(Self { winner, loser, head_start })
    }
}
