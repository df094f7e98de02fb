//! The properties that the model of a view change checks in each state.
//!
//! Most of them compare the *histories* of the nodes: the views and messages that their clients
//! have seen. A *period* is the part of a history that belongs to one view.
//!
//! A run ends with a time without failures. `State::healed` is `None` before that, and afterwards
//! says whether the running nodes have formed one view.

use cman_types::NodeId;
use stateright::Property;
use std::collections::BTreeSet;

use crate::{
    history::{Observation, ViewPeriod, periods},
    model::{State, ViewChange},
    world::{World, incarnation_of, node_id},
};

type Condition = fn(&ViewChange, &State) -> bool;

/// All properties. Those that must hold only sometimes show that the exploration gets far enough.
pub(crate) fn all() -> Vec<Property<ViewChange>> {
    let always: [(&'static str, Condition); 9] = [
        ("same view, same members", |_, state| members_agree(&state.world)),
        ("epochs grow, and a node is in its own views", |_, state| {
            epochs_grow_and_views_include_self(&state.world)
        }),
        ("virtual synchrony", |_, state| is_virtually_synchronous(&state.world)),
        ("one sequence", |_, state| one_sequence(&state.world)),
        ("no message twice, none invented", |_, state| each_message_once(&state.world)),
        ("in the view in which it was sent", |_, state| delivered_in_own_view(&state.world)),
        ("one quorum", |_, state| one_quorum(&state.world)),
        ("own messages are delivered", |_, state| {
            state.healed.is_none() || state.world.has_own_messages()
        }),
        ("the living find together", |_, state| state.healed != Some(false)),
    ];
    let always = always.map(|(name, condition)| Property::always(name, condition));

    let sometimes: [(&'static str, Condition); 2] = [
        ("a view is installed", |_, state| state.healed.is_none() && is_installed(&state.world)),
        ("a run ends", |_, state| state.healed.is_some()),
    ];
    let sometimes = sometimes.map(|(name, condition)| Property::sometimes(name, condition));
    always.into_iter().chain(sometimes).collect()
}

fn histories(world: &World) -> Vec<Vec<ViewPeriod>> {
    world.nodes.iter().map(|node| periods(&node.history)).collect()
}

/// Each pair of periods that two different nodes have spent in the same view.
fn periods_in_same_view(
    histories: &[Vec<ViewPeriod>],
) -> impl Iterator<Item = (&ViewPeriod, &ViewPeriod)> {
    let mut pairs = Vec::new();
    for (index, mine) in histories.iter().enumerate() {
        for theirs in &histories[index + 1..] {
            for period in mine {
                if let Some(other) = theirs.iter().find(|other| other.id == period.id) {
                    pairs.push((period, other));
                }
            }
        }
    }
    pairs.into_iter()
}

/// All nodes that install a view see the same members in it.
fn members_agree(world: &World) -> bool {
    let histories = histories(world);
    periods_in_same_view(&histories).all(|(mine, theirs)| mine.members == theirs.members)
}

/// Each view of a node has a higher number (*epoch*) than the one before, and includes that node.
fn epochs_grow_and_views_include_self(world: &World) -> bool {
    histories(world).iter().enumerate().all(|(index, periods)| {
        let grow = periods.windows(2).all(|pair| matches!(pair, [a, b] if a.id.epoch < b.id.epoch));
        grow && periods.iter().all(|period| period.members.contains(&node_id(index)))
    })
}

/// Nodes that move from one view to the next together have delivered the same messages in the old
/// view, and agree on who has moved with them.
fn is_virtually_synchronous(world: &World) -> bool {
    let histories = histories(world);
    periods_in_same_view(&histories).all(|(mine, theirs)| match (&mine.next, &theirs.next) {
        (Some((my_view, my_companions)), Some((their_view, their_companions)))
            if my_view == their_view =>
        {
            my_companions == their_companions && mine.delivered().eq(theirs.delivered())
        }
        _ => true,
    })
}

/// The `regular` messages are those that are delivered before a view begins to end. Of any two
/// members, one has delivered a prefix of the other's regular messages.
fn one_sequence(world: &World) -> bool {
    let histories = histories(world);
    let agree = |(mine, theirs): (&ViewPeriod, &ViewPeriod)| {
        mine.regular.iter().zip(&theirs.regular).all(|(a, b)| a == b)
    };
    periods_in_same_view(&histories).all(agree)
}

/// A node delivers only messages that were sent, and each at most once.
fn each_message_once(world: &World) -> bool {
    let sent: BTreeSet<(NodeId, u8)> =
        world.sent.iter().map(|&(index, content)| (node_id(index), content)).collect();
    histories(world).iter().all(|periods| {
        let mut seen = BTreeSet::new();
        let mut delivered = periods.iter().flat_map(ViewPeriod::delivered);
        delivered.all(|message| sent.contains(&message) && seen.insert(message))
    })
}

/// A message is delivered in the view in which it was sent.
fn delivered_in_own_view(world: &World) -> bool {
    world.nodes.iter().all(|node| {
        let mut current = None;
        node.history.iter().all(|observation| match observation {
            Observation::View { id, .. } => {
                current = Some(*id);
                true
            }
            Observation::Message { view, .. } => current == Some(*view),
            Observation::Transitional => true,
        })
    })
}

/// Two nodes may have quorum at the same moment only if one is in the other's view.
fn one_quorum(world: &World) -> bool {
    let has_quorum =
        |&index: &usize| world.engine(index).is_some_and(|engine| engine.is_quorate(world.now));
    let quorate: Vec<usize> = world.living().filter(has_quorum).collect();
    let sees = |index: usize, other: usize| {
        let view = world.engine(index).and_then(|engine| engine.view());
        view.is_some_and(|view| view.contains(&incarnation_of(other)))
    };
    let are_apart = |a: usize, b: usize| !sees(a, b) && !sees(b, a);
    !quorate.iter().any(|&a| quorate.iter().any(|&b| a < b && are_apart(a, b)))
}

/// Whether at least two running nodes share a view that did not exist at the start.
fn is_installed(world: &World) -> bool {
    let view_and_is_new = |index: usize| {
        let view = world.engine(index).filter(|engine| engine.is_working())?.view()?;
        // Each history begins with the view of the start.
        Some((view.id, periods(&world.nodes[index].history).len() > 1))
    };
    let views: Vec<_> = world.living().filter_map(view_and_is_new).collect();
    views
        .iter()
        .any(|(id, is_new)| *is_new && views.iter().filter(|(other, _)| other == id).count() > 1)
}
