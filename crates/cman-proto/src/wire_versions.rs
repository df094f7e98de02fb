//! Nodes of different releases: the wire version of a view and of each datagram, and nodes that
//! have no version in common with this one.

use cman_types::{Instant, Member, MemberId, NodeSet};
use cman_wire::frame::{Hello, Propose};
use std::collections::BTreeMap;

use crate::{
    engine::Engine,
    event::To,
    state::{config_conflicts::WINDOWS_MAX, phase::Phase},
};

impl Engine {
    /// The version for frames to this destination: the highest that this node's view, its ballot
    /// and the receiver all support. R-240.
    #[must_use]
    pub fn wire_version_for(&self, to: To) -> u8 {
        let of_view = self.view.as_ref().map(|_| self.installed.wire_version);
        let of_ballot = match &self.phase {
            Phase::Frozen(frozen) => frozen.propose().wire_max.keys().next().copied(),
            _ => None,
        };
        let of_receiver = match to {
            To::Member(id) => Some(self.wire_max_of(&id)),
            To::All | To::Peer(_) => None,
        };
        let (lowest, highest) = self.cfg.wire;
        let common = [of_view, of_ballot, of_receiver].into_iter().flatten().min();
        common.unwrap_or(lowest).clamp(lowest, highest)
    }

    /// The highest version of an incarnation. If it is unknown, this node's lowest one is the most
    /// likely to be read.
    fn wire_max_of(&self, id: &MemberId) -> u8 {
        if *id == self.me() {
            return self.cfg.wire.1;
        }
        self.admission.wire_max.get(id).copied().unwrap_or(self.cfg.wire.0)
    }

    /// An incarnation supports this version. A proposer may report a lower one than it has.
    pub(crate) fn learn_wire_max(&mut self, id: MemberId, version: u8) {
        let known = self.admission.wire_max.entry(id).or_insert(self.cfg.wire.0);
        *known = version.max(*known);
    }

    /// Each member may have to propose a later view, and gets no greetings of the others. R-242.
    pub(crate) fn learn_wire_versions(&mut self, propose: &Propose) {
        for member in &propose.members {
            let mut versions = propose.wire_max.iter();
            if let Some((&version, _)) = versions.find(|(_, nodes)| nodes.contains(member.id.node))
            {
                self.learn_wire_max(member.id, version);
            }
        }
    }

    /// The members of a ballot by their highest versions.
    pub(crate) fn by_wire_max(&self, members: &[Member]) -> BTreeMap<u8, NodeSet> {
        let mut versions: BTreeMap<u8, NodeSet> = BTreeMap::new();
        for member in members {
            versions.entry(self.wire_max_of(&member.id)).or_default().insert(member.id.node);
        }
        versions
    }

    /// The version of the view that a ballot installs. R-242.
    pub(crate) fn common_wire_version(&self, members: &[Member], departing: &NodeSet) -> u8 {
        let staying = members.iter().filter(|member| !departing.contains(member.id.node));
        staying.map(|member| self.wire_max_of(&member.id)).fold(self.cfg.wire.1, u8::min)
    }

    /// Whether this node can take part in a ballot. A departing member never uses its view.
    pub(crate) fn supports_version_of(&self, propose: &Propose) -> bool {
        let (lowest, highest) = self.cfg.wire;
        (lowest..=highest).contains(&propose.wire_version)
            || propose.departing.contains(self.me().node)
    }

    /// Whether the sender of a hello has a version in common with this node.
    pub(crate) const fn shares_wire_version(&self, hello: &Hello) -> bool {
        hello.wire_min <= self.cfg.wire.1 && hello.wire_max >= self.cfg.wire.0
    }

    /// Records the versions in a hello. Nodes without a common one never merge, so they could both
    /// act for ever where the votes allow that. This node gives way, because an earlier release
    /// does not. Between different configurations R-193 decides instead. R-243.
    pub(crate) fn record_wire_versions(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        if self.shares_wire_version(hello) {
            return self.learn_wire_max(from, hello.wire_max);
        }
        let may_act_alone = self.cfg.rules.two_node && !self.is_quorate(now);
        if (hello.quorate || may_act_alone) && !self.conflicts_with(hello) {
            self.admission.other_release_until = now + self.hello_window() * WINDOWS_MAX;
        }
    }

    /// Whether nodes without a common version may have quorum. R-243.
    pub(crate) fn yields_to_other_release(&self, now: Instant) -> bool {
        now < self.admission.other_release_until
    }
}
