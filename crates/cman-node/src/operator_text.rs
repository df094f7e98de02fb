//! Sentences for operators: one place where events become words.

use crate::{
    names::NodeNames,
    paths::SizeLimit,
    session_layer::{UnknownSender, UnknownSenderKind, UnknownSenderNotice},
};
use cman_ipc::sentences::QuorumLoss;
use cman_proto::event::{Notice, Rejection, ViewChange, VotesKeptReason};
use cman_quorum::ViewVotes;
use cman_types::{NodeId, NodeSet, Span, View, VoteChange, text::one_line};
use cman_wire::frame::{Change, MembershipReason, RejectReason};
use core::time::Duration;

/// What to do if multicast does not work.
pub const MULTICAST_ADVICE: &str = "if a router is between the nodes, set `transport=\"udpu\"` in \
     cluster.conf; otherwise check whether the switch does IGMP snooping without a querier";

/// The evidence for one change, as a fragment. A node that arrives needs none.
pub(crate) fn evidence(change: &Change, names: &NodeNames) -> String {
    let Change { node, reason, reported_by, silent, .. } = change;
    let (node, reporter) = (names.of(*node), names.of(*reported_by));
    match reason {
        MembershipReason::Joined | MembershipReason::Merged => String::new(),
        MembershipReason::Silent => {
            format!("no heartbeat for {} ms, detected by {reporter}", silent.as_millis())
        }
        MembershipReason::Unresponsive => {
            format!("did not answer {reporter} in time during a membership change")
        }
        MembershipReason::Left => "at its own request".to_owned(),
        MembershipReason::Removed => "at its own request, and gave up its votes".to_owned(),
        MembershipReason::Killed => killer(&reporter, &change.because),
        MembershipReason::Restarted => {
            format!("a restarted daemon of {node} answers at the same address")
        }
        MembershipReason::Other(number) => {
            format!("for reason {number} of a later release; see the log of {reporter}")
        }
        MembershipReason::Ended => "its daemon ended without leaving".to_owned(),
        MembershipReason::Parted => {
            format!("in another partition or unreachable, detected by {reporter}")
        }
        MembershipReason::Lagging => format!(
            "did not keep up with the messages, or its own did not arrive, detected by {reporter}"
        ),
    }
}

/// Who has killed a node from the node `on`. Only programs give a reason, often their name.
pub(crate) fn killer(on: &str, because: &str) -> String {
    if because.is_empty() {
        format!("by an administrator on {on}")
    } else {
        format!("by a program on {on}: {}", one_line(because))
    }
}

/// The change of one node, as a clause. A lost node may be a member: for example, this node was
/// stopped itself and was in no view with it meanwhile.
fn clause(change: &Change, is_member: bool, is_configured: bool, names: &NodeNames) -> String {
    let node = names.of(change.node);
    if change.reason == MembershipReason::Left && !is_configured {
        return format!("{node} was removed from the configuration");
    }
    if is_member && change.reason.is_loss() {
        return format!(
            "{node} is back in contact with this node (they were separated, detected by {})",
            names.of(change.reported_by)
        );
    }
    let verb = match change.reason {
        MembershipReason::Joined => "joined",
        MembershipReason::Merged => "merged",
        MembershipReason::Silent => "was evicted",
        MembershipReason::Unresponsive => "was left out",
        MembershipReason::Left => "left",
        MembershipReason::Removed => "was removed",
        MembershipReason::Killed => "was killed",
        MembershipReason::Restarted => "restarted",
        MembershipReason::Parted => "parted",
        MembershipReason::Lagging | MembershipReason::Ended => "was evicted",
        MembershipReason::Other(_) if is_member => "joined",
        MembershipReason::Other(_) => "is no longer a member",
    };
    match evidence(change, names).as_str() {
        "" => format!("{node} {verb}"),
        evidence => format!("{node} {verb} ({evidence})"),
    }
}

