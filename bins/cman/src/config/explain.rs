//! `cman config explain`: which losses and partitions the cluster survives, and how long detection
//! takes.

use crate::{
    config::{
        check::counted,
        explain_distance::Farthest,
        explain_fencing::{self, FencingJson},
        files,
        options::Explain,
        pause_risk,
        survival::{Electorate, Survival},
        tolerance,
    },
    submit::{Cluster, Membership},
    ui::{Answer, Dialect, json::Schema},
};
use cman_client::ipc::diagnosis::Redundancy;
use cman_config::{Config, GuardConfig, Parsed, shown};
use cman_overview::json::LossJson;
use cman_quorum::{Timing, guard::Guard};
use cman_tool_support::Failure;
use cman_types::{NodeId, NodeSet};
use cman_verdict::{
    losses::Loss,
    words::{effect, listed},
};
use core::time::Duration;
use serde::Serialize;

/// Explains the cluster, or answers whether it survives what the options name. The exit status is 0
/// if it does.
///
/// # Errors
/// The configuration cannot be used, or an option names an unknown node.
pub(crate) fn run(
    cluster: &Cluster,
    args: &Explain,
    json: bool,
    dialect: Dialect,
) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, args.file.as_deref())?;
    let parsed = cman_config::parse(file.name(), file.bytes())?;
    let running = if args.file.is_none() { cluster.membership() } else { None };
    let electorate = Electorate::new(&parsed, running.as_ref());
    let config = &parsed.config;
    let facts = running.as_ref().and_then(|_| cluster.redundancy());
    if facts.is_none() && running.is_some() && !config.services.is_empty() {
        crate::ui::output::message(
            "The daemon did not report its current state, so this is based on the configuration \
             alone.",
        );
    }
    let facts = facts.unwrap_or_else(|| electorate.planned(&parsed));
    let question = Question::new(&parsed, args, &electorate, &facts)?;
    // Measuring takes a moment, and no question depends on it.
    let farthest = if question.is_none() { Farthest::of(&cluster.paths()) } else { None };
    let answer = match &question {
        _ if json => Answer::new(
            "",
            as_json(file.name(), &parsed, &electorate, &facts, question.as_ref(), farthest),
        ),
        Some(question) => Answer::text(question.text(config, &electorate)),
        None => {
            let distance = farthest.and_then(|it| it.warning(config)).unwrap_or_default();
            let summary = summary(&parsed, &electorate, &facts, running.is_some()) + &distance;
            // Scripts read the text of the classic tool.
            if dialect.is_classic() {
                Answer::text(summary)
            } else {
                let timeline = explain_fencing::timeline(&parsed).unwrap_or_default();
                let mut text = format!("{}{timeline}\n{summary}", tolerance::summary(&parsed));
                for paragraph in pause_risk::explanation(&parsed) {
                    text.push_str(&format!("\n{paragraph}\n"));
                }
                Answer::text(text)
            }
        }
    };
    Ok(answer.with_verdict(question.is_none_or(|question| question.survives())))
}

/// What the cluster survives in general.
fn summary(
    parsed: &Parsed,
    electorate: &Electorate,
    facts: &Redundancy,
    is_running: bool,
) -> String {
    let config = &parsed.config;
    let needed = electorate.votes(&electorate.present, 0).needed;
    let all_nodes = config.nodes.iter().map(|node| node.id).collect();
    let mut text = format!(
        "{}, version {}: {} with {}, quorum takes {needed}\n",
        shown(&config.cluster_name),
        config.config_version,
        counted(config.nodes.len(), "node"),
        votes_of(electorate.votes(&all_nodes, 0).present),
    );
    let absent: NodeSet = config
        .nodes
        .iter()
        .map(|node| node.id)
        .filter(|&id| !electorate.present.contains(id))
        .collect();
    if is_running && !absent.is_empty() {
        text.push_str(&format!("Absent now: {}\n", names(config, &absent)));
    }
    let voters: NodeSet = config.nodes.iter().filter(|it| it.votes_only).map(|it| it.id).collect();
    if !voters.is_empty() {
        text.push_str(&format!("Votes only: {}\n", names(config, &voters)));
    }
    if timing(config).is_extended() {
        text.push_str("A maintenance is in progress, so these times are longer than usual.\n");
    }
    text.push_str(&quorum_lines(parsed, electorate, facts));
    text.extend(
        config.guard.as_ref().map(|guard| format!("Guard:      {}\n", reset(parsed, guard))),
    );
    text.push_str(&format!("Takeover:   {}\n", explain_fencing::takeover(parsed)));
    text.push_str(&format!("Outage:     {}\n", explain_fencing::outage(parsed)));
    text.push_str(&format!("Alerts:     {}\n", alerts(config)));
    text
}

