//! `cman config explain`: which failures the cluster survives, and how long a failover takes.
//!
//! The command explains either a file or the running cluster. It prints a summary, unless its
//! options ask a [`Question`] about one particular failure.
//!
//! Two things decide what a cluster survives. The [`Electorate`] says which nodes have enough votes
//! for quorum. The [`Redundancy`] says what else the nodes can do for each other, such as fencing a
//! node or taking a service over.

use super::{
    check::counted,
    explain_distance::Farthest,
    explain_fencing::{self, FencingJson},
    explain_question::{Part, Question},
    explain_quorum::{self, seconds, votes_text},
    failover_times::{takeover_times, timing},
    files,
    node_names::{name, names},
    options::Explain,
    survival::{Electorate, Survival},
    tolerance,
};
use crate::{
    submit::{Cluster, Membership},
    ui::{Answer, Dialect, json::Schema},
};
use cman_client::ipc::diagnosis::Redundancy;
use cman_config::{Config, Evidence, GuardConfig, Parsed, shown};
use cman_io::virtual_machine;
use cman_overview::json::LossJson;
use cman_quorum::{Timing, guard::Guard};
use cman_tool_support::Failure;
use cman_types::{NodeId, NodeSet};
use cman_verdict::losses::Loss;
use core::time::Duration;
use serde::Serialize;

/// Prints the summary, or answers the question. The exit status is 0 unless the answer is that the
/// cluster does not survive.
pub(crate) fn run(
    cluster: &Cluster,
    args: &Explain,
    json: bool,
    dialect: Dialect,
) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, args.file.as_deref())?;
    let configured = cman_config::parse(file.name(), file.bytes())?;
    let running = if args.file.is_none() { cluster.membership() } else { None };

    // The times and the redundancy follow from the fence methods that count (FR-21).
    let unguarded = unguarded_nodes(cluster, &configured, running.is_some());
    let mut parsed = configured.clone();
    if !unguarded.is_empty() {
        parsed.config.guard = None;
    } else if running.is_some()
        && let Some(guard) = &mut parsed.config.guard
    {
        guard.timeout = reset_delay(guard, cluster.longest_guard_promise());
    }
    let config = &parsed.config;
    let electorate = Electorate::new(&parsed, running.as_ref());

    // The daemon knows the real redundancy. Without it, assume that all works as configured.
    let reported = if running.is_some() { cluster.redundancy() } else { None };
    if reported.is_none() && running.is_some() && !config.services.is_empty() {
        crate::ui::output::message(
            "The daemon did not report its current state, so this is based on the configuration \
             alone.",
        );
    }
    let redundancy = reported.unwrap_or_else(|| electorate.planned_redundancy(&parsed));

    let question = Question::new(&parsed, args, &electorate, &redundancy)?;
    // The summary warns if the farthest member is too distant for the timeouts. Measuring the round
    // trips takes a moment, so that is skipped for a question.
    let farthest = if question.is_none() { Farthest::of(&cluster.paths()) } else { None };

    let answer = if json {
        let json = as_json(
            file.name(),
            &parsed,
            &configured,
            &electorate,
            &redundancy,
            question.as_ref(),
            farthest,
        );
        Answer::new("", json)
    } else if let Some(question) = &question {
        Answer::text(question.text(config, &electorate))
    } else {
        let mut summary = summary(&parsed, &configured, &unguarded, &electorate, &redundancy);
        summary.extend(farthest.and_then(|farthest| farthest.warning(config)));
        // Scripts parse the output of `ccs_tool explain`, so it has nothing but the summary.
        Answer::text(if dialect.is_classic() { summary } else { full_text(&parsed, &summary) })
    };
    Ok(answer.with_verdict(question.is_none_or(|question| question.survives())))
}

/// Surrounds the summary with the paragraphs that only `cman config explain` prints.
fn full_text(parsed: &Parsed, summary: &str) -> String {
    let timeline = explain_fencing::timeline(parsed).unwrap_or_default();
    format!("{}{timeline}\n{summary}", tolerance::summary(parsed))
}

/// How long the slowest watchdog needs, given the longest time that a guard has `promised`. Some
/// drivers reset the machine only when their timeout expires for the second time.
fn reset_delay(guard: &GuardConfig, promised: Duration) -> Duration {
    let mut delay = guard.timeout;
    // A promise is rounded to milliseconds.
    while Guard::resets_within(guard.stop_time, delay) + Duration::from_millis(1) < promised {
        delay += Duration::from_secs(1);
    }
    delay
}

/// The nodes whose watchdog does not count as fencing. Only the nodes themselves know that, so
/// without a running cluster, this machine stands for all of them.
fn unguarded_nodes(cluster: &Cluster, parsed: &Parsed, is_running: bool) -> NodeSet {
    match &parsed.config.guard {
        Some(_) if is_running => cluster.unguarded_members(),
        Some(guard) if guard.evidence == Evidence::Required && virtual_machine::is_detected() => {
            parsed.config.working_nodes().map(|node| node.id).collect()
        }
        _ => NodeSet::new(),
    }
}