/// One paragraph about a view change.
pub(crate) fn view(
    change: &ViewChange,
    is_configured: impl Fn(NodeId) -> bool,
    names: &NodeNames,
) -> String {
    let view = &change.view;
    let nodes: NodeSet = view.nodes().collect();
    let members = names.list(&nodes);
    let coordinator = names.bare(view.id.coordinator.node);
    let why = if let Some(votes) = change.vote_change {
        vote_change(votes, names)
    } else if let Some(id) = change.configuration {
        format!("the members switched to version {} of the configuration", id.version)
    } else if !change.not_expected.is_empty() {
        let absent = names.list(&change.not_expected);
        format!("the votes of {absent} are not expected any more, because they stayed away")
    } else if change.changes.is_empty() {
        "the members are the same".to_owned()
    } else {
        let clause =
            |one: &Change| clause(one, nodes.contains(one.node), is_configured(one.node), names);
        let shown: Vec<String> = change.changes.iter().take(8).map(clause).collect();
        let more = change.changes.len().saturating_sub(shown.len());
        let rest = if more > 0 { format!("; and {more} more") } else { String::new() };
        format!("{}{rest}", shown.join("; "))
    };
    format!(
        "view {} installed: members {members}; coordinator {coordinator}; {why}; \
         answers took {} ms, recovery {} ms",
        view.id.epoch,
        change.flush.as_millis(),
        change.recover.as_millis(),
    )
}

/// A vote change of an administrator.
fn vote_change(change: VoteChange, names: &NodeNames) -> String {
    match change {
        VoteChange::Votes { node, votes } => {
            format!("{} has {votes} votes from now on, by an administrator", names.of(node))
        }
        VoteChange::Expected { votes: 1 } => {
            "1 vote is expected from now on, by an administrator".to_owned()
        }
        VoteChange::Expected { votes } => {
            format!("{votes} votes are expected from now on, by an administrator")
        }
    }
}

/// The facts that decide whether a node may act.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuorumStatus<'a> {
    /// Whether the node may act.
    pub(crate) quorate: bool,
    /// Whether the node is in a working view.
    pub(crate) in_view: bool,
    /// Whether the node has left or is leaving.
    pub(crate) leaves: bool,
    /// Whether the other members delay its rejoin.
    pub(crate) rejoin_delayed: bool,
    /// The votes of its view.
    pub(crate) votes: &'a ViewVotes,
    /// Those of them that are here: without the silent members that it waits for.
    pub(crate) present: u32,
    /// A member that this node monitors and has not received for a while.
    pub(crate) silent: Option<NodeId>,
    /// Its latest view.
    pub(crate) view: Option<&'a View>,
    /// Whether its quorum device is a witness.
    pub(crate) has_witness: bool,
    pub(crate) names: &'a NodeNames,
}

/// The votes that are here, and those that are needed.
fn count(quorum_status: &QuorumStatus<'_>) -> String {
    let QuorumStatus { votes, present, view, has_witness, names, .. } = *quorum_status;
    let &ViewVotes { expected, needed, device, .. } = votes;
    let counted = votes.majorities.first().map_or(0, |majority| majority.device_votes(device));
    let here = if counted > 0 {
        // The expected votes may lack those of the device, and would hide that a node is absent.
        let members: NodeSet = view.into_iter().flat_map(View::nodes).collect();
        let voters = names.list(&members.without(&votes.abstaining));
        let device = if has_witness { "witness" } else { "quorum device" };
        if voters.is_empty() {
            format!("only the vote of the {device} is present")
        } else {
            format!("{present} votes present ({voters}, {device})")
        }
    } else if present > expected {
        // With `two_node`, one vote is expected. That would only confuse beside two members.
        format!("{present} votes present")
    } else {
        format!("{present} of {expected} votes present")
    };
    // One vote breaks a tie, and an odd number of votes has none.
    let unused = (device > counted.max(1)).then(|| {
        format!(
            " ({counted} of the quorum device: the others of its {device} votes are not expected; \
             see `quorumd` in cluster.conf(5))"
        )
    });
    format!("{here}{}, {needed} needed", unused.unwrap_or_default())
}