fn alerts(config: &Config) -> String {
    let Some(alert) = &config.alert else {
        return "none, so cman tells nobody about a failure; see `cman help alert set`".to_owned();
    };
    format!("sent after a failover, and when a problem lasts {} s", alert.delay.as_secs())
}

/// The lines of the summary about quorum.
pub(crate) fn survival(parsed: &Parsed, running: Option<&Membership>) -> String {
    let electorate = Electorate::new(parsed, running);
    quorum_lines(parsed, &electorate, &electorate.planned(parsed))
}

fn quorum_lines(parsed: &Parsed, electorate: &Electorate, facts: &Redundancy) -> String {
    let (config, needed) = (&parsed.config, electorate.votes(&electorate.present, 0).needed);
    let partitions =
        explain_fencing::survivor(parsed).unwrap_or_else(|| partitions(config, electorate, needed));
    let witness = config.voting_witness().map(|witness| {
        format!(
            "Witness:    {}; if half of the nodes fail, the others keep their quorum. They go on \
             after about {:.1} s, not counting the time for fencing\n",
            witness.location,
            view_by_witness(config).as_secs_f64()
        )
    });
    format!(
        "Losses:     {}\nPartitions: {partitions}\nDetection:  {}\n{}",
        losses(config, electorate, facts),
        detection(config),
        witness.filter(|_| breaks_ties(electorate)).unwrap_or_default()
    )
}

/// The times in force, which a maintenance lengthens.
pub(crate) fn timing(config: &Config) -> Timing {
    Timing::of(config.timeouts())
}

/// The time from a failure to the view of a half that needs the witness.
pub(super) fn view_by_witness(config: &Config) -> Duration {
    timing(config).view_by_witness(config.device_poll)
}

/// Whether the vote of a witness counts: with an odd number of votes there is no tie.
fn breaks_ties(electorate: &Electorate) -> bool {
    let present = |device| electorate.votes(&electorate.present, device).present;
    present(1) > present(0)
}

/// What the cluster calls its quorum device.
fn device_name(config: &Config) -> &'static str {
    if config.voting_witness().is_some() { "the witness" } else { "the quorum disk" }
}

/// When the others may take over from a node that only its guard fences.
fn reset(parsed: &Parsed, guard: &GuardConfig) -> String {
    let config = &parsed.config;
    let within = Guard::resets_within(guard.stop_time, guard.timeout);
    let margin = within.saturating_sub(guard.stop_time + guard.timeout);
    // The guard's time counts from the new view, which may have to wait for the witness.
    let detection = explain_fencing::times(parsed).detection;
    let witness = if detection > timing(config).token {
        format!(
            "; with the wait for the witness, that makes {:.1} s",
            (detection + within).as_secs_f64()
        )
    } else {
        String::new()
    };
    format!(
        "a silent node counts as reset after {:.1} s: {} until its lease has ended and it is \
         removed, {} for programs to stop, {} of the watchdog, {:.1} s for clocks and the reset\
         {witness}",
        (timing(config).token + within).as_secs_f64(),
        seconds(timing(config).token),
        seconds(guard.stop_time),
        seconds(guard.timeout),
        margin.as_secs_f64(),
    )
}

fn votes_of(votes: u32) -> String {
    counted(usize::try_from(votes).unwrap_or(usize::MAX), "vote")
}

/// What the votes permit, after the weak point if services, fencing or a fault permit less.
fn losses(config: &Config, electorate: &Electorate, facts: &Redundancy) -> String {
    let (loss, by_votes) = (Loss::smallest(facts), losses_by_votes(config, electorate));
    if Some(loss.reserve()) >= electorate.losses_survived(Survival::NeedsTieBreaker) {
        return by_votes;
    }
    let weak_point = if loss.nodes.is_empty() && !loss.stopped.is_empty() {
        format!("no node can run {}", listed(&loss.stopped))
    } else if loss.nodes.is_empty() {
        format!("quorum depends on {}, which has a problem", device_name(config))
    } else {
        format!(
            "the loss of {} {}",
            names(config, &loss.nodes),
            effect(&loss, |id| name(config, id))
        )
    };
    format!("{weak_point}; by the votes alone, {by_votes}")
}

