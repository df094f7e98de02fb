//! Rejects nodes that cannot join, and handles the rejections that this node receives (R-76, R-77,
//! R-80m).
//!
//! Nodes announce themselves with *hellos*. A coordinator answers a hello with a rejection if, for
//! example, the sender has another configuration or another protocol (*wire*) version. Depending
//! on the reason, and on who has quorum, the rejected node ignores that, waits, or exits. A node
//! that is still looking for a view is called a *candidate*.
//!
//! Different configurations are also a danger. If n1's file lists {n1, n2, n3} and n4's lists
//! {n1, n4, n5}, then {n1, n2} and {n4, n5} are both a majority. So this file also decides when a
//! node must stay out of a new quorum, because nodes with another configuration may have one
//!

use cman_types::{Instant, MemberId, NodeId, NodeSet};
use cman_wire::{
    Frame,
    frame::{Hello, Reject, RejectReason},
};
use core::{cmp::Ordering, net::SocketAddr, time::Duration};
use tracing::debug;

use crate::{
    engine::Engine,
    event::{Event, Fatal, Notice, Rejection},
    state::{
        admission::ConfigRefusal,
        config_conflicts::{ConfigRank, WINDOWS_MAX},
        phase::Phase,
    },
};

/// A node that is not in the configuration is rejected only once in this time. So the
/// effect of a rejection has to last at least as long.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(10);

/// The two numbers in a rejection. They usually are what differs between the nodes, such as the
/// versions of their configurations.
#[derive(Clone, Copy)]
pub(super) struct ComparedValues {
    /// The value of the node that rejects.
    pub ours: u64,
    /// The value of the rejected node.
    pub theirs: u64,
}

impl ComparedValues {
    pub(super) const NONE: Self = Self { ours: 0, theirs: 0 };
}

/// The reasons for a rejection, grouped by how the rejected node reacts to them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Objection {
    /// This node may come back later.
    Delay,
    /// Another running node has the same node id.
    DuplicateNode,
    /// Both nodes have the version of the configuration that deleted this node, but this node has
    /// missed the end of that change (CF-04).
    Deleted,
    /// The configurations differ, or the sender's does not list this node.
    OtherConfig,
    /// The two nodes have different wire versions.
    WireVersion,
    /// This node has state, such as locks, and the others have continued without it (R-80m).
    Disallowed,
    /// A reason that a later release has introduced.
    Unknown,
}

impl Engine {
    /// Whether the sender of a hello can be in one view with this node.
    pub(super) fn is_compatible(&self, hello: &Hello) -> bool {
        self.incompatibility(hello).is_none()
    }

    /// Returns why the sender of a hello cannot be in one view with this node, if it cannot.
    fn incompatibility(&self, hello: &Hello) -> Option<(RejectReason, ComparedValues)> {
        if !self.shares_wire_version(hello) {
            let ours = self.cfg.wire_version.into();
            let values = ComparedValues { ours, theirs: hello.wire_max.into() };
            return Some((RejectReason::WireVersion, values));
        }
        if !self.conflicts_with(hello) {
            return None;
        }

        let versions = ComparedValues { ours: self.cfg.id.version, theirs: hello.config.version };
        let reason = match versions.theirs.cmp(&versions.ours) {
            Ordering::Less => RejectReason::ConfigOlder,
            Ordering::Equal => RejectReason::ConfigDiffers,
            Ordering::Greater => RejectReason::ConfigNewer,
        };
        Some((reason, versions))
    }

    /// Whether the sender's configuration differs from this node's, in version or content.
    pub(crate) fn conflicts_with(&self, hello: &Hello) -> bool {
        hello.config != self.cfg.id
    }

    pub(super) fn record_config_conflict(&mut self, now: Instant, from: NodeId, hello: &Hello) {
        if self.conflicts_with(hello) {
            let oldest = now.before(self.hello_window() * WINDOWS_MAX);
            self.admission.config_conflicts.record(now, from, hello, oldest);
        }
    }

    /// Whether this node has no quorum and must not help to form one, because nodes with another
    /// configuration or wire version may have quorum.
    pub(crate) fn leaves_quorum_to_others(&self, now: Instant) -> bool {
        !self.is_quorate(now)
            && (self.is_refused_by_quorum(now)
                || self.blocking_config(now).is_some()
                || self.yields_to_other_version(now))
    }

    /// Tells the operator if another node's configuration prevents a quorum here.
    pub(crate) fn report_blocking_config(&mut self, now: Instant) {
        if let Some((node, version)) = self.blocking_config(now) {
            self.notice(
                now,
                node,
                Notice::ConfigConflict { node, version, own: self.cfg.id.version },
            );
        }
    }