/// What the cluster survives in general. `parsed` is `configured` without the guard if there are
/// `unguarded` nodes.
fn summary(
    parsed: &Parsed,
    configured: &Parsed,
    unguarded: &NodeSet,
    electorate: &Electorate,
    redundancy: &Redundancy,
) -> String {
    let config = &parsed.config;
    let needed = electorate.votes(&electorate.present).needed;
    let all_nodes: NodeSet = config.nodes.iter().map(|node| node.id).collect();
    let mut text = format!(
        "{}, version {}: {} with {}, quorum takes {needed}\n",
        shown(&config.cluster_name),
        config.config_version,
        counted(config.nodes.len(), "node"),
        votes_text(electorate.votes(&all_nodes).present),
    );

    let absent = all_nodes.without(&electorate.present);
    if !absent.is_empty() {
        text.push_str(&format!("Absent now: {}\n", names(config, &absent)));
    }
    let voters: NodeSet =
        config.nodes.iter().filter(|node| node.votes_only).map(|node| node.id).collect();
    if !voters.is_empty() {
        text.push_str(&format!("Votes only: {}\n", names(config, &voters)));
    }
    if timing(config).is_extended() {
        text.push_str("A maintenance is in progress, so these times are longer than usual.\n");
    }

    text.push_str(&explain_quorum::lines(parsed, electorate, redundancy));
    if let Some(guard) = &config.guard {
        text.push_str(&format!("Guard:      {}\n", watchdog_fencing(parsed, guard)));
    } else if !unguarded.is_empty() {
        text.push_str(&format!(
            "Guard:      the watchdog does not count as fencing for {}; see cman-watchdog(7)\n",
            names(config, unguarded)
        ));
    }
    text.push_str(&format!("Takeover:   {}\n", explain_fencing::takeover(parsed)));
    text.push_str(&format!("Outage:     {}\n", explain_fencing::outage(configured)));
    text.push_str(&format!("Alerts:     {}\n", alerts(config)));
    text
}

fn alerts(config: &Config) -> String {
    let Some(alert) = &config.alert else {
        return "none, so cman tells nobody about a failure; see `cman help alert set`".to_owned();
    };
    format!("sent after a failover, and when a problem lasts {} s", alert.delay.as_secs())
}

/// Only the lines of the summary about quorum, for commands that have changed the votes.
pub(crate) fn survival(parsed: &Parsed, running: Option<&Membership>) -> String {
    let electorate = Electorate::new(parsed, running);
    explain_quorum::lines(parsed, &electorate, &electorate.planned_redundancy(parsed))
}

/// Says how long the others wait for a silent node that has no fence device. The *guard* of such a
/// node stops its programs when the node loses quorum, or else lets the watchdog reset the machine.
fn watchdog_fencing(parsed: &Parsed, guard: &GuardConfig) -> String {
    let config = &parsed.config;
    let reset_time = Guard::resets_within(guard.stop_time, guard.timeout);
    let margin = reset_time.saturating_sub(guard.stop_time + guard.timeout);

    // The reset time counts from the moment that the others have agreed on a membership without the
    // node. That normally takes `token`, the time for which a member may be silent. It takes longer
    // if they need the vote of the witness, a tie-breaker on shared storage.
    let detection = takeover_times(parsed).detection;
    let witness = if detection > timing(config).token {
        format!(
            "; with the wait for the witness, that makes {:.1} s",
            (detection + reset_time).as_secs_f64()
        )
    } else {
        String::new()
    };

    format!(
        "a silent node counts as reset after {:.1} s: {} until its lease has ended and it is \
         removed, {} for programs to stop, {} of the watchdog, {:.1} s for clocks and the reset\
         {witness}",
        (timing(config).token + reset_time).as_secs_f64(),
        seconds(timing(config).token),
        seconds(guard.stop_time),
        seconds(guard.timeout),
        margin.as_secs_f64(),
    )
}

/// The output of `--json`. Its keys are documented in cman-json(7).
#[derive(Debug, Serialize)]
struct Json {
    schema: Schema,
    file: String,
    cluster: String,
    config_version: u64,
    members: Vec<u32>,
    votes: u32,
    needed: u32,
    may_fail: usize,
    weak_point: LossJson,
    losses_survived: Option<usize>,
    losses_survived_with_disk: Option<usize>,
    token_ms: u128,
    tolerance_ms: u128,
    round_trip_us: Option<u128>,
    round_trip_max_us: u128,
    witness: Option<String>,
    fencing: FencingJson,
    survives: Option<bool>,
    parts: Vec<PartJson>,
}

#[derive(Debug, Serialize)]
struct PartJson {
    members: Vec<u32>,
    votes: u32,
    quorate: bool,
    quorate_with_disk: bool,
    loss: LossJson,
}

