//! What `cman config explain` and `ccs_tool explain` say about fencing: who survives a network
//! split, when the others take over, and which network outages are tolerated.
//!
//! A node is fenced either by a fence device, such as a power switch, or by its own *guard*. The
//! guard is a program that stops the protected programs when its node loses quorum, or else lets
//! the watchdog reset the machine.
//!
//! A *witness* is a tie-breaker on shared storage. In a cluster with `survivor_acts`, there are
//! only two nodes, and one of them gets quorum by fencing the other.

use crate::config::{
    failover_times::{FenceRace, agent_clause, takeover_times, timing, uses_fence_device},
    survival::{Electorate, Survival},
};
use cman_config::{Config, GuardConfig, Parsed, shown};
use cman_quorum::guard::Guard;
use cman_verdict::failover::TakeoverTimes;
use core::time::Duration;
use serde::Serialize;

/// Separates the lines of one entry of the summary, and indents them below its label.
const NEXT_LINE: &str = ";\n            ";

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

/// Says who survives a network split, if the cluster has two nodes that fence each other.
pub(super) fn survivor(parsed: &Parsed) -> Option<String> {
    let race = FenceRace::of(parsed)?;
    let winner = shown(&race.winner.name);
    let loser = shown(&race.loser.name);
    Some(format!(
        "{winner} fences {loser} and continues alone, if its agent needs less than {}; then \
         {loser} begins to fence {winner}",
        seconds(race.head_start)
    ))
}

