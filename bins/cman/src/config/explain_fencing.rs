//! What `cman config explain` and `ccs_tool explain` say about fencing: who survives a network
//! split, when the others take over, and which network outages are tolerated.

use crate::config::{
    explain::timing,
    survival::{Electorate, Survival},
};
use cman_config::{Config, GUARD_AGENT, GuardConfig, NodeConfig, Parsed, shown};
use cman_failover_plan::TakeoverTimes;
use cman_quorum::guard::Guard;
use cman_types::FeatureLevel;
use core::time::Duration;
use serde::Serialize;

/// Continues an entry of the summary below its beginning.
const NEXT_LINE: &str = ";\n            ";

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

pub(super) fn times(parsed: &Parsed) -> TakeoverTimes {
    let needs_witness = parsed.config.voting_witness().is_some()
        && Electorate::new(parsed, None).losses_survived(Survival::Continues) == Some(0);
    TakeoverTimes::of(parsed, needs_witness)
}

/// The time from the failure of a node until others may start all of its services (LK-04, LK-12).
pub(crate) fn replacement_time(parsed: &Parsed) -> Duration {
    times(parsed).services
}

/// What these times leave out.
pub(crate) fn agent_clause(Parsed { config, fencing, .. }: &Parsed) -> &'static str {
    let mut first_devices = config.nodes.iter().filter_map(|node| fencing.devices(node.id).next());
    let has_switch = first_devices.any(|device| device.agent() != GUARD_AGENT);
    if has_switch { " and the time of the fence agent" } else { "" }
}

/// Puts the times of one failover in order, so that the lines of the summary do not seem to
/// contradict each other. `None` if no failover with fencing can happen.
pub(super) fn timeline(parsed: &Parsed) -> Option<String> {
    let times = times(parsed);
    let fenced = times.fencing?;
    Electorate::new(parsed, None)
        .losses_survived(Survival::NeedsTieBreaker)
        .filter(|&losses| losses > 0)?;
    let (noticed, agent) = (timing(&parsed.config).token, agent_clause(parsed));
    let mut lines = Vec::new();
    // With services, the line before this one has the time that their clients see.
    if parsed.config.services.is_empty() {
        lines.push(format!(
            "Clients of a service that needs fencing would wait at least {}{agent}.",
            seconds(times.services)
        ));
    }
    lines
        .push("The steps of a failover, each counted from the moment that a node dies:".to_owned());
    lines.push(format!("  after {}, the others notice the failure", seconds(noticed)));
    if times.detection > noticed {
        lines.push(format!(
            "  after {}, the witness has given them quorum",
            seconds(times.detection)
        ));
    }
    lines.push(format!("  after {}{agent}, the node has been fenced", seconds(fenced)));
    Some(lines.join("\n") + "\n")
}

/// When the others may take over from a node that has failed.
pub(crate) fn takeover(parsed: &Parsed) -> String {
    let Parsed { config, fencing, .. } = parsed;
    let times = times(parsed);
    let Some(time) = times.fencing else {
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
    let mut lines = vec![format!(
        "a silent node is fenced after up to {}{agent}{quorum}{}",
        seconds(time),
        exception.unwrap_or_default()
    )];
    if let Some(fallback) = times.guard_fallback {
        lines.push(format!(
            "if the agent fails, the watchdog counts instead, but not before {}",
            seconds(fallback)
        ));
    }
    if !config.services.is_empty() {
        lines.extend(service_waits(parsed, &times));
    }
    lines.join(NEXT_LINE)
}

/// The waits of services that the time of a fencing does not show.
fn service_waits(parsed: &Parsed, times: &TakeoverTimes) -> Vec<String> {
    let mut lines = Vec::new();
    if parsed.config.survivor_acts {
        let wait = seconds(times.services.saturating_sub(times.fencing.unwrap_or_default()));
        lines.push(format!("its services start {wait} after that, to let them stop"));
    } else if Some(times.services) > times.fencing {
        let wait = seconds(times.services);
        lines.push(format!("its services start after {wait} at the earliest, to let them stop"));
    }
    // One of two nodes without a tie-breaker gets no quorum when it starts alone.
    if let Some(wait) = times.after_cold_start.filter(|_| !parsed.config.two_node) {
        let (wait, agent) = (seconds(wait), agent_clause(parsed));
        lines.push(format!("if a node is missing at startup, services wait for {wait}{agent}"));
        if parsed.config.feature_level >= FeatureLevel::STORED_FENCING && !parsed.config.has_quorumd
        {
            let wait = seconds(times.after_restart);
            lines.push(format!("if that node had left or was fenced, they wait for up to {wait}"));
        }
    }
    lines
}

fn without_reset(config: &Config, guard: &GuardConfig) -> Duration {
    Guard::outage_within(&timing(config), guard.stop_time + Guard::gives_up_after(guard.timeout))
}

/// Which outage of the whole network switches no machine off.
pub(crate) fn outage(parsed: &Parsed) -> String {
    let Parsed { config, fencing, .. } = parsed;
    let automatic = times(parsed).fencing.and(fencing.automatic);
    let fenced = automatic.map(|automatic| match automatic.after_join {
        _ if config.survivor_acts => format!(
            "beyond {} (`post_fail_delay` lengthens that) one node is fenced, unless the fence \
             devices are out of reach as well",
            seconds(Guard::outage_within(&timing(config), automatic.after_loss))
        ),
        Duration::MAX => "no node is fenced after it".to_owned(),
        _ if agent_clause(parsed).is_empty() => "a node that returns late simply joins".to_owned(),
        delay => format!(
            "afterwards, a missing node has {} to come back before it is fenced \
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
        takeover_ms: times(parsed).fencing.map(|time| time.as_millis()),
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
        assert_eq!(times(&parse("", "fence_cman", &[0; 3])).fencing, None);
        assert!(takeover(&parse("<guard/>", "fence_cman", &[0; 2])).contains("only if quorum"));
    }

    #[test]
    fn the_timeline_begins_with_the_time_that_clients_see() {
        let expected = "\
Clients of a service that needs fencing would wait at least 9.4 s.
The steps of a failover, each counted from the moment that a node dies:
  after 1.8 s, the others notice the failure
  after 9.4 s, the node has been fenced
";
        assert_eq!(timeline(&parse("<guard/>", "fence_cman", &[0; 3])).unwrap(), expected);
        assert_eq!(timeline(&parse("<guard/>", "fence_cman", &[0; 2])), None);
    }

    #[test]
    fn the_times_of_the_guard_are_named() {
        let parsed = parse("<guard/>", "fence_cman", &[0; 3]);
        assert_eq!(takeover(&parsed), "a silent node is fenced after up to 9.4 s");
        assert!(outage(&parsed).contains("up to 4.5 s no machine is reset"), "{}", outage(&parsed));
    }
}
