//! What the operator is told: notices of the engine, and nodes that are rejected.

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
        let rejoin_delay = self.engine.own_rejoin_delayed_until().unwrap_or(now).since(now);
        let names = &self.setup.config.names;
        let (warning, mut text) = operator_text::notice(notice, self.me.node, rejoin_delay, names);
        if let &Notice::DataPathFailed(node) = notice
            && let Some(limit) = self.paths.size_limit(node)
        {
            text = operator_text::datagrams_lost(&names.of(node), limit);
        }
        if let Notice::VotesKept(_) = notice {
            self.votes_kept = Some(text.clone());
        }
        let rejections = rejection_in(notice, self.me.node).into_iter().collect();
        self.events.push_back(Event::Notice { warning, text, rejections });
    }

    /// The rejections that belong to a notice. Unconfigured senders have none, because they have
    /// proved nothing.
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

    /// Sends a rejection to unconfigured nodes that hold the cluster's key, and tells the
    /// operator of them.
    pub(crate) fn reject_unknown_senders(&mut self, now: Instant) {
        for sender in self.session_layer.unknown_senders() {
            let (reason, retry_after) = match sender.kind {
                UnknownSenderKind::NotConfigured => {
                    (RejectReason::NotConfigured, self.engine.timing().rejection_retry())
                }
                // A node that is in a view keeps its node id.
                UnknownSenderKind::SameNodeId if self.engine.is_working() => {
                    (RejectReason::DuplicateNode, Duration::ZERO)
                }
                UnknownSenderKind::SameNodeId => continue,
            };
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
}

/// The last event of a node that has to end.
pub(crate) fn fatal_event(fatal: Fatal, me: NodeId, names: &NodeNames) -> Event {
    match fatal {
        Fatal::Killed { by, because } => Event::Fatal {
            text: format!("killed {}", operator_text::killer(&names.of(by), &because)),
            rejection: None,
        },
        Fatal::Rejected(rejection) => Event::Fatal {
            // A final rejection has no delay.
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