/// Why a node may act or not, as a clause.
pub(crate) fn why(quorum_status: &QuorumStatus<'_>) -> String {
    let (present, needed) = (quorum_status.present, quorum_status.votes.needed);
    let count = count(quorum_status);
    if quorum_status.quorate {
        count
    } else if quorum_status.leaves {
        "this node is leaving the cluster".to_owned()
    } else if present < quorum_status.votes.present.min(needed) {
        count
    } else if !quorum_status.in_view {
        "this node is looking for the other nodes".to_owned()
    } else if quorum_status.rejoin_delayed {
        format!(
            "{count}; the other members delay the rejoin of this node, because it was lost soon \
             after its last join (`cman status` shows for how long)"
        )
    } else if quorum_status.votes.waiting_for_all {
        "waiting for all nodes to be seen once (wait_for_all)".to_owned()
    } else if !quorum_status.votes.abstaining.is_empty() {
        let nodes = quorum_status.names.list(&quorum_status.votes.abstaining);
        format!(
            "{count}; members without stored state have no vote ({nodes}): waiting for more \
             nodes"
        )
    } else if present < needed {
        count
    } else if quorum_status.votes.eligible {
        quorum_status.silent.map_or_else(
            || "the members have not confirmed their votes yet".to_owned(),
            |node| format!("{} does not answer", quorum_status.names.of(node)),
        )
    } else {
        format!(
            "{count}, but votes or nodes were changed while the cluster ran, and too few \
             members took part in that: waiting for the others"
        )
    }
}

/// One sentence about changed votes that did not change quorum.
pub(crate) fn recount(quorum_status: &QuorumStatus<'_>) -> String {
    let outcome = if quorum_status.quorate { "quorum stays" } else { "still no quorum" };
    format!("votes recounted: {}; {outcome}", why(quorum_status))
}

/// One sentence about quorum that was gained or lost.
pub(crate) fn quorum(quorum_status: &QuorumStatus<'_>) -> String {
    let why = why(quorum_status);
    if quorum_status.quorate {
        format!("quorum gained: {why}; services may run")
    } else {
        QuorumLoss { is_given_up: quorum_status.leaves, why: &why }.to_string()
    }
}

/// One sentence about a rejection, for either side. `rejoin_delay` is the time for which the other
/// node delays the rejoin of this one.
pub(crate) fn rejection(
    rejection: &Rejection,
    me: NodeId,
    rejoin_delay: Duration,
    names: &NodeNames,
) -> String {
    let Rejection { by, node: id, reason, ours, theirs, other } = rejection;
    let (is_own, by, node) = (*by == me, names.of(*by), names.of(*id));
    let (subject, rejected) = if is_own {
        (format!("this node refuses {node}"), node.clone())
    } else {
        (format!("{by} refuses this node"), "this node".to_owned())
    };
    match reason {
        RejectReason::DuplicateNode => format!(
            "{subject}: node id {id} is in use by a running node at {}; give each node its own \
             nodeid in cluster.conf, or stop the other one",
            other.map_or_else(|| "another address".to_owned(), |at| at.to_string())
        ),
        RejectReason::NotConfigured => format!(
            "{subject}: node id {id} is not in the configuration of {by} (version {ours}); \
             add it with `cman node add`, or start it with a newer cluster.conf that names it"
        ),
        RejectReason::ConfigOlder => format!(
            "{subject}: {rejected} has the older config_version {theirs}, and now receives version \
             {ours}; if it does not join afterwards, its log says why"
        ),
        RejectReason::ConfigNewer => format!(
            "{subject}: {rejected} has the newer config_version {theirs}, so the members now \
             switch to it from version {ours}; if it does not join afterwards, their logs say why"
        ),
        RejectReason::ConfigDiffers => format!(
            "{subject}: both have config_version {ours}, but not the same content; {rejected} \
             receives the cluster's; if it cannot use it, its log says why"
        ),
        RejectReason::WireVersion => format!(
            "{subject}: {rejected} supports wire versions up to {theirs}, {by} up to {ours}, \
             and they have none in common; stop all nodes of the older release once, upgrade \
             them, and start them again"
        ),
        RejectReason::Other(number) => format!(
            "{subject} for reason {number} of a later release; see the log of {by}, or \
             upgrade this node"
        ),
        RejectReason::NoDataPath => format!(
            "{subject} for {}: messages do not pass between them; open the data port in the \
             firewalls of both, not only for replies (UDP, one below the control port: 5404 by \
             default), or correct the MTU if `cman status` on a member names a size",
            Span(rejoin_delay)
        ),
        RejectReason::RejoinDelayed => format!(
            "{subject} for {}: its last join failed or did not last; check {rejected} for \
             overload, network or firewall problems, or a stopped machine; `cman status` on \
             a member may name the reason",
            Span(rejoin_delay)
        ),
        RejectReason::Disallowed if is_own => format!(
            "{node} is disallowed, and killed: its partition carries state and was separated \
             while the others continued; its clean nodes may join, the others after a restart"
        ),
        RejectReason::Disallowed => format!(
            "killed, because this node carries state and was separated while {by} and others \
             continued: it must not be merged; reboot this node, or fence it, and then let it join \
             again"
        ),
    }
}

