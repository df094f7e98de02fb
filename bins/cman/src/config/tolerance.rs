//! `cman config tolerate`, and what other commands say about the tolerance.
//!
//! The *tolerance* is the longest interruption that has no effect on the cluster, be it a network
//! outage or a pause of a machine. It lengthens the *token timeout*, after which a silent
//! node counts as dead. So a higher tolerance makes every failover slower, and the texts name both
//! times.

use crate::{
    config::{
        change,
        failover_times::{takeover_times, timing, uses_fence_device},
        files,
        options::Files,
        survival::{Electorate, Survival},
        watchdog_timeout::{self, ArmedNodes},
    },
    submit::Cluster,
    ui::{Answer, Common, duration, json::Schema},
};
use cman_config::{Config, Parsed, ServiceConfig, TOKEN_DEFAULT, TOLERANCES};
use cman_service::longest_keeper_pause;
use cman_tool_support::Failure;
use cman_types::{Span, lock::STOP_TIME};
use cman_verdict::words::listed;
use core::time::Duration;
use serde::Serialize;

/// The tolerance of a new cluster.
pub(crate) const OF_NEW_CLUSTERS: Duration = Duration::from_secs(5);

/// systemd restarts a daemon that has not reported for this long (`WatchdogSec` in `cman.service`).
const DAEMON_WATCHDOG: Duration = Duration::from_secs(30);

const NANOS_PER_MILLI: u32 = 1_000_000;

/// Reads a tolerance from the command line. It must be a whole number of milliseconds.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    let is_valid = |time: &Duration| {
        TOLERANCES.contains(time) && time.subsec_nanos().is_multiple_of(NANOS_PER_MILLI)
    };
    let time = duration::parse(text).ok().filter(is_valid);
    time.ok_or_else(|| "expected a time from 1s to 5m, such as 5s".to_owned())
}

#[derive(Serialize)]
struct Shown {
    schema: Schema,
    tolerance_ms: u128,
    token_ms: u128,
}

/// Prints the tolerance in force, and what it costs.
pub(crate) fn show(cluster: &Cluster) -> Result<Answer, Failure> {
    let parsed = files::parse_present(cluster)?;
    let timing = timing(&parsed.config);
    let json = Shown {
        schema: Schema,
        tolerance_ms: timing.tolerance.as_millis(),
        token_ms: timing.token.as_millis(),
    };
    Ok(Answer::new(summary(&parsed), json))
}

/// Changes the tolerance of the cluster. The timeout of the watchdog changes with it, unless the
/// operator has chosen that timeout.
pub(crate) fn set(
    common: &Common,
    cluster: &Cluster,
    tolerance: Duration,
) -> Result<Answer, Failure> {
    let timeout_of = |parsed: &Parsed| parsed.config.guard.as_ref().map(|guard| guard.timeout);
    // `files::parse_present` would print a notice if this node's file differs from the
    // configuration in force. The change below prints that notice already.
    let old_file = cluster.configuration()?.config;
    let old_timeout = cman_config::parse("", old_file.bytes()).ok().as_ref().and_then(timeout_of);
    // Remember which watchdogs count as fencing, to warn of any that the change puts out of use.
    let armed = ArmedNodes::now(common);

    let mut answer =
        change::run(cluster, &Files::default(), |file| cman_edit::set_tolerance(file, tolerance))?;

    // The change is done, so a failure to read it back is no failure of the command.
    let Ok(parsed) = files::parse_present(cluster) else { return Ok(answer) };
    answer.messages.extend(summary(&parsed).lines().map(str::to_owned));
    if let Some(old_timeout) = old_timeout
        && timeout_of(&parsed) != Some(old_timeout)
    {
        answer.messages.extend(watchdog_timeout::failover_time(&parsed));
        if let Some(warning) = armed.warning_after_change(common, &parsed.config, old_timeout) {
            answer.add_message(warning);
        }
    }
    Ok(answer)
}