    /// Returns a node whose side could have quorum by another configuration, together with the
    /// version of that configuration.
    fn blocking_config(&self, now: Instant) -> Option<(NodeId, u64)> {
        let mut own_side: NodeSet =
            self.valid_hellos(now).map(|received| received.from.node).collect();
        own_side.extend(self.view.iter().flat_map(|view| view.nodes()));
        own_side.insert(self.me().node);

        let conflicts = &self.admission.config_conflicts;
        conflicts.blocking(now, self.config_rank(), &own_side, self.hello_window())
    }

    /// Whether a node with quorum has recently rejected this node's configuration, and the two
    /// still differ. The rejection may be the only sign of that quorum, if its hellos do not
    /// arrive.
    pub(crate) fn is_refused_by_quorum(&self, now: Instant) -> bool {
        let Some(refusal) = self.admission.config_refusal else { return false };
        let lifetime = REFUSAL_INTERVAL + self.hello_window() * WINDOWS_MAX;
        // If the rejecting node has become a member since, its quorum is not a rival one.
        let is_from_member =
            self.view.as_ref().is_some_and(|view| view.member_of_node(refusal.by).is_some());
        !refusal.is_settled_by(self.cfg.id) && now.since(refusal.at) < lifetime && !is_from_member
    }

    /// Whether this node has to give way to a node that it hears: one whose configuration ranks
    /// higher, or one with another wire version.
    #[must_use]
    pub fn is_overruled(&self, now: Instant) -> bool {
        let conflicts = &self.admission.config_conflicts;
        let has_confirmed = |config| {
            let mut confirmed = self.ballots.pending.iter();
            confirmed.any(|pending| pending.propose.configuration == Some(config))
        };
        let is_quorate = self.is_quorate(now);
        conflicts.overrule(now, self.config_rank(), is_quorate, self.hello_window(), has_confirmed)
            || self.yields_to_other_version(now)
    }

    pub(crate) const fn config_rank(&self) -> ConfigRank {
        ConfigRank { agreed: self.cfg.agreed, id: self.cfg.cluster.id }
    }

    pub(super) fn reject_incompatible(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        // A rejected node proposes no view. Most nodes may run the release of the hello's sender,
        // and a coordinator without quorum must not keep them from forming a view.
        if !self.shares_wire_version(hello) && !self.is_quorate(now) {
            self.warn_incompatible(now, from, hello);
        } else if let Some((reason, values)) = self.incompatibility(hello) {
            self.reject(now, from, reason, values, None, self.cfg.timing.rejection_retry());
        }
    }

    /// Warns the operator of an incompatible node, without sending it a rejection.
    pub(super) fn warn_incompatible(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        if let Some((reason, ComparedValues { ours, theirs })) = self.incompatibility(hello) {
            let by = self.me().node;
            let rejection = Rejection { by, node: from.node, reason, ours, theirs, other: None };
            self.notice(now, from.node, Notice::Rejecting(rejection));
        }
    }

    /// Sends a rejection, and tells the operator. If `target` is rejected as a duplicate,
    /// `other_address` is that of the member with the same node id.
    pub(super) fn reject(
        &mut self,
        now: Instant,
        target: MemberId,
        reason: RejectReason,
        ComparedValues { ours, theirs }: ComparedValues,
        other_address: Option<SocketAddr>,
        retry_after: Duration,
    ) {
        let node = target.node;
        let notice = if reason.is_delay() {
            Notice::RejoinDelayed(node, retry_after)
        } else {
            let by = self.me().node;
            Notice::Rejecting(Rejection { by, node, reason, ours, theirs, other: other_address })
        };
        self.notice(now, node, notice);

        let quorate = self.is_quorate(now);
        let reject = Reject { target, reason, ours, theirs, other_address, retry_after, quorate };
        self.send(target, Frame::Reject(reject));
    }

    /// Another node has rejected this one. This node ignores that, waits, or ends.
    pub(crate) fn on_reject(&mut self, now: Instant, from: MemberId, reject: &Reject) {
        if reject.target != self.me() || self.is_rejection_out_of_date(reject) {
            return;
        }
        let objection = self.objection(reject);
        self.record_wire_rejection(now, from.node, reject);

        // The sender has quorum, and may count votes differently. If this node helped to form a
        // second quorum, both sides would act.
        let votes_may_differ =
            matches!(objection, Objection::OtherConfig | Objection::Deleted | Objection::Unknown);
        if reject.quorate && votes_may_differ {
            self.record_config_refusal(now, from.node, reject.ours);
        }
        // A sender that is not configured here may hold this node back, as above, but not end it. A
        // second machine with this node's own id may do both.
        if !self.takes_part(from.node) && from.node != self.me().node {
            return;
        }
        if objection == Objection::Disallowed {
            self.on_disallowed(now, from, reject);
            return;
        }
        if self.is_quorate(now) && !reject.quorate {
            debug!("ignores a rejection: node {} has no quorum, and gives way", from.node);
            return;
        }

        // A deleted coordinator gives up its view here, and becomes a candidate. That must happen
        // before `heeds_rejection`, because a candidate heeds every rejection.
        if objection == Objection::Deleted && !reject.quorate {
            self.release_members(now);
        }
        if objection == Objection::Delay {
            self.admission.rejoin_delayed_until = now + reject.retry_after;
        }
        if !self.heeds_rejection(now, objection, reject) {
            return;
        }

        let rejection = Rejection {
            by: from.node,
            node: self.me().node,
            reason: reject.reason,
            ours: reject.ours,
            theirs: reject.theirs,
            other: reject.other_address,
        };
        if self.is_rejection_final(now, objection, reject) {
            self.end_fatally(Fatal::Rejected(rejection));
        } else {
            self.notice(now, from.node, Notice::Rejected(rejection));
            self.wait_after_rejection(now, reject);
        }
    }

