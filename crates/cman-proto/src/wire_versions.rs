//! Chooses the version of the protocol when nodes run different releases.
//!
//! Each release supports a range of *wire versions*. Suppose that n1 supports 1 to 2 during a
//! rolling upgrade, and n2 only 1. A view with both uses version 1, and the first view without the
//! old n2 uses version 2. Nodes whose ranges do not overlap are never in one view.
//!
//! A node learns the range of another from its announcements (*hellos*), from its answers to
//! probes, and from each proposed view (*ballot*).

use cman_types::{Instant, Member, MemberId, NodeSet};
use cman_wire::frame::{Hello, Propose};
use std::collections::BTreeMap;

use crate::{
    engine::Engine,
    event::To,
    state::{config_conflicts::WINDOWS_MAX, phase::Phase},
};

impl Engine {
    /// Returns the version for a frame to this destination. It is the highest that this node's
    /// view, the ballot in progress and the receiver all support.
    #[must_use]
    pub fn wire_version_for(&self, to: To) -> u8 {
        let of_view = self.view.as_ref().map(|_| self.installed.wire_version);
        let of_ballot = match &self.phase {
            // The keys are the members' highest versions, in ascending order.
            Phase::Frozen(frozen) => frozen.propose().wire_max.keys().next().copied(),
            _ => None,
        };
        let of_receiver = match to {
            To::Member(id) => Some(self.wire_max_of(&id)),
            To::All | To::Peer(_) => None,
        };

        let (lowest, highest) = self.cfg.wire;
        let common = [of_view, of_ballot, of_receiver].into_iter().flatten().min();
        // If nothing is known, the lowest version is the most likely to be understood.
        common.unwrap_or(lowest).clamp(lowest, highest)
    }

    /// Returns the highest version that a daemon supports. If that is unknown, it assumes this
    /// node's lowest version, which is the most likely to be understood.
    fn wire_max_of(&self, id: &MemberId) -> u8 {
        let (lowest, highest) = self.cfg.wire;
        if *id == self.me() {
            return highest;
        }
        self.admission.wire_max.get(id).copied().unwrap_or(lowest)
    }

    /// Records that a daemon supports `version`. The record never falls, because a ballot may
    /// understate the version of a member about which its proposer knew too little.
    pub(crate) fn learn_wire_max(&mut self, id: MemberId, version: u8) {
        let (lowest, _) = self.cfg.wire;
        let known = self.admission.wire_max.entry(id).or_insert(lowest);
        *known = version.max(*known);
    }

    /// Records the versions of a ballot's members. This node may have to propose the next view, and
    /// members send no hellos from which it could learn their versions.
    pub(crate) fn learn_wire_versions(&mut self, propose: &Propose) {
        for member in &propose.members {
            let group = propose.wire_max.iter().find(|(_, nodes)| nodes.contains(member.id.node));
            if let Some((&version, _)) = group {
                self.learn_wire_max(member.id, version);
            }
        }
    }

    /// Groups the members of a ballot by the highest version that they support.
    pub(crate) fn by_wire_max(&self, members: &[Member]) -> BTreeMap<u8, NodeSet> {
        let mut versions: BTreeMap<u8, NodeSet> = BTreeMap::new();
        for member in members {
            versions.entry(self.wire_max_of(&member.id)).or_default().insert(member.id.node);
        }
        versions
    }

    /// Returns the version for a new view: the highest that all remaining members support.
    pub(crate) fn common_wire_version(&self, members: &[Member], departing: &NodeSet) -> u8 {
        let staying = members.iter().filter(|member| !departing.contains(member.id.node));
        let (_, highest) = self.cfg.wire;
        staying.map(|member| self.wire_max_of(&member.id)).fold(highest, u8::min)
    }

    /// Whether this node can take part in a ballot. If it leaves with that ballot, it never uses
    /// the new view, and need not support its version.
    pub(crate) fn supports_version_of(&self, propose: &Propose) -> bool {
        let (lowest, highest) = self.cfg.wire;
        (lowest..=highest).contains(&propose.wire_version)
            || propose.departing.contains(self.me().node)
    }

    /// Whether the sender of a hello has a version in common with this node.
    pub(crate) const fn shares_wire_version(&self, hello: &Hello) -> bool {
        let (lowest, highest) = self.cfg.wire;
        hello.wire_min <= highest && hello.wire_max >= lowest
    }

    /// Records the versions in a hello.
    ///
    /// Two nodes without a common version never merge. With the option `two_node`, for example,
    /// each could have quorum alone, and they would then both act for ever. So one side has to
    /// *give way*: it proposes no view and gives no lease. The other node may run an earlier
    /// release, which never gives way, so this node does. If the configurations differ too,
    /// the rule for conflicting configurations decides instead.
    pub(crate) fn record_wire_versions(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        if self.shares_wire_version(hello) {
            return self.learn_wire_max(from, hello.wire_max);
        }

        let may_gain_quorum_alone = self.cfg.rules.two_node && !self.is_quorate(now);
        if (hello.quorate || may_gain_quorum_alone) && !self.conflicts_with(hello) {
            // Give way for as long as any hello can have an effect. Each further one renews that.
            self.admission.other_release_until = now + self.hello_window() * WINDOWS_MAX;
        }
    }

    /// Whether this node gives way at present to nodes without a common version.
    pub(crate) fn yields_to_other_release(&self, now: Instant) -> bool {
        now < self.admission.other_release_until
    }
}