/// The tolerance together with the failover time, and a line for each exception.
pub(super) fn summary(parsed: &Parsed) -> String {
    let config = &parsed.config;
    let timing = timing(config);
    let interruptions = if timing.is_extended() {
        "During this maintenance, interruptions"
    } else {
        "Interruptions"
    };
    let mut lines = vec![format!(
        "{interruptions} of up to {} do no harm. {}",
        Span(timing.tolerance),
        after_power_cut(parsed)
    )];
    lines.extend(pause_limits(config, Some("any `cman run` jobs".to_owned()), timing.tolerance));
    lines.extend(watchdog_timeout::shortfall(config));

    // Instead of setting a tolerance, an operator may have raised the token timeout directly.
    let has_long_token = config.token > TOKEN_DEFAULT;
    if has_long_token && config.tolerance.is_none() && !config.services.is_empty() {
        lines.push(
            "A failing check or a lost carrier may move a service sooner, because no tolerance is \
             set. Set one with `cman config tolerate`."
                .to_owned(),
        );
    }
    if has_long_token && config.tolerance.is_some() {
        lines.push(format!(
            "The token timeout of {} makes these times longer. Unless the nodes are far apart, \
             remove `token` from <totem> with `cman config edit`.",
            Span(config.token)
        ));
    }
    lines.join("\n") + "\n"
}

/// Says how long the cluster, or its slowest service, needs to recover from the death of one node.
fn after_power_cut(parsed: &Parsed) -> String {
    let config = &parsed.config;
    let times = takeover_times(parsed);
    let losses = Electorate::new(parsed, None).losses_survived(Survival::NeedsTieBreaker);
    if losses.unwrap_or(0) == 0 {
        return "A power cut of one node can stop the cluster.".to_owned();
    }

    let can_move = |service: &&ServiceConfig| {
        service.enabled && config.nodes.iter().filter(|node| service.is_meant_for(node)).count() > 1
    };
    let services = config.services.iter().filter(can_move);
    let Some(slowest) = services.max_by_key(|service| times.of_service(config, service)) else {
        return format!("After a power cut, the others go on after {}.", Span(times.detection));
    };

    // With `survivor_acts`, one of two nodes gets quorum only by fencing the other, so every
    // service waits for that.
    let waits_for_fencing = slowest.fencing || config.survivor_acts;
    if waits_for_fencing && times.fencing.is_none() {
        return format!("After a power cut, {} waits until the node is fenced.", slowest.name);
    }

    let has_agent = waits_for_fencing && uses_fence_device(parsed);
    let time = Span(times.of_service(config, slowest));
    // The fence agent runs while the cluster waits for the old service to stop, so only a slow
    // agent adds to the time.
    let agent = if has_agent { ", or later if the fence agent is slow" } else { "" };
    format!("After a power cut, {} starts on another node in about {time}{agent}.", slowest.name)
}

