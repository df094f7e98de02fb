//! What `cman config explain` says about quorum: how many nodes may fail, which part continues
//! after a network split, and how soon a failure is detected.
//!
//! A cluster may have a *quorum device*, which is a voter that is not a node: either a witness or a
//! quorum disk. It gives its votes to only one part of a split cluster.

use super::{
    check::counted,
    explain_fencing,
    failover_times::timing,
    node_names::{name, names},
    survival::{Electorate, Survival},
};
use cman_client::ipc::diagnosis::Redundancy;
use cman_config::{Config, Parsed};
use cman_verdict::{
    losses::Loss,
    words::{effect, listed},
};
use core::time::Duration;

/// The lines `Losses`, `Partitions`, `Detection` and `Witness` of the summary.
pub(super) fn lines(parsed: &Parsed, electorate: &Electorate, redundancy: &Redundancy) -> String {
    let config = &parsed.config;
    let partitions =
        explain_fencing::survivor(parsed).unwrap_or_else(|| partitions(config, electorate));
    let mut text = format!(
        "Losses:     {}\nPartitions: {partitions}\nDetection:  {}\n",
        losses(config, electorate, redundancy),
        detection(config),
    );

    if let Some(witness) = config.voting_witness()
        && electorate.witness_breaks_ties()
    {
        // The surviving half has to wait until the vote of the witness counts for it.
        let wait = timing(config).view_by_witness(config.device_poll);
        text.push_str(&format!(
            "Witness:    {}; if half of the nodes fail, the others keep their quorum. They go on \
             after about {:.1} s, not counting the time for fencing\n",
            witness.location,
            wait.as_secs_f64()
        ));
    }
    text
}

/// What the cluster calls its quorum device.
fn device_name(config: &Config) -> &'static str {
    if config.voting_witness().is_some() { "the witness" } else { "the quorum disk" }
}

/// Says how many nodes may fail. The votes are only an upper limit: a service may lack a standby,
/// for example, or a quorum device may be faulty. The text then begins with this weak point.
fn losses(config: &Config, electorate: &Electorate, redundancy: &Redundancy) -> String {
    let by_votes = losses_by_votes(config, electorate);
    // This is the smallest set of nodes whose failure stops the cluster or a service.
    let loss = Loss::smallest(redundancy);
    let allowed_by_votes = electorate.losses_survived(Survival::NeedsTieBreaker);
    // `reserve` is how many nodes may really fail: one fewer than that set has.
    if allowed_by_votes.is_none_or(|allowed| loss.reserve() >= allowed) {
        return by_votes;
    }

    // If the set is empty, something is wrong even without a failure.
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

/// Says how many nodes may fail before quorum is lost, with and without the quorum device.
fn losses_by_votes(config: &Config, electorate: &Electorate) -> String {
    let example = names(config, &electorate.node_with_most_votes().into_iter().collect());
    let may_fail = |survival| match electorate.losses_survived(survival) {
        None => "the cluster currently has no quorum".to_owned(),
        Some(0) => format!("the loss of one node, such as {example}, stops the cluster"),
        // These two cases are clusters of two nodes. In the first, a node must fence the other one
        // before it continues alone.
        Some(1) if config.survivor_acts => {
            "any 1 node may fail, if the other one can fence it".to_owned()
        }
        Some(1) if config.two_node => {
            "one node continues alone, without knowing whether the other one has stopped".to_owned()
        }
        Some(1) => "any 1 node may fail".to_owned(),
        Some(losses) => format!("any {losses} nodes may fail"),
    };

    let without_device = may_fail(Survival::Continues);
    let with_device = may_fail(Survival::NeedsTieBreaker);
    let is_witness_unused = config.voting_witness().is_some() && with_device == without_device;
    if electorate.device_votes == 0 || is_witness_unused {
        return without_device;
    }
    if electorate.losses_survived(Survival::Continues).is_none() {
        return format!("{with_device}; quorum already depends on {}", device_name(config));
    }
    format!("{with_device} while {} works; without it {without_device}", device_name(config))
}

/// Says which part continues after a network split.
fn partitions(config: &Config, electorate: &Electorate) -> String {
    if config.two_node {
        return "each of the two nodes continues alone: it must make sure that the other one has \
                stopped (fencing)"
            .to_owned();
    }

    let device = match electorate.device_votes {
        0 => String::new(),
        _ if config.voting_witness().is_some() => {
            let halves = "; in an even split, the half that reaches the witness first continues";
            let unused = "; the witness is not used, because the number of votes is odd";
            if electorate.witness_breaks_ties() { halves } else { unused }.to_owned()
        }
        votes => format!("; the quorum disk lends {} to one part", votes_text(votes)),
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
        "a part with at least {} continues, every other one stops{tie}{device}",
        votes_text(electorate.votes(&electorate.present).needed)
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
    // With `two_node`, losing the other node need not stop a node. Otherwise a node that is cut off
    // stops when its lease, its permission to act, expires.
    if config.two_node {
        return removed;
    }

    let lease = seconds(timing.lease);
    format!("{removed}; a node that is cut off stops earlier, at {lease}")
}

/// A time in seconds, with at most three decimals.
pub(super) fn seconds(time: Duration) -> String {
    let exact = format!("{:.3}", time.as_secs_f64());
    format!("{} s", exact.trim_end_matches('0').trim_end_matches('.'))
}

/// For example "1 vote" or "3 votes".
pub(super) fn votes_text(votes: u32) -> String {
    counted(usize::try_from(votes).unwrap_or(usize::MAX), "vote")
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
}
