//! Computes how long a fence agent may take, from the timeouts that the agent applies itself.

use crate::fencing::description::Description;
use cman_config::FenceDevice;
use cman_verdict::failover::AGENT_TIME_LIMIT;
use std::time::Duration;

/// The highest limit that options can lead to.
const LIMIT_MAX: Duration = Duration::from_secs(3600);
/// An agent that gives up by itself reports why, so it gets a little more time than it allows
/// itself.
const MARGIN_SECONDS: u64 = 10;
/// A reboot switches the node off and on.
const ACTIONS_PER_REBOOT: u64 = 2;

/// The time limit for the agent of this device. It allows for all timeouts and waits of the agent,
/// in both actions of a reboot. Their values are the device's options, or else the defaults in the
/// agent's metadata.
pub(crate) fn limit_of(device: &FenceDevice, description: Option<&Description>) -> Duration {
    let configured = device.options().map(|option| (option.name.as_str(), option.value.as_str()));
    let configured: Vec<_> = configured.filter(|(name, _)| is_time(name)).collect();
    let is_configured = |name: &str| configured.iter().any(|(option, _)| same_name(option, name));

    let defaults = description.into_iter().flat_map(|description| &description.defaults);
    let defaults = defaults.map(|(name, value)| (name.as_str(), value.as_str()));
    let defaults = defaults.filter(|(name, _)| is_time(name) && !is_configured(name));

    let times = configured.iter().copied().chain(defaults).map(|(_, value)| seconds(value));
    let allowed = times.fold(0, u64::saturating_add).saturating_mul(ACTIONS_PER_REBOOT);
    Duration::from_secs(allowed.saturating_add(MARGIN_SECONDS)).clamp(AGENT_TIME_LIMIT, LIMIT_MAX)
}

/// Whether an option is a time, such as `power_timeout` or `power_wait`.
fn is_time(option: &str) -> bool {
    let last = option.rsplit(['_', '-']).next();
    // `disable_timeout` is a flag, despite its name.
    matches!(last, Some("timeout" | "wait")) && !option.starts_with("disable")
}

/// Agents accept both `-` and `_` in the name of an option.
fn same_name(one: &str, other: &str) -> bool {
    one.replace('-', "_") == other.replace('-', "_")
}

fn seconds(value: &str) -> u64 {
    let value = value.trim();
    value.strip_suffix('s').unwrap_or(value).parse().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit for a device with these options, whose agent has these defaults.
    fn limit(options: &str, defaults: &[(&str, &str)]) -> u64 {
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\"><clusternodes><clusternode name=\"n\" \
             nodeid=\"1\"><fence><method><device name=\"f\"/></method></fence></clusternode>\
             </clusternodes><fencedevices><fencedevice name=\"f\" agent=\"fence_x\" {options}/>\
             </fencedevices></cluster>"
        );
        let parsed = cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
        let node = parsed.fencing.of(parsed.config.nodes[0].id).unwrap();
        let devices = node.methods[0].devices.as_ref().unwrap();
        let defaults = defaults.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        let description = Description { defaults: defaults.collect(), ..Description::default() };
        limit_of(&devices[0], Some(&description)).as_secs()
    }

    #[test]
    fn an_agent_may_take_as_long_as_it_says() {
        // Each limit is twice the sum of the times, plus the margin. `port` is not a time.
        let defaults = [("power_timeout", "30"), ("shell_timeout", "500"), ("port", "900")];
        assert_eq!(limit("", &defaults), 2 * 530 + 10);
        assert_eq!(limit("shell-timeout=\"20s\"", &defaults), 2 * 50 + 10);
        assert_eq!(limit("power_wait=\"120\"", &[]), 2 * 120 + 10);

        // Without any valid time, the lowest limit applies.
        assert_eq!(limit("timeout=\"x\"", &[("disable_timeout", "600")]), 60);
        // An absurd time is cut to the highest limit.
        assert_eq!(limit("power_wait=\"999999999999\"", &defaults), 3600);
    }
}
