//! Explains to the operator why this node has quorum, or why it does not.
//!
//! Quorum takes more than enough votes in the view (the list of members). The members must also
//! keep confirming their votes, by renewing this node's *lease*, its permission to act for a
//! limited time.

use crate::names::NodeNames;
use cman_ipc::sentences::QuorumLoss;
use cman_quorum::ViewVotes;
use cman_types::{NodeId, NodeSet, View};

/// The facts from which the explanation is made.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuorumStatus<'a> {
    /// Whether the node has quorum.
    pub(crate) quorate: bool,
    /// Whether the node belongs to a view, instead of looking for one.
    pub(crate) in_view: bool,
    /// Whether the node has left or is leaving.
    pub(crate) is_leaving: bool,
    /// Whether the other members delay its rejoin.
    pub(crate) rejoin_delayed: bool,
    /// The votes of its view. `votes.present` includes those of silent members.
    pub(crate) votes: &'a ViewVotes,
    /// The votes of the view without those of silent members, which stay in the view for a while if
    /// there would be no quorum without them.
    pub(crate) present: u32,
    /// A member from which this node has heard nothing for a while.
    pub(crate) silent: Option<NodeId>,
    /// Its latest view.
    pub(crate) view: Option<&'a View>,
    /// Whether its quorum device is cman's own, the witness.
    pub(crate) has_witness: bool,
    pub(crate) names: &'a NodeNames,
}

/// Returns the log message for quorum that was gained or lost.
pub(crate) fn quorum_change(status: &QuorumStatus<'_>) -> String {
    let why = why(status);
    if status.quorate {
        format!("quorum gained: {why}; services may run")
    } else {
        QuorumLoss { is_given_up: status.is_leaving, why: &why }.to_string()
    }
}

/// Returns the log message for a change of votes that has not affected quorum.
pub(crate) fn recount(status: &QuorumStatus<'_>) -> String {
    let outcome = if status.quorate { "quorum stays" } else { "still no quorum" };
    format!("votes recounted: {}; {outcome}", why(status))
}

/// Says why the node has quorum, or why not. Of several reasons, it names the most useful one.
pub(crate) fn why(status: &QuorumStatus<'_>) -> String {
    let QuorumStatus { votes, present, names, .. } = *status;
    let count = vote_count(status);
    if status.quorate {
        return count;
    }
    if status.is_leaving {
        return "this node is leaving the cluster".to_owned();
    }

    // While a node waits for silent members, `in_view` is false too. This case comes first, because
    // the missing votes tell the operator more than "looking for the other nodes".
    let has_too_few_votes = present < votes.needed;
    let awaits_silent_voters = present < votes.present;
    if has_too_few_votes && awaits_silent_voters {
        return count;
    }
    if !status.in_view {
        return "this node is looking for the other nodes".to_owned();
    }

    if status.rejoin_delayed {
        return format!(
            "{count}; the other members delay the rejoin of this node, because it was lost soon \
             after its last join (`cman status` shows for how long)"
        );
    }
    if votes.waiting_for_all {
        return "waiting for all nodes to be seen once (wait_for_all)".to_owned();
    }
    if !votes.abstaining.is_empty() {
        let nodes = names.list(&votes.abstaining);
        return format!(
            "{count}; members without stored state have no vote ({nodes}): waiting for more \
             nodes"
        );
    }
    if has_too_few_votes {
        return count;
    }

    // `eligible` says whether the view can get quorum. Only one obstacle is left: after a change of
    // votes, the members must for a while be a majority by the old votes too.
    if !votes.eligible {
        return format!(
            "{count}, but votes or nodes were changed while the cluster ran, and too few \
             members took part in that: waiting for the others"
        );
    }

    // The view has the votes, so only the lease is missing.
    match status.silent {
        Some(node) => format!("{} does not answer", names.of(node)),
        None => "the members have not confirmed their votes yet".to_owned(),
    }
}

