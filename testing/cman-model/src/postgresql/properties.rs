//! The properties of the PostgreSQL model: what must hold in each state, and which states must be
//! reachable. Without the latter, rules that never promote a server would pass.

use super::{
    Clocks, Node, Pair, Replication,
    daemon::View,
    repair::Repair,
    server::{Record, Role},
};
use stateright::Property;

pub(super) const NO_COMMIT_IS_LOST: &str =
    "a primary that can acknowledge a commit has every earlier one";
pub(super) const ONE_COPY_IS_WHOLE: &str = "one of the two copies has every acknowledged commit";

pub(super) fn all(clocks: Clocks) -> Vec<Property<Replication>> {
    let mut properties = vec![
        Property::always(NO_COMMIT_IS_LOST, |_, pair| {
            !on_either(pair, |node, other| node.can_acknowledge(other) && node.server.lacks_commit)
        }),
        Property::always(ONE_COPY_IS_WHOLE, |_, pair| {
            on_either(pair, |node, _| !node.server.lacks_commit)
        }),
        Property::sometimes("the service fails over while the old primary runs", |_, pair| {
            on_either(pair, |node, old| {
                has_gone_on_without(node, old) && old.server.role == Role::Primary
            })
        }),
        Property::sometimes("a primary goes on without the standby that followed it", |_, pair| {
            on_either(pair, |node, standby| {
                has_gone_on_without(node, standby) && !standby.server.is_on_old_timeline
            })
        }),
        // The model begins with two standbys, and each promotion begins alone.
        Property::sometimes("a primary has paired again, and its standby is current", |_, pair| {
            on_either(pair, |node, standby| {
                let is_paired = node.server.record == Record::Paired;
                node.server.role == Role::Primary && is_paired && standby.is_current()
            })
        }),
        Property::sometimes("a repair replaces a copy by one with every commit", |_, pair| {
            on_either(pair, |node, _| {
                node.server.record == Record::Copying
                    && node.keeper.repair == Repair::Fetched { lacks_commit: false }
            })
        }),
    ];

    // This is the trap that LK-22 must survive, so the model has to reach it.
    if clocks == Clocks::MayStop {
        properties.push(Property::sometimes("an old copy still counts as current", |_, pair| {
            on_either(pair, |node, _| node.is_current() && node.server.lacks_commit)
        }));
    }
    properties
}

/// Whether the condition holds for one of the nodes, which it gets together with the other one.
fn on_either(pair: &Pair, condition: impl Fn(&Node, &Node) -> bool) -> bool {
    let [first, second] = &pair.0;
    condition(first, second) || condition(second, first)
}

/// Whether `node` has acknowledged a commit that its absent partner lacks.
fn has_gone_on_without(node: &Node, partner: &Node) -> bool {
    node.server.role == Role::Primary
        && node.daemon.view == View::WithoutPartner { has_seized: true }
        && partner.server.lacks_commit
}
