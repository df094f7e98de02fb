//! What `cman config explain` and `ccs_tool explain` say about fencing: who survives a network
//! split, when the others take over, and which network outages are tolerated.

use crate::config::{
    explain::{timing, view_by_witness},
    survival::{Electorate, Survival},
};
use cman_config::{Config, FenceDevice, GUARD_AGENT, GuardConfig, NodeConfig, Parsed, shown};
use cman_quorum::guard::Guard;
use cman_replicated::locks::StopTime;
use core::time::Duration;
use serde::Serialize;

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

/// Of two nodes that fence each other, the one that begins, the other one, and the time between.
pub(crate) fn pair(
    Parsed { config, fencing, .. }: &Parsed,
) -> Option<(&NodeConfig, &NodeConfig, Duration)> {
    let [one, other] = config.nodes.as_slice() else { return None };
    let start =
        |by: &NodeConfig, of: &NodeConfig| fencing.pair_wait(by.id, of.id) + fencing.delay(of.id);
    let (first, second) =
        if start(one, other) < start(other, one) { (one, other) } else { (other, one) };
    config.survivor_acts.then(|| (first, second, start(second, first) - start(first, second)))
}

/// Who survives a cut between two nodes that fence each other.
pub(crate) fn survivor(parsed: &Parsed) -> Option<String> {
    let (first, second, lead) = pair(parsed)?;
    let (first, second) = (shown(&first.name), shown(&second.name));
    Some(format!(
        "{first} fences {second} and continues alone, if its agent needs less than {}; then \
         {second} begins to fence {first}",
        seconds(lead)
    ))
}

/// The longest time from the failure of a node until its first method has succeeded, without the
/// time of agents that use a device. `None` if the cluster fences no node by itself.
fn takeover_time(parsed: &Parsed) -> Option<Duration> {
    let Parsed { config, fencing, .. } = parsed;
    let after_loss = fencing.automatic.map(|it| it.after_loss).filter(|it| *it != Duration::MAX)?;
    let of_device = |device: &FenceDevice| {
        let guard = config.guard.as_ref().filter(|_| device.agent() == GUARD_AGENT);
        device.delay()
            + guard.map(|it| Guard::resets_within(it.stop_time, it.timeout)).unwrap_or_default()
    };
    let of_node = |node: &NodeConfig| -> Option<Duration> {
        let can_work = |it: &FenceDevice| it.agent() != GUARD_AGENT || config.guard.is_some();
        let mut methods = fencing.methods(node.id).iter().flat_map(|it| &it.devices);
        let devices = methods.find(|devices| devices.iter().all(can_work))?;
        Some(devices.iter().map(of_device).sum())
    };
    let wait = pair(parsed).map(|(first, second, _)| fencing.pair_wait(second.id, first.id));
    // Fencing begins with the new view.
    Some(
        view_time(parsed)
            + after_loss
            + wait.unwrap_or_default()
            + config.nodes.iter().filter_map(of_node).max()?,
    )
}

/// The time from the failure of a node to the view without it.
fn view_time(parsed: &Parsed) -> Duration {
    let (config, electorate) = (&parsed.config, Electorate::new(parsed, None));
    let needs_witness = config.voting_witness().is_some()
        && electorate.losses_survived(Survival::Continues) == Some(0);
    if needs_witness { view_by_witness(config) } else { config.token_in_force() }
}

/// The time from the failure of a node until others may start all of its services (LK-04, LK-12).
pub(crate) fn replacement_time(parsed: &Parsed) -> Duration {
    let waits = parsed.config.services.iter().map(|service| StopTime(service.stop_time).wait());
    let unfenced = view_time(parsed) + waits.max().unwrap_or_default();
    unfenced.max(takeover_time(parsed).unwrap_or_default())
}

/// What these times leave out.
pub(crate) fn agent_clause(Parsed { config, fencing, .. }: &Parsed) -> &'static str {
    let mut first_devices = config.nodes.iter().filter_map(|node| fencing.devices(node.id).next());
    let has_switch = first_devices.any(|device| device.agent() != GUARD_AGENT);
    if has_switch { " and the time of the fence agent" } else { "" }
}

/// When the others may take over from a node that has failed.
pub(crate) fn takeover(parsed: &Parsed) -> String {
    let Parsed { config, fencing, .. } = parsed;
    let Some(time) = takeover_time(parsed) else {
        return "the cluster fences no node by itself: a program such as Pacemaker has to do that"
            .to_owned();
    };
    let agent = agent_clause(parsed);
    let unfenced =
        config.nodes.iter().find(|it| !it.votes_only && fencing.devices(it.id).next().is_none());
    let exception = unfenced
        .map(|it| format!("; a node without a method, such as {}, never is", shown(&it.name)));
    let survival = if config.voting_witness().is_some() {
        Survival::NeedsTieBreaker
    } else {
        Survival::Continues
    };
    let is_fragile = Electorate::new(parsed, None).losses_survived(survival) == Some(0);
    let quorum = if is_fragile { ", but only if quorum remains without it" } else { "" };
    format!(
        "a silent node is fenced after up to {}{agent}{quorum}{}",
        seconds(time),
        exception.unwrap_or_default()
    )
}