/// Returns a text such as "2 of 3 votes present, 2 needed".
fn vote_count(status: &QuorumStatus<'_>) -> String {
    let present = status.present;
    let &ViewVotes { expected, needed, device: offered, .. } = status.votes;
    // A quorum device, which is a voter that is not a node, may offer more votes than can count.
    let counted =
        status.votes.majorities.first().map_or(0, |majority| majority.device_votes(offered));

    let presence = if counted > 0 {
        votes_with_device(status)
    } else if present > expected {
        // With `two_node`, only one vote is expected, and "2 of 1 votes" would be confusing.
        format!("{present} votes present")
    } else {
        format!("{present} of {expected} votes present")
    };

    // A device with a single vote is only meant to break ties. It is normal that this vote does not
    // count in a cluster with an odd number of votes, so that needs no remark.
    let has_unused_votes = offered > 1 && offered > counted;
    if has_unused_votes {
        format!(
            "{presence} ({counted} of the quorum device: the others of its {offered} votes are not \
             expected; see `quorumd` in cluster.conf(5)), {needed} needed"
        )
    } else {
        format!("{presence}, {needed} needed")
    }
}

/// Lists the voters by name. The expected votes may not include the device's, so one node and the
/// device would otherwise read as "2 of 2 votes", and hide that the other node is absent.
fn votes_with_device(status: &QuorumStatus<'_>) -> String {
    let members: NodeSet = status.view.into_iter().flat_map(View::nodes).collect();
    let voters = status.names.list(&members.without(&status.votes.abstaining));
    let device = if status.has_witness { "witness" } else { "quorum device" };

    if voters.is_empty() {
        format!("only the vote of the {device} is present")
    } else {
        format!("{} votes present ({voters}, {device})", status.present)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operator_text::NAMES;

    /// A member of a view with these votes, without quorum.
    fn without_quorum(votes: &ViewVotes) -> QuorumStatus<'_> {
        QuorumStatus {
            quorate: false,
            in_view: true,
            is_leaving: false,
            rejoin_delayed: false,
            votes,
            present: votes.present,
            silent: None,
            view: None,
            has_witness: false,
            names: &NAMES,
        }
    }

    fn two_of_two_votes() -> ViewVotes {
        ViewVotes { present: 2, expected: 2, needed: 2, eligible: true, ..ViewVotes::default() }
    }

    #[test]
    fn too_few_votes_are_counted() {
        let votes = ViewVotes { present: 1, eligible: false, ..two_of_two_votes() };
        let expected = "quorum lost: 1 of 2 votes present, 2 needed; services here must not act";
        assert_eq!(quorum_change(&without_quorum(&votes)), expected);
    }

    #[test]
    fn enough_votes_without_quorum_are_explained() {
        let after_change = ViewVotes { eligible: false, ..two_of_two_votes() };
        let sentence = why(&without_quorum(&after_change));
        assert!(sentence.contains("changed while the cluster ran"), "{sentence}");

        let votes = two_of_two_votes();
        assert_eq!(why(&without_quorum(&votes)), "the members have not confirmed their votes yet");

        let silent = QuorumStatus { silent: NodeId::new(2), ..without_quorum(&votes) };
        assert_eq!(why(&silent), "n2 does not answer");
    }

    #[test]
    fn expected_votes_are_shown_unless_more_are_present() {
        let votes = two_of_two_votes();
        let quorate = QuorumStatus { quorate: true, ..without_quorum(&votes) };
        assert_eq!(why(&quorate), "2 of 2 votes present, 2 needed");

        let two_node = ViewVotes { present: 2, expected: 1, needed: 1, ..ViewVotes::default() };
        let quorate = QuorumStatus { quorate: true, ..without_quorum(&two_node) };
        assert_eq!(why(&quorate), "2 votes present, 1 needed");
    }

    #[test]
    fn wait_for_all_is_named_unless_the_node_has_no_view_or_is_leaving() {
        let votes = ViewVotes { waiting_for_all: true, ..two_of_two_votes() };
        assert!(why(&without_quorum(&votes)).contains("wait_for_all"));

        let alone = QuorumStatus { in_view: false, ..without_quorum(&votes) };
        assert!(why(&alone).contains("looking for the other nodes"));

        let leaving = QuorumStatus { is_leaving: true, ..without_quorum(&votes) };
        assert!(quorum_change(&leaving).starts_with("quorum given up: this node is leaving"));
    }
}