/// The exceptions to the tolerance: one sentence for each timer that expires during a shorter
/// pause.
///
/// A snapshot may freeze the processes of a virtual machine while its timers keep running. `jobs`
/// describes the `cman run` jobs that such a pause would end, if there can be any.
pub(crate) fn pause_limits(
    config: &Config,
    jobs: Option<String>,
    tolerance: Duration,
) -> Vec<String> {
    let mut limits = Vec::new();
    if let Some(jobs) = jobs {
        // A timer ends `cman run` and its job if the lock has not been checked for this long.
        limits.push((STOP_TIME, format!("ends {jobs}")));
    }

    // The keeper, which runs the services, is killed by a timer if it is frozen for too long. That
    // limit is shorter if a systemd unit has no fencing, because only a working keeper can end such
    // a unit.
    let unfenced =
        config.services.iter().filter(|service| service.unit().is_some() && !service.fencing);
    let unfenced: Vec<_> = unfenced.map(|service| service.name.clone()).collect();
    if !unfenced.is_empty() {
        let effect =
            format!("stops its services, because there is no fencing for {}", listed(&unfenced));
        let has_unfenced_unit = true;
        limits.push((longest_keeper_pause(config.timeouts(), has_unfenced_unit), effect));
    }

    if let Some(settings) = &config.guard {
        let limit = watchdog_timeout::pause_limit(settings);
        limits.push((limit, "may be reset by its watchdog".to_owned()));
    }

    // The daemon reports to systemd twice per timeout, so half of the timeout may have passed when
    // the pause begins.
    limits.push((DAEMON_WATCHDOG / 2, "may restart its daemon".to_owned()));

    limits.retain(|(limit, _)| *limit < tolerance);
    let sentence = |(limit, effect)| {
        format!(
            "If a machine is paused for {} while its clock keeps running, it {effect}.",
            Span(limit)
        )
    };
    limits.into_iter().map(sentence).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A configuration whose nodes are fenced by their watchdogs. `elements` is further XML.
    fn parsed(nodes: u32, tolerance_ms: u32, elements: &str) -> Parsed {
        let node = |id| {
            format!(
                "<clusternode name='n{id}' nodeid='{id}'><fence><method name='guard'>\
                 <device name='guard'/></method></fence></clusternode>"
            )
        };
        let nodes: String = (1..=nodes).map(node).collect();
        let text = format!(
            "<cluster name='a' config_version='1' tolerance='{tolerance_ms}'>\
             <clusternodes>{nodes}</clusternodes><fence_daemon automatic='1'/><guard/>{elements}\
             <fencedevices><fencedevice name='guard' agent='fence_cman'/></fencedevices></cluster>"
        );
        cman_config::parse("", text.as_bytes()).unwrap()
    }

    #[test]
    fn the_summary_names_the_tolerance_the_failover_time_and_the_exceptions() {
        let database = "<services><service name='db' unit='postgresql'/></services>";
        let expected = "\
Interruptions of up to 5 s do no harm. After a power cut, db starts on another node in about 14 s.
If a machine is paused for 2 s while its clock keeps running, it ends any `cman run` jobs.
If a machine is paused for 4.5 s while its clock keeps running, it may be reset by its watchdog.
The watchdog timeout of 5 s does not cover a pause of 5 s. To raise it, run `cman fence watchdog \
--watchdog-timeout 6s`, which makes a failover that waits for the watchdog 1 s slower.
";
        assert_eq!(summary(&parsed(3, 5000, database)), expected);
        assert!(summary(&parsed(2, 5000, database)).contains("one node can stop the cluster"));
    }

    #[test]
    fn an_address_waits_for_no_fencing() {
        let address = "<services><service name='ip' address='10.0.0.9'/></services>";
        let expected = "Interruptions of up to 1 s do no harm. After a power cut, ip starts on \
                        another node in about 2.1 s.\n";
        assert_eq!(summary(&parsed(3, 1000, address)), expected);
    }

    #[test]
    fn only_limits_below_the_tolerance_are_named() {
        let services = "<services><service name='web' unit='nginx' fencing='off'/></services>";
        let config = parsed(1, 1000, services).config;
        // The last word of each sentence shows which limit it is about.
        let last_words = |seconds| {
            let jobs = Some("backup".to_owned());
            let sentences = pause_limits(&config, jobs, Duration::from_secs(seconds));
            let last_word = |text: &String| text.rsplit(' ').next().unwrap().to_owned();
            sentences.iter().map(last_word).collect::<Vec<_>>()
        };

        // The lowest limit is the 2 s of the jobs, and the highest is the 15 s of the daemon.
        assert_eq!(last_words(2), [""; 0]);
        assert_eq!(last_words(16), ["backup.", "web.", "watchdog.", "daemon."]);
    }

    #[test]
    fn a_tolerance_is_whole_milliseconds_within_the_limits() {
        assert_eq!(parse("2.5s"), Ok(Duration::from_millis(2500)));
        for text in ["0", "999ms", "301s", "1.0005s", "5000", "soon"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_daemon_watchdog_matches_the_systemd_unit() {
        let unit = include_str!("../../../../packaging/cman.service");
        assert!(unit.contains(&format!("\nWatchdogSec={}\n", DAEMON_WATCHDOG.as_secs())));
    }
}
