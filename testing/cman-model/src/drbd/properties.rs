//! The properties of the DRBD model: what must hold in each state, and which states must be
//! reachable. Without the latter, rules that never start the service would pass.
//!
//! A copy is *discarded* if the operator has given up its data. Such a copy may still carry DRBD's
//! *mark* that its peer is outdated, which is then false.

use super::{
    Mirroring, Node, Operator, Pair, Power,
    keeper::{Evidence, Service},
    kernel::{Call, Disk, Link},
    operator::Trust,
};
use stateright::Property;

pub(super) const NO_WRITE_IS_LOST: &str =
    "the service never runs on a copy that lacks an acknowledged write";
pub(super) const DISCARDED_COPY_STAYS_DOWN: &str =
    "a discarded copy never runs the service on its false mark";

/// The history of a machine that is off. Only the properties look at it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Outage {
    /// It was running the service when it died.
    OfPrimary,
    /// It was the connected standby of a running service, and had every write.
    OfStandby,
    /// The partner has booted while this machine was off.
    PartnerBootedSince,
    Other,
}

impl Outage {
    pub(super) fn of(dying: &Node, partner: &Node) -> Self {
        let is_in_sync = dying.drbd.link == Link::Connected && dying.drbd.disk() == Disk::UpToDate;
        if runs(dying) {
            Self::OfPrimary
        } else if runs(partner) && is_in_sync && !dying.drbd.lacks_write {
            Self::OfStandby
        } else {
            Self::Other
        }
    }
}

pub(super) fn all(operator: Operator) -> Vec<Property<Mirroring>> {
    match operator {
        Operator::Waits => vec![
            Property::always(NO_WRITE_IS_LOST, |_, pair| !on_either(pair, runs_on_old_data)),
            Property::sometimes("the service fails over after the primary's death", |_, pair| {
                on_either(pair, |node, dead| runs(node) && is_off(dead, Outage::OfPrimary))
            }),
            Property::sometimes("the survivor boots alone, and starts the service", |_, pair| {
                on_either(pair, |node, dead| runs(node) && is_off(dead, Outage::PartnerBootedSince))
            }),
            Property::sometimes("writes continue after the standby's death", |_, pair| {
                on_either(pair, |_, dead| is_off(dead, Outage::OfStandby) && dead.drbd.lacks_write)
            }),
            Property::sometimes("a node starts because it is connected", |_, pair| {
                on_either(pair, |node, _| {
                    node.keeper.service == Service::Starting(Evidence::Connected)
                })
            }),
            Property::sometimes("a primary whose disk has failed goes on writing", |_, pair| {
                on_either(pair, |node, _| runs(node) && node.drbd.lacks_write)
            }),
            // The last two are traps that the rules must survive, so the model has to reach them.
            // The *handler* is the program that DRBD asks before it goes on without its peer.
            Property::sometimes("DRBD calls an old copy up to date when it connects", |_, pair| {
                on_either(pair, |node, _| {
                    let drbd = &node.drbd;
                    drbd.link == Link::Connected
                        && drbd.disk() == Disk::UpToDate
                        && drbd.lacks_write
                })
            }),
            Property::sometimes("an answer of the handler arrives after the stop", |_, pair| {
                on_either(pair, |node, _| {
                    matches!(node.drbd.call, Call::Agreed(_)) && !node.keeper.service.has_lock()
                })
            }),
        ],
        // A write that the operator has agreed to lose no longer counts as acknowledged. The first
        // two properties divide the losses by the copy on which they happen.
        Operator::AcceptsLoss => vec![
            Property::always(DISCARDED_COPY_STAYS_DOWN, |_, pair| {
                !on_either(pair, |node, peer| is_discarded(node) && runs_on_old_data(node, peer))
            }),
            Property::always(NO_WRITE_IS_LOST, |_, pair| {
                !on_either(pair, |node, peer| !is_discarded(node) && runs_on_old_data(node, peer))
            }),
            Property::sometimes("the service runs although the partner has a mark", |_, pair| {
                on_either(pair, |node, peer| runs(node) && peer.drbd.has_mark)
            }),
            Property::sometimes("a discarded copy is in sync, and runs the service", |_, pair| {
                on_either(pair, |node, _| runs(node) && is_discarded(node))
            }),
        ],
    }
}

/// Whether the condition holds for one of the nodes, which it gets together with the other one.
fn on_either(pair: &Pair, condition: impl Fn(&Node, &Node) -> bool) -> bool {
    let [first, second] = &pair.0;
    condition(first, second) || condition(second, first)
}

fn runs(node: &Node) -> bool {
    node.keeper.service == Service::Running
}

fn runs_on_old_data(node: &Node, peer: &Node) -> bool {
    runs(node) && node.drbd.copy_in_use(&peer.drbd).is_some_and(|copy| copy.lacks_write)
}

fn is_off(node: &Node, outage: Outage) -> bool {
    node.power == Power::Off(outage)
}

fn is_discarded(node: &Node) -> bool {
    node.trust != Trust::Trusted
}
