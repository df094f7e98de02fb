//! Decides in which order a method uses its devices.

use cman_config::FenceDevice;
use std::time::Duration;

/// One run of an agent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Step<'c> {
    /// The device that the agent controls.
    pub(crate) device: &'c FenceDevice,
    /// The action of the agent; `None` for the default of the device.
    pub(crate) action: Option<String>,
    /// How long to wait before.
    pub(crate) delay: Duration,
    /// Whether the node is not fenced if this fails. It stays fenced if it cannot be switched on
    /// again.
    pub(crate) must_succeed: bool,
}

/// The steps of a method. A single device performs the configured action, or its default.
///
/// Several devices are switched off one after another before any is switched on: a node with two
/// power supplies that restart in turn would never lose power. A device that usually switches off
/// and does not restart the node, like a switch of a storage network, is not switched on again.
/// `usual` returns the default action of the agent of a device; `None` if it cannot be found.
pub(crate) fn steps(
    devices: &[FenceDevice],
    mut usual: impl FnMut(&FenceDevice) -> Option<String>,
) -> Vec<Step<'_>> {
    let step = |device, action: Option<&str>| Step {
        device,
        action: action.map(str::to_owned),
        delay: device.delay(),
        must_succeed: true,
    };
    if let [device] = devices {
        return vec![step(device, device.action())];
    }
    let (mut off, mut on) = (Vec::new(), Vec::new());
    for device in devices {
        let action = device.action().map(str::to_owned).or_else(|| usual(device));
        let action = action.as_deref();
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
    use crate::fencing::test_support::devices;

    fn actions(method: &str, usual: &[(&str, Option<&str>)]) -> Vec<String> {
        let devices = devices(method);
        let usual = |device: &FenceDevice| {
            let (_, action) = usual.iter().find(|(agent, _)| *agent == device.agent()).unwrap();
            action.map(str::to_owned)
        };
        let text = |step: &Step<'_>| {
            let action = step.action.as_deref().unwrap_or("-");
            let optional = if step.must_succeed { "" } else { "?" };
            format!("{}:{action}{optional}", step.device.name())
        };
        steps(&devices, usual).iter().map(text).collect()
    }

    #[test]
    fn a_single_device_performs_the_configured_action() {
        assert_eq!(actions("a", &[]), ["a:-"]);
        assert_eq!(actions("a=reboot", &[]), ["a:reboot"]);
    }

    #[test]
    fn all_supplies_are_off_before_one_is_on() {
        let usual = [("agent_a", Some("reboot")), ("agent_b", Some("reboot"))];
        assert_eq!(actions("a b", &usual), ["a:off", "b:off", "a:on?", "b:on?"]);
        assert_eq!(actions("a=reboot b=reboot", &[]), ["a:off", "b:off", "a:on?", "b:on?"]);
        assert_eq!(actions("a=off a=on b=off b=on", &[]), ["a:off", "b:off", "a:on?", "b:on?"]);
    }

    #[test]
    fn what_is_usually_off_stays_off() {
        let usual = [("agent_a", Some("reboot")), ("agent_b", Some("off")), ("agent_c", None)];
        assert_eq!(actions("a b c", &usual), ["a:off", "b:off", "c:off", "a:on?"]);
    }

    #[test]
    fn only_several_devices_need_descriptions() {
        let described = |method| {
            let mut names = Vec::new();
            steps(&devices(method), |device| {
                names.push(device.name().to_owned());
                None
            });
            names
        };
        assert_eq!(described("b"), [""; 0]);
        assert_eq!(described("a b=off"), ["a"]);
        assert_eq!(described("a b"), ["a", "b"]);
    }
}
