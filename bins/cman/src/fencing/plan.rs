//! Plans the steps of a fence method: which of its devices are switched off and on, and in which
//! order.

use cman_config::FenceDevice;
use std::time::Duration;

/// One run of an agent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Step<'c> {
    /// The device that the agent controls.
    pub(crate) device: &'c FenceDevice,
    /// The action of the agent; `None` for the default of the device.
    pub(crate) action: Option<String>,
    /// How long to wait before the step.
    pub(crate) delay: Duration,
    /// Whether the fencing fails if this step does. A node is fenced even if it cannot be switched
    /// on again.
    pub(crate) must_succeed: bool,
}

/// The steps of a method. A single device performs the configured action, or its default.
///
/// Several devices are all switched off before any is switched on, because a node with two power
/// supplies that restart one after the other would never lose power. A device whose action is
/// `off`, such as a switch of a storage network, is not switched on again.
///
/// A hypervisor only ever switches its machine off. It reports a machine that it has saved as off,
/// and a start would resume that machine with its disks still mounted (FR-24).
///
/// `default_action` returns the default action of a device's agent, or `None` if that is unknown.
pub(crate) fn steps(
    devices: &[FenceDevice],
    mut default_action: impl FnMut(&FenceDevice) -> Option<String>,
) -> Vec<Step<'_>> {
    let step = |device, action: Option<&str>| Step {
        device,
        action: action.map(str::to_owned),
        delay: device.delay(),
        must_succeed: true,
    };
    if let [device] = devices
        && !device.has_hypervisor_agent()
    {
        return vec![step(device, device.action())];
    }

    let mut off = Vec::new();
    let mut on = Vec::new();
    for device in devices {
        if device.has_hypervisor_agent() {
            if device.stops_node() {
                off.push(step(device, Some("off")));
            }
            continue;
        }
        let action = device.action().map(str::to_owned).or_else(|| default_action(device));
        let action = action.as_deref();
        // `reboot` is split into two steps. An unknown default action counts as `off`.
        if !matches!(action, Some("on" | "enable")) {
            let action = action.filter(|action| *action != "reboot").unwrap_or("off");
            off.push(step(device, Some(action)));
        }
        if matches!(action, Some("on" | "enable" | "reboot")) {
            let delay = Duration::ZERO;
            on.push(Step { delay, must_succeed: false, ..step(device, Some("on")) });
        }
    }
    off.append(&mut on);
    off
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The devices of a method that is written in short: `a b=off` has the device `a`, and the
    /// device `b` with the action `off`. The device `a` has the agent `agent_a`, and so on.
    fn devices(method: &str) -> Vec<FenceDevice> {
        let device = |text: &str| match text.split_once('=') {
            Some((name, action)) => format!("<device name='{name}' action='{action}'/>"),
            None => format!("<device name='{text}'/>"),
        };
        let used: String = method.split(' ').map(device).collect();
        let defined = ["a", "b", "c"]
            .map(|name| format!("<fencedevice name='{name}' agent='agent_{name}'/>"))
            .concat()
            + "<fencedevice name='host' agent='/usr/sbin/fence_virsh'/>";
        let text = format!(
            "<cluster name='a' config_version='1'><clusternodes><clusternode name='n1' nodeid='1'>\
             <fence><method>{used}</method></fence></clusternode></clusternodes>\
             <fencedevices>{defined}</fencedevices></cluster>"
        );

        let parsed = cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
        parsed.fencing.methods(parsed.config.nodes[0].id)[0].devices.clone().unwrap()
    }

    /// The steps of a method as `DEVICE:ACTION`, given the default action of each agent. `-` stands
    /// for the default action, and `?` marks a step that may fail.
    fn actions(method: &str, defaults: &[(&str, Option<&str>)]) -> Vec<String> {
        let devices = devices(method);
        let defaults = |device: &FenceDevice| {
            let (_, action) = defaults.iter().find(|(agent, _)| *agent == device.agent()).unwrap();
            action.map(str::to_owned)
        };
        let text = |step: &Step<'_>| {
            let action = step.action.as_deref().unwrap_or("-");
            let optional = if step.must_succeed { "" } else { "?" };
            format!("{}:{action}{optional}", step.device.name())
        };
        steps(&devices, defaults).iter().map(text).collect()
    }

    #[test]
    fn a_single_device_performs_the_configured_action() {
        assert_eq!(actions("a", &[]), ["a:-"]);
        assert_eq!(actions("a=reboot", &[]), ["a:reboot"]);
    }

    /// FR-24
    #[test]
    fn a_hypervisor_never_starts_its_machine() {
        for method in ["host", "host=reboot", "host=off host=on"] {
            assert_eq!(actions(method, &[]), ["host:off"], "{method}");
        }
    }

    #[test]
    fn all_supplies_are_off_before_one_is_on() {
        let defaults = [("agent_a", Some("reboot")), ("agent_b", Some("reboot"))];
        assert_eq!(actions("a b", &defaults), ["a:off", "b:off", "a:on?", "b:on?"]);
        assert_eq!(actions("a=reboot b=reboot", &[]), ["a:off", "b:off", "a:on?", "b:on?"]);
        assert_eq!(actions("a=off a=on b=off b=on", &[]), ["a:off", "b:off", "a:on?", "b:on?"]);
    }

    #[test]
    fn a_device_stays_off_unless_its_default_action_is_reboot() {
        let defaults = [("agent_a", Some("reboot")), ("agent_b", Some("off")), ("agent_c", None)];
        assert_eq!(actions("a b c", &defaults), ["a:off", "b:off", "c:off", "a:on?"]);
    }

    #[test]
    fn default_actions_are_looked_up_only_if_a_method_has_several_devices() {
        let looked_up = |method| {
            let mut names = Vec::new();
            steps(&devices(method), |device| {
                names.push(device.name().to_owned());
                None
            });
            names
        };
        assert_eq!(looked_up("b"), [""; 0]);
        assert_eq!(looked_up("a b=off"), ["a"]);
        assert_eq!(looked_up("a b"), ["a", "b"]);
    }
}