    /// Whether this node has switched to the sender's version of the configuration since it sent
    /// the hello that was rejected. In a `Reject`, `ours` is the sender's value.
    fn is_rejection_out_of_date(&self, reject: &Reject) -> bool {
        matches!(reject.reason, RejectReason::ConfigOlder | RejectReason::ConfigNewer)
            && reject.ours == self.cfg.id.version
    }

    fn objection(&self, reject: &Reject) -> Objection {
        match reject.reason {
            RejectReason::RejoinDelayed | RejectReason::NoDataPath => Objection::Delay,
            RejectReason::DuplicateNode => Objection::DuplicateNode,
            RejectReason::NotConfigured
                if reject.ours == self.cfg.id.version
                    && !self.cfg.is_configured(self.me().node) =>
            {
                Objection::Deleted
            }
            RejectReason::NotConfigured
            | RejectReason::ConfigOlder
            | RejectReason::ConfigNewer
            | RejectReason::ConfigDiffers => Objection::OtherConfig,
            RejectReason::WireVersion => Objection::WireVersion,
            RejectReason::Disallowed => Objection::Disallowed,
            RejectReason::Other(_) => Objection::Unknown,
        }
    }

    /// Keeps this node from forming a quorum for a while: see [`Self::is_refused_by_quorum`].
    fn record_config_refusal(&mut self, now: Instant, by: NodeId, version: u64) {
        debug!("helps to form no quorum: node {by} has one by version {version}");
        let own = self.cfg.id;
        self.admission.config_refusal = Some(ConfigRefusal { by, own, version, at: now });
    }

    /// A candidate heeds every rejection. A node that has found a view heeds only a few.
    fn heeds_rejection(&self, now: Instant, objection: Objection, reject: &Reject) -> bool {
        if self.is_candidate() {
            return true;
        }
        match objection {
            Objection::Delay => !self.is_quorate(now),
            // A clone that has formed a view of its own must still end.
            Objection::DuplicateNode => reject.quorate && !self.is_quorate(now),
            // The cluster has quorum without this node, so its vote is no longer needed.
            Objection::Deleted => reject.quorate,
            Objection::OtherConfig
            | Objection::WireVersion
            | Objection::Disallowed
            | Objection::Unknown => false,
        }
    }

    /// Whether this node has to end. A sender without quorum does not speak for the cluster, so it
    /// can end only a duplicate node.
    fn is_rejection_final(&mut self, now: Instant, objection: Objection, reject: &Reject) -> bool {
        match objection {
            // A node with another wire version keeps running, so that it joins the others as soon
            // as they have been upgraded too.
            Objection::Delay | Objection::Unknown | Objection::WireVersion => false,
            Objection::DuplicateNode => true,
            _ if !reject.quorate => false,
            Objection::Deleted | Objection::Disallowed => true,
            // The sender has missed a switch, as a machine does that is paused with its clock. It
            // will follow, refuse (CF-14), or lose its quorum, and may then need this node's vote.
            Objection::OtherConfig
                if reject.reason == RejectReason::ConfigNewer && self.cfg.agreed =>
            {
                false
            }
            // This node ends only after the two have had time to exchange their configurations.
            // That time starts only now, because a sender without quorum may be ignored or fall
            // silent.
            Objection::OtherConfig => {
                let since = self.record_config_rejection(now, reject.ours);
                !self.is_exchanging_config(now, since)
            }
        }
    }

    /// Keeps this node from proposing a view until the sender has had a chance to admit it.
    fn wait_after_rejection(&mut self, now: Instant, reject: &Reject) {
        if matches!(reject.reason, RejectReason::NoDataPath | RejectReason::WireVersion) {
            return; // The two cannot be in one view: a wait would change nothing.
        }
        let pause = reject.retry_after.min(self.cfg.timing.rejected_max());
        // The rejecting node needs time to admit this one once the pause is over. So this node
        // waits a little longer, as it would after a probe.
        let until = now + pause + self.cfg.timing.invitation_timeout();
        self.admission.rejected_until = self.admission.rejected_until.max(until);
    }