fn without_reset(config: &Config, guard: &GuardConfig) -> Duration {
    Guard::outage_within(&timing(config), guard.stop_time + Guard::gives_up_after(guard.timeout))
}

/// Which outage of the whole network switches no machine off.
pub(crate) fn outage(parsed: &Parsed) -> String {
    let Parsed { config, fencing, .. } = parsed;
    let automatic = takeover_time(parsed).and(fencing.automatic);
    let fenced = automatic.map(|automatic| match automatic.after_join {
        _ if config.survivor_acts => format!(
            "beyond {} (`post_fail_delay` lengthens that) one node is fenced, unless the fence \
             devices are out of reach as well",
            seconds(Guard::outage_within(&timing(config), automatic.after_loss))
        ),
        Duration::MAX => "no node is fenced after it".to_owned(),
        delay => format!(
            "no node is fenced after it that returns within {} of the one before \
             (`post_join_delay`)",
            seconds(delay)
        ),
    });
    let reset = config.guard.as_ref().map(|guard| {
        format!(
            "up to {} no program is stopped, and up to {} no machine is reset (`stop_time` \
             lengthens both); a longer one resets only machines whose programs cannot be stopped",
            seconds(Guard::outage_within(&timing(config), guard.stop_time)),
            seconds(without_reset(config, guard)),
        )
    });
    let parts: Vec<_> = reset.into_iter().chain(fenced).collect();
    let effect =
        if parts.is_empty() { "cman switches no machine off".to_owned() } else { parts.join("; ") };
    format!("of the whole network: {effect}")
}

/// The same figures for programs.
#[derive(Debug, Serialize)]
pub(super) struct FencingJson {
    survivor: Option<u32>,
    takeover_ms: Option<u128>,
    outage_without_reset_ms: Option<u128>,
}

pub(super) fn as_json(parsed: &Parsed) -> FencingJson {
    let config = &parsed.config;
    let outage = config.guard.as_ref().map(|guard| without_reset(config, guard));
    FencingJson {
        survivor: pair(parsed).map(|(first, ..)| first.id.get()),
        takeover_ms: takeover_time(parsed).map(|time| time.as_millis()),
        outage_without_reset_ms: outage.map(|time| time.as_millis()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node for each delay.
    fn parse(more: &str, agent: &str, delays: &[u32]) -> Parsed {
        let node = |(id, delay)| {
            format!(
                r#"<clusternode name="n{id}" nodeid="{id}"><fence><method>
                <device name="d" delay="{delay}"/></method></fence></clusternode>"#
            )
        };
        let nodes: String = (1..).zip(delays).map(node).collect();
        let text = format!(
            r#"<cluster name="a" config_version="1">{more}<fence_daemon automatic="1"/>
            <clusternodes>{nodes}</clusternodes>
            <fencedevices><fencedevice name="d" agent="{agent}"/></fencedevices></cluster>"#
        );
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap()
    }

    #[test]
    fn a_delay_replaces_the_wait_of_the_second_node() {
        for (delays, survivor, takeover_ms) in
            [([0, 0], 1, 11_800), ([0, 5], 2, 6_800), ([0, 10], 2, 11_800), ([3, 3], 1, 14_800)]
        {
            let parsed = parse(r#"<cman two_node="1" expected_votes="1"/>"#, "fence_x", &delays);
            let json = as_json(&parsed);
            assert_eq!((json.survivor, json.takeover_ms), (Some(survivor), Some(takeover_ms)));
            assert_eq!(
                Electorate::new(&parsed, None).losses_survived(Survival::Continues),
                Some(1)
            );
        }
    }

    #[test]
    fn no_takeover_is_promised_that_cannot_happen() {
        assert_eq!(takeover_time(&parse("", "fence_cman", &[0; 3])), None);
        assert!(takeover(&parse("<guard/>", "fence_cman", &[0; 2])).contains("only if quorum"));
    }

    #[test]
    fn the_times_of_the_guard_are_named() {
        let parsed = parse("<guard/>", "fence_cman", &[0; 3]);
        assert_eq!(takeover(&parsed), "a silent node is fenced after up to 9.4 s");
        assert!(outage(&parsed).contains("up to 4.5 s no machine is reset"), "{}", outage(&parsed));
    }
}
