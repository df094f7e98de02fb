//! The properties that must hold in each state.

use cman_types::NodeId;
use stateright::Property;
use std::collections::BTreeSet;

use crate::{
    history::{Observation, ViewPeriod, periods},
    model::{State, ViewChange},
    world::{World, incarnation_of, node_id},
};

type Condition = fn(&ViewChange, &State) -> bool;

/// All properties. The last two ensure that exploration reaches interesting states.
pub(crate) fn all() -> Vec<Property<ViewChange>> {
    let always: [(&'static str, Condition); 9] = [
        ("same view, same members", |_, state| members_agree(&state.world)),
        ("epochs grow, and a node is in its own views", |_, state| views_follow(&state.world)),
        ("virtual synchrony", |_, state| together_alike(&state.world)),
        ("one sequence", |_, state| one_sequence(&state.world)),
        ("no message twice, none invented", |_, state| each_once(&state.world)),
        ("in the view in which it was sent", |_, state| in_its_view(&state.world)),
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

/// Each stay of one node beside each stay of another in the same view.
fn shared(histories: &[Vec<ViewPeriod>]) -> impl Iterator<Item = (&ViewPeriod, &ViewPeriod)> {
    let pairs = histories.iter().enumerate().flat_map(move |(index, mine)| {
        let others = histories.iter().skip(index + 1);
        others.flat_map(move |theirs| mine.iter().map(move |period| (period, theirs)))
    });
    pairs.filter_map(|(period, theirs)| {
        let other = theirs.iter().find(|other| other.id == period.id)?;
        Some((period, other))
    })
}

fn members_agree(world: &World) -> bool {
    let histories = histories(world);
    shared(&histories).all(|(mine, theirs)| mine.members == theirs.members)
}

fn views_follow(world: &World) -> bool {
    histories(world).iter().enumerate().all(|(index, periods)| {
        let grow = periods.windows(2).all(|pair| matches!(pair, [a, b] if a.id.epoch < b.id.epoch));
        grow && periods.iter().all(|period| period.members.contains(&node_id(index)))
    })
}

/// Nodes that move from one view to another together have delivered the same messages there, and
/// name the same transitional members.
fn together_alike(world: &World) -> bool {
    let histories = histories(world);
    shared(&histories).all(|(mine, theirs)| match (&mine.next, &theirs.next) {
        (Some(to), Some(also)) if to.0 == also.0 => {
            to.1 == also.1 && mine.delivered().eq(theirs.delivered())
        }
        _ => true,
    })
}

/// While a view works, its members deliver prefixes of one sequence.
fn one_sequence(world: &World) -> bool {
    let histories = histories(world);
    let symmetry = |(mine, theirs): (&ViewPeriod, &ViewPeriod)| {
        mine.working.iter().zip(&theirs.working).all(|(a, b)| a == b)
    };
    shared(&histories).all(symmetry)
}

fn each_once(world: &World) -> bool {
    let sent: BTreeSet<(NodeId, u8)> =
        world.sent.iter().map(|&(index, content)| (node_id(index), content)).collect();
    histories(world).iter().all(|periods| {
        let mut seen = BTreeSet::new();
        let mut delivered = periods.iter().flat_map(ViewPeriod::delivered);
        delivered.all(|message| sent.contains(&message) && seen.insert(message))
    })
}

fn in_its_view(world: &World) -> bool {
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

/// No two nodes may act at one moment unless one is in the other's view.
fn one_quorum(world: &World) -> bool {
    let acts = |&index: &usize| world.engine(index).is_some_and(|e| e.is_quorate(world.now));
    let acting: Vec<usize> = world.living().filter(acts).collect();
    let has = |index: usize, other: usize| {
        let view = world.engine(index).and_then(|engine| engine.view());
        view.is_some_and(|view| view.contains(&incarnation_of(other)))
    };
    let alone = |a: usize, b: usize| !has(a, b) && !has(b, a);
    !acting.iter().any(|&a| acting.iter().any(|&b| a < b && alone(a, b)))
}

/// At least two running nodes work in a view that did not exist at the start.
fn is_installed(world: &World) -> bool {
    let works = |index: usize| {
        let view = world.engine(index).filter(|engine| engine.is_working())?.view()?;
        Some((view.id, periods(&world.nodes[index].history).len() > 1))
    };
    let views: Vec<_> = world.living().filter_map(works).collect();
    views.iter().any(|(id, new)| *new && views.iter().filter(|(other, _)| other == id).count() > 1)
}