fn losses_by_votes(config: &Config, electorate: &Electorate) -> String {
    let heaviest = names(config, &electorate.heaviest().into_iter().collect());
    let may_fail = |survival| match electorate.losses_survived(survival) {
        None => "the cluster currently has no quorum".to_owned(),
        Some(0) => format!("the loss of one node, such as {heaviest}, stops the cluster"),
        Some(1) if config.survivor_acts => {
            "any 1 node may fail, if the other one can fence it".to_owned()
        }
        Some(1) if config.two_node => {
            "one node continues alone, without knowing whether the other one has stopped".to_owned()
        }
        Some(1) => "any 1 node may fail".to_owned(),
        Some(losses) => format!("any {losses} nodes may fail"),
    };
    let without_disk = may_fail(Survival::Continues);
    let with_disk = may_fail(Survival::NeedsTieBreaker);
    let is_idle = config.voting_witness().is_some() && with_disk == without_disk;
    if electorate.disk_votes == 0 || is_idle {
        return without_disk;
    }
    if electorate.losses_survived(Survival::Continues).is_none() {
        return format!("{with_disk}; quorum already depends on {}", device_name(config));
    }
    format!("{with_disk} while {} works; without it {without_disk}", device_name(config))
}

fn partitions(config: &Config, electorate: &Electorate, needed: u32) -> String {
    if config.two_node {
        return "each of the two nodes continues alone: it must make sure that the other one has \
                stopped (fencing)"
            .to_owned();
    }
    let disk = match electorate.disk_votes {
        0 => String::new(),
        _ if config.voting_witness().is_some() => {
            let halves = "; in an even split, the half that reaches the witness first continues";
            let idle = "; the witness is not used, because the number of votes is odd";
            if breaks_ties(electorate) { halves } else { idle }.to_owned()
        }
        votes => format!("; the quorum disk lends {} to one part", votes_of(votes)),
    };
    let tie = match electorate.tie_breaker() {
        None => String::new(),
        Some(node) => {
            format!(
                "; in an even split, the half with {} continues",
                names(config, &[node].into_iter().collect())
            )
        }
    };
    let rule = format!(
        "a part with at least {} continues, every other one stops{tie}{disk}",
        votes_of(needed)
    );
    match electorate.stalemate() {
        Some((left, right)) => format!(
            "{rule}. No part continues after a split such as {} / {}",
            names(config, &left),
            names(config, &right)
        ),
        None => rule,
    }
}

fn detection(config: &Config) -> String {
    let timing = timing(config);
    let removed = format!(
        "a dead node is removed after {}, or up to {} if machines are busy",
        seconds(timing.token),
        seconds(timing.token + timing.stall_delay_max()),
    );
    if config.two_node {
        return removed;
    }
    let lease = seconds(timing.lease);
    format!("{removed}; a node that is cut off stops earlier, at {lease}")
}

/// A time in seconds, with at most three decimals.
fn seconds(time: Duration) -> String {
    let exact = format!("{:.3}", time.as_secs_f64());
    format!("{} s", exact.trim_end_matches('0').trim_end_matches('.'))
}

/// The most nodes that a sentence lists.
const LISTED_MAX: usize = 8;

fn name(config: &Config, id: NodeId) -> String {
    config.node(id).map_or_else(|| id.to_string(), |node| shown(&node.name))
}