/// Puts the times of one failover in order, so that the lines of the summary do not seem to
/// contradict each other. `None` if no failover with fencing can happen.
pub(super) fn timeline(parsed: &Parsed) -> Option<String> {
    let times = takeover_times(parsed);
    let fenced = times.fencing?;
    let losses = Electorate::new(parsed, None).losses_survived(Survival::NeedsTieBreaker)?;
    // The loss of a single node can end the quorum, and without quorum nobody fences.
    if losses == 0 {
        return None;
    }

    let noticed = timing(&parsed.config).token;
    let agent = agent_clause(parsed);
    let mut lines = Vec::new();
    // If there are services, the text that precedes the timeline already says how long their
    // clients wait.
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

/// Says when the others may take over from a node that has failed.
pub(super) fn takeover(parsed: &Parsed) -> String {
    let Parsed { config, fencing, .. } = parsed;
    let times = takeover_times(parsed);
    let Some(time) = times.fencing else {
        return "the cluster fences no node by itself: set that up (see `cman fence --help`), or \
                leave it to a program such as Pacemaker"
            .to_owned();
    };

    let agent = agent_clause(parsed);
    let node_without_method = config
        .nodes
        .iter()
        .find(|node| !node.votes_only && fencing.devices(node.id).next().is_none());
    let exception = node_without_method
        .map(|node| format!("; a node without a method, such as {}, never is", shown(&node.name)));
    let survival = if config.voting_witness().is_some() {
        Survival::NeedsTieBreaker
    } else {
        Survival::Continues
    };
    let can_lose_quorum = Electorate::new(parsed, None).losses_survived(survival) == Some(0);
    let condition = if can_lose_quorum { ", but only if quorum remains without it" } else { "" };

    let mut lines = vec![format!(
        "a silent node is fenced after up to {}{agent}{condition}{}",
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

/// Says how much longer than the fencing the services of a failed node have to wait, and how long
/// services wait for a node that is missing when the cluster starts.
fn service_waits(parsed: &Parsed, times: &TakeoverTimes) -> Vec<String> {
    let mut lines = Vec::new();
    if parsed.config.survivor_acts {
        let wait = seconds(times.services.saturating_sub(times.fencing.unwrap_or_default()));
        lines.push(format!("its services start {wait} after that, to let them stop"));
    } else if times.fencing.is_none_or(|fenced| times.services > fenced) {
        let wait = seconds(times.services);
        lines.push(format!("its services start after {wait} at the earliest, to let them stop"));
    }

    // With `two_node`, a node that starts alone gets no quorum, so these waits do not apply.
    if let Some(wait) = times.after_cold_start
        && !parsed.config.two_node
    {
        let wait = seconds(wait);
        let agent = agent_clause(parsed);
        lines.push(format!("if a node is missing at startup, services wait for {wait}{agent}"));
        // The wait differs if the members remember across a restart what has become of the node.
        if !parsed.config.has_quorumd {
            let wait = seconds(times.after_restart);
            lines.push(format!("if that node had left or was fenced, they wait for up to {wait}"));
        }
    }
    lines
}

/// The longest network outage that ends before any guard lets its watchdog reset the machine.
fn longest_outage_without_reset(config: &Config, guard: &GuardConfig) -> Duration {
    Guard::outage_within(&timing(config), guard.stop_time + Guard::gives_up_after(guard.timeout))
}

/// Says what an outage of the whole network does to the machines, depending on its length.
pub(super) fn outage(parsed: &Parsed) -> String {
    let Parsed { config, fencing, .. } = parsed;
    // The settings of automatic fencing matter only if the cluster can really fence a node.
    let automatic = takeover_times(parsed).fencing.and(fencing.automatic);
    let fencing_text = automatic.map(|automatic| {
        if config.survivor_acts {
            format!(
                "beyond {} (`post_fail_delay` lengthens that) one node is fenced, unless the fence \
                 devices are out of reach as well",
                seconds(Guard::outage_within(&timing(config), automatic.after_loss))
            )
        } else if automatic.after_join == Duration::MAX {
            "no node is fenced after it".to_owned()
        } else if !uses_fence_device(parsed) {
            "a node that returns late simply joins".to_owned()
        } else {
            format!(
                "afterwards, a missing node has {} to come back before it is fenced \
                 (`post_join_delay`)",
                seconds(automatic.after_join)
            )
        }
    });

    let guard_text = config.guard.as_ref().map(|guard| {
        format!(
            "up to {} no program is stopped, and up to {} no machine is reset (`stop_time` \
             lengthens both); a longer one resets only machines whose programs cannot be stopped",
            seconds(Guard::outage_within(&timing(config), guard.stop_time)),
            seconds(longest_outage_without_reset(config, guard)),
        )
    });

    let parts: Vec<_> = guard_text.into_iter().chain(fencing_text).collect();
    let effect =
        if parts.is_empty() { "cman switches no machine off".to_owned() } else { parts.join("; ") };
    format!("of the whole network: {effect}")
}

/// The main figures of these texts, for `--json`.
#[derive(Debug, Serialize)]
pub(super) struct FencingJson {
    survivor: Option<u32>,
    takeover_ms: Option<u128>,
    outage_without_reset_ms: Option<u128>,
}

/// `parsed` has the guard as it counts for fencing. It gives up by its `configured` times, however.
pub(super) fn as_json(parsed: &Parsed, configured: &Parsed) -> FencingJson {
    let config = &configured.config;
    let outage = config.guard.as_ref().map(|guard| longest_outage_without_reset(config, guard));
    FencingJson {
        survivor: FenceRace::of(parsed).map(|race| race.winner.id.get()),
        takeover_ms: takeover_times(parsed).fencing.map(|time| time.as_millis()),
        outage_without_reset_ms: outage.map(|time| time.as_millis()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A configuration with automatic fencing, and with one node for each entry of `delays`. The
    /// entry is the delay of its fence device, in seconds. `elements` is further XML.
    fn parse(elements: &str, agent: &str, delays: &[u32]) -> Parsed {
        let node = |(id, delay)| {
            format!(
                r#"<clusternode name="n{id}" nodeid="{id}"><fence><method>
                <device name="d" delay="{delay}"/></method></fence></clusternode>"#
            )
        };
        let nodes: String = (1..).zip(delays).map(node).collect();
        let text = format!(
            r#"<cluster name="a" config_version="1">{elements}<fence_daemon automatic="1"/>
            <clusternodes>{nodes}</clusternodes>
            <fencedevices><fencedevice name="d" agent="{agent}"/></fencedevices></cluster>"#
        );
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap()
    }

    /// A configuration in which the guards fence the nodes. `fence_cman` is the agent for that.
    fn with_guards(nodes: usize) -> Parsed {
        parse("<guard/>", "fence_cman", &vec![0; nodes])
    }

    /// A delay postpones the fencing of its node, so the node with the longer delay survives. With
    /// equal delays, node 2 waits 10 s more, so that node 1 wins. The takeover time is the longer
    /// of the two waits, plus 1.8 s to notice the failure.
    #[test]
    fn the_delays_of_two_nodes_decide_who_survives_a_split() {
        for (delays, survivor, takeover_ms) in
            [([0, 0], 1, 11_800), ([0, 5], 2, 6_800), ([0, 10], 2, 11_800), ([3, 3], 1, 14_800)]
        {
            let parsed = parse(r#"<cman two_node="1" expected_votes="1"/>"#, "fence_x", &delays);
            let json = as_json(&parsed, &parsed);
            assert_eq!((json.survivor, json.takeover_ms), (Some(survivor), Some(takeover_ms)));
            assert_eq!(
                Electorate::new(&parsed, None).losses_survived(Survival::Continues),
                Some(1)
            );
        }
    }

    #[test]
    fn no_takeover_is_promised_that_cannot_happen() {
        let guard_is_missing = parse("", "fence_cman", &[0; 3]);
        assert_eq!(takeover_times(&guard_is_missing).fencing, None);

        // One of two nodes has no quorum, so it may not fence the other one.
        assert!(takeover(&with_guards(2)).contains("only if quorum"));
    }

    #[test]
    fn the_timeline_begins_with_the_time_that_clients_see() {
        let expected = "\
Clients of a service that needs fencing would wait at least 9.4 s.
The steps of a failover, each counted from the moment that a node dies:
  after 1.8 s, the others notice the failure
  after 9.4 s, the node has been fenced
";
        assert_eq!(timeline(&with_guards(3)).unwrap(), expected);
        assert_eq!(timeline(&with_guards(2)), None);
    }

    #[test]
    fn the_times_of_the_guard_are_named() {
        let parsed = with_guards(3);
        assert_eq!(takeover(&parsed), "a silent node is fenced after up to 9.4 s");
        assert!(outage(&parsed).contains("up to 2.6 s no machine is reset"), "{}", outage(&parsed));
    }
}