fn as_json(
    file: &str,
    parsed: &Parsed,
    configured: &Parsed,
    electorate: &Electorate,
    redundancy: &Redundancy,
    question: Option<&Question>,
    farthest: Option<Farthest>,
) -> Json {
    let config = &parsed.config;
    let ids = |nodes: &NodeSet| nodes.iter().map(NodeId::get).collect();
    let loss_json = |loss: &Loss| LossJson::new(loss, |id| name(config, id));
    let all_votes = electorate.votes(&electorate.present);
    // This is the smallest set of nodes whose failure stops the cluster or a service.
    let weak_point = Loss::smallest(redundancy);

    let parts = question.into_iter().flat_map(|question| &question.parts);
    let parts = parts.map(|Part { members, survival, loss }| PartJson {
        members: ids(members),
        votes: electorate.votes(members).present,
        quorate: *survival == Survival::Continues,
        quorate_with_disk: *survival >= Survival::NeedsTieBreaker,
        loss: loss_json(loss),
    });

    // The result is `None` if there is no quorum even now, with the tie-breaker and without a
    // failure.
    let losses_survived_with_disk = electorate.losses_survived(Survival::NeedsTieBreaker);
    let has_quorum = losses_survived_with_disk.is_some();
    Json {
        schema: Schema,
        file: file.to_owned(),
        cluster: config.cluster_name.clone(),
        config_version: config.config_version,
        members: ids(&electorate.present),
        votes: all_votes.present,
        needed: all_votes.needed,
        may_fail: if has_quorum { weak_point.reserve() } else { 0 },
        weak_point: loss_json(&weak_point),
        losses_survived: electorate.losses_survived(Survival::Continues),
        losses_survived_with_disk,
        token_ms: timing(config).token.as_millis(),
        tolerance_ms: timing(config).tolerance.as_millis(),
        round_trip_us: farthest.map(|farthest| farthest.round_trip.as_micros()),
        round_trip_max_us: Timing::new(config.token).round_trip_max().as_micros(),
        witness: config.voting_witness().map(|witness| witness.location.to_string()),
        fencing: explain_fencing::as_json(parsed, configured),
        survives: question.map(Question::survives),
        parts: parts.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `iTCO_wdt` resets the machine only when its timeout expires for the second time.
    #[test]
    fn a_watchdog_needs_as_long_as_its_guard_has_promised() {
        let text = r#"<cluster name="a" config_version="1"><guard timeout="6"/>
            <clusternodes><clusternode name="n1" nodeid="1"/></clusternodes></cluster>"#;
        let guard = cman_config::parse("", text.as_bytes()).unwrap().config.guard.unwrap();
        let promise_for = |delay| Guard::resets_within(guard.stop_time, delay);

        assert_eq!(reset_delay(&guard, Duration::ZERO), guard.timeout);
        assert_eq!(reset_delay(&guard, promise_for(guard.timeout)), guard.timeout);
        assert_eq!(reset_delay(&guard, promise_for(guard.timeout * 2)), guard.timeout * 2);
    }

    /// Runs `explain --without NODE` for a cluster whose service `web` may run on n1 and n2, of
    /// which n2 is drained (takes no services). Returns the summary followed by the answer, and the
    /// JSON.
    fn explain_without(node: &str) -> (String, serde_json::Value) {
        let text = "<cluster name='a' config_version='1'><clusternodes>
            <clusternode name='n1' nodeid='1'/><clusternode name='n2' nodeid='2' drained='1'/>
            <clusternode name='n3' nodeid='3'/></clusternodes>
            <services><service name='web' address='10.0.0.9' nodes='n1,n2'/></services></cluster>";
        let parsed = &cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
        let electorate = &Electorate::new(parsed, None);
        let redundancy = &electorate.planned_redundancy(parsed);

        let args = Explain { file: None, without: vec![node.to_owned()], split: None };
        let question = Question::new(parsed, &args, electorate, redundancy).unwrap().unwrap();
        let json = as_json("", parsed, parsed, electorate, redundancy, Some(&question), None);
        let answer = question.text(&parsed.config, electorate);
        (
            summary(parsed, parsed, &NodeSet::new(), electorate, redundancy) + &answer,
            crate::ui::json::value(json),
        )
    }

    #[test]
    fn a_loss_that_stops_a_service_is_not_survived() {
        let (text, json) = explain_without("n1");
        for part in ["Losses:     the loss of n1 stops web;", "does not survive", "this stops web."]
        {
            assert!(text.contains(part), "{text}");
        }
        assert_eq!(json["survives"], false);
        assert_eq!(json["may_fail"], 0);
        assert_eq!(json["losses_survived"], 1, "the votes alone would allow one failure");
    }

    #[test]
    fn the_loss_of_a_drained_node_is_survived() {
        let (_, json) = explain_without("n2");
        assert_eq!(json["survives"], true);
    }

    #[test]
    fn the_json_has_all_fields_of_release_0_3_0() {
        let (_, json) = explain_without("n1");
        for (object, fields) in [
            (&json, "schema file cluster config_version members votes needed witness survives"),
            (&json, "losses_survived losses_survived_with_disk"),
            (&json, "token_ms round_trip_us round_trip_max_us"),
            (&json["fencing"], "survivor takeover_ms outage_without_reset_ms"),
            (&json["parts"][0], "members votes quorate quorate_with_disk"),
        ] {
            for field in fields.split(' ') {
                assert!(object.get(field).is_some(), "{field}: {object}");
            }
        }
    }
}
