//! Turns the notices of the engine (the membership protocol) and of the session layer (which
//! authenticates datagrams) into events for the operator.
//!
//! Besides its text, such an event lists the *rejections* that it is about, so that programs need
//! not parse the text. A rejection says that one node has refused to let another one join.
//!
//! This module also rejects *unknown senders*. These are nodes that have the cluster's key, but are
//! not in the configuration or use this node's own id. The session layer drops most of their
//! frames.

use cman_proto::event::{Fatal, Notice, Rejection};
use cman_types::{Instant, NodeId};
use cman_wire::{
    Frame,
    frame::{Reject, RejectReason},
};
use core::time::Duration;

use crate::{
    input::Lane,
    names::NodeNames,
    node::Node,
    operator_text,
    output::{Destination, Event},
    session_layer::{UnknownSender, UnknownSenderKind, UnknownSenderNotice},
};

impl Node {
    pub(crate) fn warn(&mut self, text: String) {
        self.events.push_back(Event::Notice { warning: true, text, rejections: Vec::new() });
    }

    pub(crate) fn report_notice(&mut self, now: Instant, notice: &Notice) {
        // If the others refuse to let this node rejoin for a while, the text says for how long.
        let rejoin_delay = self.engine.own_rejoin_delayed_until().unwrap_or(now).since(now);
        let names = &self.setup.config.names;
        let mut text = operator_text::notice(notice, self.me.node, rejoin_delay, names);

        // If probes have shown that only large datagrams are lost, we can name the exact cause.
        if let &Notice::DataPathFailed(node) = notice
            && let Some(limit) = self.paths.size_limit(node)
        {
            text = operator_text::datagrams_lost(&names.of(node), limit);
        }
        // Whoever asked this node to leave is given this text too.
        if let Notice::VotesKept(_) = notice {
            self.votes_kept = Some(text.clone());
        }

        // `ActingAsHub` says that this node stands in for a silent coordinator. That is the only
        // notice that needs no attention.
        let warning = !matches!(notice, Notice::ActingAsHub(_));
        let rejections = rejection_in(notice, self.me.node).into_iter().collect();
        self.events.push_back(Event::Notice { warning, text, rejections });
    }

    /// Tells unknown senders why they cannot join, and warns the operator about them.
    pub(crate) fn reject_unknown_senders(&mut self, now: Instant) {
        for sender in self.session_layer.unknown_senders() {
            let (reason, retry_after) = match sender.kind {
                UnknownSenderKind::NotConfigured => {
                    (RejectReason::NotConfigured, self.engine.timing().rejection_retry())
                }
                // Of two daemons with the same node id, the one that is a working member of a
                // cluster stays. If this daemon is not, it has no better claim than the other.
                UnknownSenderKind::SameNodeId if self.engine.is_working() => {
                    (RejectReason::DuplicateNode, Duration::ZERO)
                }
                UnknownSenderKind::SameNodeId => continue,
            };

            // `ours` and `theirs` are versions of the configuration, where 0 means unknown.
            let reject = Frame::Reject(Reject {
                target: sender.id,
                reason,
                ours: self.config_id().version,
                theirs: 0,
                other_address: None,
                retry_after,
                quorate: self.reported_quorate,
            });
            let to = Destination::Unicast(sender.address);
            let receiver = Some(sender.id.node);
            let sealed = self.session_layer.seal(to, receiver, Lane::Control, &[reject]);
            self.transmits.extend(sealed);
        }

        while let Some(notice) = self.session_layer.poll_unknown_sender_notice(now) {
            let text = operator_text::unknown_senders(&notice, self.config_id().version);
            let rejections = self.rejections_of(&notice);
            self.events.push_back(Event::Notice { warning: true, text, rejections });
        }
    }

    /// Returns a rejection for each sender in the notice that uses this node's id. Senders that are
    /// not configured are left out, because they have not proved that they are running: their
    /// datagrams may be replays.
    fn rejections_of(&self, notice: &UnknownSenderNotice) -> Vec<Rejection> {
        if notice.kind == UnknownSenderKind::NotConfigured {
            return Vec::new();
        }
        let rejection = |sender: &UnknownSender| Rejection {
            by: self.me.node,
            node: sender.id.node,
            reason: RejectReason::DuplicateNode,
            ours: 0,
            theirs: 0,
            other: Some(sender.address),
        };
        notice.named.iter().map(rejection).collect()
    }
}

/// The last event of a node that has to end.
pub(crate) fn fatal_event(fatal: Fatal, me: NodeId, names: &NodeNames) -> Event {
    match fatal {
        Fatal::Killed { by, because } => Event::Fatal {
            text: format!("killed {}", operator_text::killer(&names.of(by), &because)),
            rejection: None,
        },
        Fatal::Rejected(rejection) => Event::Fatal {
            // The node will not try to rejoin, so there is no delay to mention.
            text: operator_text::rejection(&rejection, me, Duration::ZERO, names),
            rejection: Some(rejection),
        },
    }
}

/// The rejection that a notice reports, if any.
fn rejection_in(notice: &Notice, me: NodeId) -> Option<Rejection> {
    match notice {
        Notice::Rejecting(rejection) | Notice::Rejected(rejection) => Some(rejection.clone()),
        &Notice::RejoinDelayed(node, _) => Some(Rejection {
            by: me,
            node,
            reason: RejectReason::RejoinDelayed,
            ours: 0,
            theirs: 0,
            other: None,
        }),
        _ => None,
    }
}