/// One sentence about nodes that sent datagrams without being allowed to.
pub(crate) fn unknown_senders(notice: &UnknownSenderNotice, config_version: u64) -> String {
    let UnknownSenderNotice { kind, named, others } = notice;
    let subject = |sender: &UnknownSender| match kind {
        UnknownSenderKind::NotConfigured => {
            format!("node {} at {}", sender.id.node, sender.address)
        }
        UnknownSenderKind::SameNodeId => format!("a node at {}", sender.address),
    };
    let mut all = named.iter().map(subject).collect::<Vec<_>>().join(", ");
    if *others > 0 {
        all.push_str(&format!(" and {others} more"));
    }
    match kind {
        UnknownSenderKind::NotConfigured => format!(
            "refused, because not in this configuration (version {config_version}): {all}; \
             `cman invite NAME` on a member adds a machine that belongs to this cluster"
        ),
        UnknownSenderKind::SameNodeId => format!(
            "this node's id is used by {all} too; give each node its own nodeid in cluster.conf"
        ),
    }
}

/// One sentence about a notice, and whether it is a warning. `rejoin_delay` as in [`rejection`].
pub(crate) fn notice(
    notice: &Notice,
    me: NodeId,
    rejoin_delay: Duration,
    names: &NodeNames,
) -> (bool, String) {
    let text = match notice {
        Notice::Rejecting(rejection) | Notice::Rejected(rejection) => {
            return (true, self::rejection(rejection, me, rejoin_delay, names));
        }
        Notice::Stalled(late) => format!(
            "this node was stopped for {}; it does not blame other nodes for that silence (look \
             for CPU starvation, swapping or a paused virtual machine)",
            Span(*late)
        ),
        Notice::CoordinatorLost(node) => {
            format!(
                "lost contact with coordinator {}; regrouping with the other nodes",
                names.bare(*node)
            )
        }
        Notice::AwaitingSilent(nodes, limit) => awaiting_silent(&names.list(nodes), *limit),
        Notice::ActingAsHub(node) => {
            let node = names.bare(*node);
            let text = "has stopped sending heartbeats; this node is standing in for it";
            return (false, format!("coordinator {node} {text}"));
        }
        &Notice::ConfigConflict { node, version, own } => {
            config_conflict(&names.of(node), version, own)
        }
        Notice::Disallowing(node) => format!(
            "{node} is disallowed: its partition and this one both carry state, and neither \
             has quorum; decide which one continues, and fence or reboot the nodes of the other",
            node = names.of(*node)
        ),
        Notice::MulticastLost(node) => format!(
            "{node} receives this node's unicast but not its multicast; continuing with \
             unicast; {MULTICAST_ADVICE}",
            node = names.of(*node)
        ),
        Notice::DataPathFailed(node) => format!(
            "heartbeats of {node} arrive, but messages do not pass between it and this node, so \
             they cannot be members together; open the data port in the firewalls of both, not \
             only for replies (UDP, one below the control port: 5404 by default)",
            node = names.of(*node)
        ),
        Notice::DataPathLost => {
            "most members do not receive the messages that this node orders, so it is stepping \
             out to let them continue without it; check that the data port is open in its firewall \
             (UDP, one below the control port: 5404 by default), and that they are not overloaded"
                .to_owned()
        }
        Notice::RejoinDelayed(node, left) => format!(
            "the rejoin of {node} is delayed for {}: its last join failed or did not last",
            Span(*left),
            node = names.of(*node)
        ),
        Notice::Killing { node, by, because } => {
            let (node, by) = (names.of(*node), names.of(*by));
            format!("a program on {by} kills {node}: {}", one_line(because))
        }
        Notice::VotesKept(why) => votes_kept(*why),
    };
    (true, text)
}

