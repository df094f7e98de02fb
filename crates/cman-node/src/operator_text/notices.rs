//! The log messages about problems, such as a node that is refused or a port that is blocked. Where
//! the operator can do something, the message says what.

use crate::{
    names::NodeNames,
    paths::SizeLimit,
    session_layer::{UnknownSender, UnknownSenderKind, UnknownSenderNotice},
};
use cman_proto::event::{Notice, Rejection, VotesKeptReason};
use cman_types::{NodeId, Span, text::one_line};
use cman_wire::frame::RejectReason;
use core::time::Duration;

/// What to do if multicast does not work.
pub const MULTICAST_ADVICE: &str = "if a router is between the nodes, set `transport=\"udpu\"` in \
     cluster.conf; otherwise check whether the switch does IGMP snooping without a querier";

/// Describes a notice of the protocol engine. See [`rejection`] for `rejoin_delay`.
pub(crate) fn notice(
    notice: &Notice,
    me: NodeId,
    rejoin_delay: Duration,
    names: &NodeNames,
) -> String {
    match notice {
        Notice::Rejecting(rejection) | Notice::Rejected(rejection) => {
            self::rejection(rejection, me, rejoin_delay, names)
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
        Notice::ActingAsHub(node) => format!(
            "coordinator {} has stopped sending heartbeats; this node is standing in for it",
            names.bare(*node)
        ),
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
        Notice::RejoinDelayed(node, delay) => format!(
            "the rejoin of {node} is delayed for {}: its last join failed or did not last",
            Span(*delay),
            node = names.of(*node)
        ),
        Notice::Killing { node, by, because } => {
            let node = names.of(*node);
            let by = names.of(*by);
            format!("a program on {by} kills {node}: {}", one_line(because))
        }
        Notice::VotesKept(why) => votes_kept(*why),
    }
}

fn awaiting_silent(nodes: &str, limit: Duration) -> String {
    format!(
        "there is no quorum without the silent members ({nodes}), so they remain members for up \
         to {}",
        Span(limit)
    )
}

/// Another node uses a configuration that cannot be reconciled with this node's.
fn config_conflict(node: &str, version: u64, own: u64) -> String {
    format!(
        "no quorum here while {node} runs version {version} of the configuration, which \
         differs from version {own} of this node: give both the same cluster.conf, with a higher \
         config_version, and restart cmand on the one that has no quorum"
    )
}

/// The node was asked to give up its votes when it leaves, but could not.
fn votes_kept(reason: VotesKeptReason) -> String {
    // Each text ends with the first step of the remedy, which the sentence below continues.
    let cause_and_first_step = match reason {
        VotesKeptReason::NotInTime => {
            "it was not confirmed in time; check the disk of the state directory"
        }
        VotesKeptReason::NoQuorum => {
            "there is no quorum that could reduce the expected votes; once there is"
        }
        VotesKeptReason::NoView => {
            "it has lost contact with the other members; once it can reach them"
        }
    };
    format!(
        "this node leaves, but its votes may stay expected: {cause_and_first_step}, start the node \
         and run `cman stop --remove` again"
    )
}

/// Says that one node has refused to let another join, and why. This node, `me`, may be either of
/// them. `rejoin_delay` is how long this node has to wait before it may try to join again.
pub(crate) fn rejection(
    rejection: &Rejection,
    me: NodeId,
    rejoin_delay: Duration,
    names: &NodeNames,
) -> String {
    // `ours` and `theirs` are versions of the configuration or, for `WireVersion`, of the protocol.
    // `ours` is that of the refusing node, and `theirs` that of the refused one.
    let Rejection { by, node: id, reason, ours, theirs, other } = rejection;
    let is_by_me = *by == me;
    let by = names.of(*by);
    let node = names.of(*id);
    let rejected = if is_by_me { node.as_str() } else { "this node" };
    let subject = if is_by_me {
        format!("this node refuses {node}")
    } else {
        format!("{by} refuses this node")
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
            "{subject}: their releases of cman cannot form a cluster ({rejected} has wire version \
             {theirs}, {by} has {ours}); install the newer release on all nodes, stop cman on \
             those that still run the older one, and start it there again"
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
        RejectReason::Disallowed if is_by_me => format!(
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

/// Describes nodes that have the cluster's key, but are not configured or use this node's id.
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

/// Says that `node` cannot join because large datagrams are lost between it and this node.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operator_text::NAMES;

    #[test]
    fn the_reason_of_a_kill_is_one_printable_line() {
        let node = NodeId::new(2).unwrap();
        let killing = Notice::Killing { node, by: node, because: "a\x1b[2J\nb".to_owned() };
        let text = notice(&killing, node, Duration::ZERO, &NAMES);
        // The terminal's escape character is spelled out, and the newline has become a space.
        assert!(text.ends_with(": a\\u{1b}[2J b"), "{text:?}");
    }
}