fn names(config: &Config, nodes: &NodeSet) -> String {
    let listed: Vec<String> = nodes.iter().take(LISTED_MAX).map(|id| name(config, id)).collect();
    match nodes.len().saturating_sub(LISTED_MAX) {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

/// What the options ask: whether one of these parts continues.
#[derive(Clone, Debug)]
struct Question {
    lost: NodeSet,
    parts: Vec<Part>,
}

/// Members that still reach each other.
#[derive(Clone, Debug)]
struct Part {
    members: NodeSet,
    /// What the votes permit.
    survival: Survival,
    /// What the loss of all other members stops.
    loss: Loss,
}

impl Question {
    /// `None` if the options ask nothing.
    fn new(
        parsed: &Parsed,
        args: &Explain,
        electorate: &Electorate,
        facts: &Redundancy,
    ) -> Result<Option<Self>, Failure> {
        let config = &parsed.config;
        let named = |names: &mut dyn Iterator<Item = &str>| {
            let names = names.map(str::trim).filter(|name| !name.is_empty());
            names.map(|name| node(config, name)).collect::<Result<NodeSet, Failure>>()
        };
        if args.without.is_empty() && args.split.is_none() {
            return Ok(None);
        }
        let lost = named(&mut args.without.iter().map(String::as_str))?;
        let mut rest: NodeSet =
            electorate.present.iter().filter(|&node| !lost.contains(node)).collect();
        let mut parts = Vec::new();
        for part in args.split.iter().flat_map(|split| split.split('/')) {
            let mut present = NodeSet::new();
            for node in named(&mut part.split(','))?.iter() {
                // A node that is lost, absent or in another part already is not there.
                if rest.remove(node) {
                    present.insert(node);
                }
            }
            parts.push(present);
        }
        parts.push(rest);
        parts.retain(|part| !part.is_empty());
        let loser =
            explain_fencing::pair(parsed).filter(|_| parts.len() > 1).map(|(_, it, _)| it.id);
        let survival = |part: &NodeSet| {
            if loser.is_some_and(|it| part.contains(it)) {
                Survival::Stops
            } else {
                electorate.survival(part)
            }
        };
        let part = |members: NodeSet| Part {
            survival: survival(&members),
            loss: Loss::of(facts, electorate.present.without(&members)),
            members,
        };
        let parts = parts.into_iter().map(part).collect();
        Ok(Some(Self { lost, parts }))
    }

    fn survives(&self) -> bool {
        self.parts.iter().any(|part| part.survival > Survival::Stops && part.loss.is_survived())
    }

    fn text(&self, config: &Config, electorate: &Electorate) -> String {
        let cluster = shown(&config.cluster_name);
        let answer = if self.survives() { "survives" } else { "does not survive" };
        let what = match (self.lost.is_empty(), self.parts.len()) {
            (true, _) => "this partition".to_owned(),
            (false, 0 | 1) => format!("the loss of {}", names(config, &self.lost)),
            (false, _) => format!("the loss of {} with this partition", names(config, &self.lost)),
        };
        let mut text = format!("{cluster} {answer} {what}.\n");
        for Part { members: part, survival, loss } in &self.parts {
            let votes = electorate.votes(part, 0);
            let outcome = match survival {
                Survival::Continues if config.survivor_acts && !votes.eligible => {
                    "continues when it has fenced the other node"
                }
                Survival::Continues => "continues",
                Survival::NeedsTieBreaker if config.voting_witness().is_some() => {
                    "continues if it has the witness"
                }
                Survival::NeedsTieBreaker => "continues if it has the quorum disk",
                Survival::Stops => "stops",
            };
            text.push_str(&format!(
                "{}: {outcome}, with {} of the {} that quorum takes\n",
                names(config, part),
                votes_of(votes.present),
                votes.needed
            ));
            if *survival > Survival::Stops && !loss.is_survived() {
                let effect = effect(loss, |id| name(config, id));
                text.push_str(&format!("But in the cluster's current state, this {effect}.\n"));
            }
        }
        let continuing =
            self.parts.iter().filter(|part| part.survival == Survival::Continues).count();
        if continuing > 1 {
            text.push_str("More than one part continues: fencing has to decide between them.\n");
        }
        text
    }
}

/// The node with this name or id.
pub(crate) fn node(config: &Config, name: &str) -> Result<NodeId, Failure> {
    let id = name.parse().ok().and_then(NodeId::new);
    let is_meant = |name_of: &str| name_of.eq_ignore_ascii_case(name);
    let by_name = config.nodes.iter().find(|node| is_meant(&node.name));
    let found = by_name.or_else(|| config.node(id?)).map(|node| node.id);
    found.ok_or_else(|| {
        let all = names(config, &config.nodes.iter().map(|node| node.id).collect());
        Failure::of(format!("there is no node {}; the nodes are {all}", shown(name)))
    })
}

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
    electorate: &Electorate,
    facts: &Redundancy,
    question: Option<&Question>,
    farthest: Option<Farthest>,
) -> Json {
    let config = &parsed.config;
    let ids = |nodes: &NodeSet| nodes.iter().map(NodeId::get).collect();
    let named = |loss: &Loss| LossJson::new(loss, |id| name(config, id));
    let (all, weak_point) = (electorate.votes(&electorate.present, 0), Loss::smallest(facts));
    let parts = question.into_iter().flat_map(|question| &question.parts);
    let parts = parts.map(|Part { members, survival, loss }| PartJson {
        members: ids(members),
        votes: electorate.votes(members, 0).present,
        quorate: *survival == Survival::Continues,
        quorate_with_disk: *survival >= Survival::NeedsTieBreaker,
        loss: named(loss),
    });
    let losses_survived_with_disk = electorate.losses_survived(Survival::NeedsTieBreaker);
    Json {
        schema: Schema,
        file: file.to_owned(),
        cluster: config.cluster_name.clone(),
        config_version: config.config_version,
        members: ids(&electorate.present),
        votes: all.present,
        needed: all.needed,
        may_fail: losses_survived_with_disk.map_or(0, |_| weak_point.reserve()),
        weak_point: named(&weak_point),
        losses_survived: electorate.losses_survived(Survival::Continues),
        losses_survived_with_disk,
        token_ms: timing(config).token.as_millis(),
        tolerance_ms: timing(config).tolerance.as_millis(),
        round_trip_us: farthest.map(|it| it.round_trip.as_micros()),
        round_trip_max_us: Timing::new(config.token).round_trip_max().as_micros(),
        witness: config.voting_witness().map(|witness| witness.location.to_string()),
        fencing: explain_fencing::as_json(parsed),
        survives: question.map(Question::survives),
        parts: parts.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_no_rounding_errors_and_no_trailing_zeros() {
        for (milliseconds, text) in [(1598, "1.598 s"), (1800, "1.8 s"), (10_000, "10 s")] {
            assert_eq!(seconds(Duration::from_millis(milliseconds)), text);
        }
    }

    /// The summary and the answer for a cluster whose service has a drained standby, and the JSON.
    fn without(node: &str) -> (String, serde_json::Value) {
        let text = "<cluster name='a' config_version='1' feature_level='2'><clusternodes>
            <clusternode name='n1' nodeid='1'/><clusternode name='n2' nodeid='2' drained='1'/>
            <clusternode name='n3' nodeid='3'/></clusternodes>
            <services><service name='web' address='10.0.0.9' nodes='n1,n2'/></services></cluster>";
        let parsed = &cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
        let electorate = &Electorate::new(parsed, None);
        let facts = &electorate.planned(parsed);
        let args = Explain { file: None, without: vec![node.to_owned()], split: None };
        let question = Question::new(parsed, &args, electorate, facts).unwrap().unwrap();
        let json = as_json("", parsed, electorate, facts, Some(&question), None);
        let answer = question.text(&parsed.config, electorate);
        (summary(parsed, electorate, facts, false) + &answer, crate::ui::json::value(json))
    }

    #[test]
    fn a_loss_that_stops_a_service_is_not_survived() {
        let (text, json) = without("n1");
        for part in ["Losses:     the loss of n1 stops web;", "does not survive", "this stops web."]
        {
            assert!(text.contains(part), "{text}");
        }
        assert!(json["survives"] == false && json["may_fail"] == 0 && json["losses_survived"] == 1);
        assert_eq!(without("n2").1["survives"], true);
    }

    #[test]
    fn the_json_has_all_fields_of_release_0_3_0() {
        let (_, json) = without("n1");
        for (object, fields) in [
            (&json, "schema file cluster config_version members votes needed witness survives"),
            (&json, "losses_survived losses_survived_with_disk"),
            (&json, "token_ms round_trip_us round_trip_max_us"),
            (&json["fencing"], "survivor takeover_ms outage_without_reset_ms"),
            (&json["parts"][0], "members votes quorate quorate_with_disk"),
        ] {
            fields.split(' ').for_each(|it| assert!(object.get(it).is_some(), "{it}: {object}"));
        }
    }
}