fn votes_kept(why: VotesKeptReason) -> String {
    format!(
        "this node leaves, but its votes may stay expected: {}, start the node and run \
         `cman stop --remove` again",
        match why {
            VotesKeptReason::NotInTime =>
                "it was not confirmed in time; check the disk of the state directory",
            VotesKeptReason::NoQuorum =>
                "there is no quorum that could reduce the expected votes; once there is",
            VotesKeptReason::NoView =>
                "it has lost contact with the other members; once it can reach them",
        }
    )
}

/// The operator must give both nodes the same file.
fn config_conflict(node: &str, version: u64, own: u64) -> String {
    format!(
        "no quorum here while {node} runs version {version} of the configuration, which \
         differs from version {own} of this node: give both the same cluster.conf, with a higher \
         config_version, and restart cmand on the one that has no quorum"
    )
}

/// Why messages do not pass between a node and this one, if it is the size of their datagrams.
pub(crate) fn datagrams_lost(node: &str, SizeLimit { bytes, outbound }: SizeLimit) -> String {
    let direction = if outbound {
        format!("do not reach {node}")
    } else {
        format!("from {node} do not arrive here")
    };
    format!(
        "datagrams above {bytes} bytes {direction}, so that node cannot join: look for a smaller \
         MTU on the path (a tunnel or VPN), or a firewall that drops large packets"
    )
}