    /// Gives up the view that this node coordinates, because this node has been deleted from the
    /// configuration. The rejecting node will not join a deleted coordinator, and the members may
    /// need its vote for quorum. So one of them has to take over (CF-04).
    fn release_members(&mut self, now: Instant) {
        if self.coordinates() && self.view.as_ref().is_some_and(|view| view.members.len() > 1) {
            let why = "it is deleted, and a node that its members need refuses it";
            self.become_candidate(now, self.cfg.timing.listen_after_giving_up(), why);
        }
    }

    /// Records a rejection by a node with this version of the configuration. Returns the time of
    /// the first rejection by the newest version so far.
    fn record_config_rejection(&mut self, now: Instant, version: u64) -> Instant {
        match self.admission.config_rejected {
            Some((newest, since)) if version <= newest => since,
            _ => {
                self.admission.config_rejected = Some((version, now));
                now
            }
        }
    }

    /// Whether the difference between the configurations may still resolve itself. One of the two
    /// nodes normally adopts the other's (CF-06). That may take five token timeouts from the first
    /// rejection at `since`, or longer while this node is still writing it to disk. (If this node
    /// has to postpone the adoption, `reconfiguration` restarts that time.)
    fn is_exchanging_config(&self, now: Instant, since: Instant) -> bool {
        self.config_updates.received.is_some()
            || now.since(since) < self.cfg.timing.config_exchange_timeout()
    }

    /// Drops the lease, and tells the caller that this node has to exit.
    pub(crate) fn end_fatally(&mut self, fatal: Fatal) {
        self.votes.lease.drop_lease();
        self.phase = Phase::Ended;
        self.emit(Event::Fatal(fatal));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_engine::{TOKEN, started};

    /// Returns a candidate with version 1 of the configuration, just after a node with quorum has
    /// rejected it. `ours` is the version of the rejecting node, and `theirs` the rejected one.
    fn rejected(reason: RejectReason, ours: u64, theirs: u64) -> (Instant, Engine) {
        let now = Instant::ZERO + TOKEN;
        let cluster_size = 3;
        let mut engine = started(now, 1, cluster_size);
        let other = started(now, 2, cluster_size);
        let reject = Reject {
            target: engine.me(),
            reason,
            ours,
            theirs,
            other_address: None,
            retry_after: TOKEN,
            quorate: true,
        };
        engine.on_reject(now, other.me(), &reject);
        (now, engine)
    }

    /// Whether such a rejection keeps the candidate from forming a quorum.
    fn is_held_back(reason: RejectReason, ours: u64, theirs: u64) -> bool {
        let (now, engine) = rejected(reason, ours, theirs);
        engine.leaves_quorum_to_others(now)
    }

    /// A later release may reject for a reason that this one cannot judge.
    #[test]
    fn an_unknown_reason_holds_a_node_back_and_does_not_end_it() {
        // Neither reason in this test compares configurations, so the two versions are just 0.
        let unknown_code = 200;
        let (now, engine) = rejected(RejectReason::Other(unknown_code), 0, 0);
        assert!(engine.leaves_quorum_to_others(now) && engine.is_candidate());
        assert!(engine.admission.rejected_until > now + TOKEN);

        // A known reason, in contrast, does end the node.
        let (_, engine) = rejected(RejectReason::DuplicateNode, 0, 0);
        assert!(engine.has_ended());
    }

    /// The rejection may arrive before any hello of the other side.
    #[test]
    fn a_rejection_for_the_wire_version_holds_a_node_back_and_does_not_end_it() {
        let (now, engine) = rejected(RejectReason::WireVersion, 7, 1);

        assert!(engine.leaves_quorum_to_others(now) && engine.is_candidate());
        assert_eq!(engine.other_wire_versions(now), [(NodeId::new(2).unwrap(), 7)]);
    }

    /// A rejection may arrive after the node has switched to the sender's version.
    #[test]
    fn a_late_rejection_for_the_version_in_force_is_ignored() {
        // The node has version 1. These rejections still apply: the sender has version 2, or
        // another content with version 1.
        assert!(is_held_back(RejectReason::ConfigOlder, 2, 1));
        assert!(is_held_back(RejectReason::ConfigDiffers, 1, 1));

        // These answer a hello from the time when the node still had version 0 or 2.
        assert!(!is_held_back(RejectReason::ConfigOlder, 1, 0));
        assert!(!is_held_back(RejectReason::ConfigNewer, 1, 2));
    }
}