fn awaiting_silent(nodes: &str, limit: Duration) -> String {
    format!(
        "there is no quorum without the silent members ({nodes}), so they remain members for up \
         to {}",
        Span(limit)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Epoch, Incarnation, Member, MemberId, Salt, ViewId};

    /// Nodes 1 and 2 have names.
    static NAMES: std::sync::LazyLock<NodeNames> = std::sync::LazyLock::new(|| {
        (1..=2).filter_map(NodeId::new).map(|id| (id, format!("n{id}"))).collect()
    });

    fn quorum_status(votes: &ViewVotes) -> QuorumStatus<'_> {
        QuorumStatus {
            quorate: false,
            in_view: true,
            leaves: false,
            rejoin_delayed: false,
            votes,
            present: votes.present,
            silent: None,
            view: None,
            has_witness: false,
            names: &NAMES,
        }
    }

    #[test]
    fn a_kill_with_a_reason_is_that_of_a_program() {
        assert_eq!(killer("n2", ""), "by an administrator on n2");
        assert_eq!(killer("n2", "dlm_controld"), "by a program on n2: dlm_controld");
    }

    #[test]
    fn a_node_that_was_never_there_does_not_come_back() {
        let node = NodeId::new(4).unwrap();
        let change = Change {
            node,
            reason: MembershipReason::Merged,
            reported_by: node,
            silent: Duration::ZERO,
            because: String::new(),
        };
        let sentence = clause(&change, true, true, &NAMES);
        assert_eq!(sentence, "node 4 merged");
        let left = Change { reason: MembershipReason::Left, ..change };
        assert_eq!(clause(&left, false, true, &NAMES), "node 4 left (at its own request)");
        assert_eq!(
            clause(&left, false, false, &NAMES),
            "node 4 was removed from the configuration"
        );
    }

    /// A coordinator that was stopped finds the others in another view, and joins it.
    #[test]
    fn a_member_of_the_view_has_not_parted() {
        let member = |node: u32| {
            let node = NodeId::new(node).unwrap();
            let id = MemberId { node, incarnation: Incarnation(7), salt: Salt([0; 16]) };
            Member { id, address: "10.0.0.1:5405".parse().unwrap() }
        };
        let members = vec![member(1), member(2)];
        let id = ViewId { epoch: Epoch(9), coordinator: members[1].id };
        let reporter = members[1].id.node;
        let parted = |node: u32| {
            let node = NodeId::new(node).unwrap();
            Change {
                node,
                reason: MembershipReason::Parted,
                reported_by: reporter,
                silent: Duration::ZERO,
                because: String::new(),
            }
        };
        let change = ViewChange {
            view: View { id, members },
            transitional: Vec::new(),
            joined: Vec::new(),
            left: Vec::new(),
            changes: vec![parted(2), parted(3)],
            vote_change: None,
            not_expected: NodeSet::new(),
            configuration: None,
            flush: Duration::ZERO,
            recover: Duration::ZERO,
        };
        let sentence = view(&change, |_| true, &NAMES);
        let again = "members n1, n2; coordinator n2; n2 is back in contact with this node (they \
                     were separated, detected by n2); node 3 parted (";
        assert!(sentence.contains(again), "{sentence}");
    }

    #[test]
    fn quorum_is_explained_by_the_votes_of_the_view() {
        let mut votes = ViewVotes { present: 1, expected: 2, needed: 2, ..ViewVotes::default() };
        let lost = "quorum lost: 1 of 2 votes present, 2 needed; services here must not act";
        assert_eq!(quorum(&quorum_status(&votes)), lost);
        votes.present = 2;
        let sentence = why(&quorum_status(&votes));
        assert!(sentence.contains("changed while the cluster ran"), "{sentence}");
        votes.eligible = true;
        let sentence = why(&quorum_status(&votes));
        assert_eq!(sentence, "the members have not confirmed their votes yet");
        let silent = QuorumStatus { silent: NodeId::new(2), ..quorum_status(&votes) };
        assert_eq!(why(&silent), "n2 does not answer");
        let quorate = QuorumStatus { quorate: true, ..quorum_status(&votes) };
        assert_eq!(why(&quorate), "2 of 2 votes present, 2 needed");
        let pair = ViewVotes { present: 2, expected: 1, needed: 1, ..ViewVotes::default() };
        let pair = QuorumStatus { quorate: true, ..quorum_status(&pair) };
        assert_eq!(why(&pair), "2 votes present, 1 needed");
        votes.waiting_for_all = true;
        assert!(why(&quorum_status(&votes)).contains("wait_for_all"));
        let alone = QuorumStatus { in_view: false, ..quorum_status(&votes) };
        assert!(why(&alone).contains("looking for the other nodes"));
        let leaver = QuorumStatus { leaves: true, ..quorum_status(&votes) };
        assert!(quorum(&leaver).starts_with("quorum given up: this node is leaving"));
    }

    #[test]
    fn the_reason_of_a_kill_is_one_printable_line() {
        let node = NodeId::new(2).unwrap();
        let killing = Notice::Killing { node, by: node, because: "a\x1b[2J\nb".to_owned() };
        let (_, text) = notice(&killing, node, Duration::ZERO, &NAMES);
        assert!(text.ends_with(": a\\u{1b}[2J b"), "{text:?}");
    }
}
