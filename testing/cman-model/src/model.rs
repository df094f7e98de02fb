//! The model of one view change among three nodes: its states, and the steps that lead from one
//! state to the next.
//!
//! In each step a frame in transit arrives or is lost, a node crashes, or time passes until the
//! nodes have something new to send. A budget limits the failures. A run ends by *healing*: nothing
//! fails any more, and the running nodes must form one view.

use core::{fmt, time::Duration};
use stateright::{Model, Property};

use crate::{
    fault::Fault,
    packet::{NodeIndex, Packet},
    properties,
    report::Describe,
    start::Start,
    world::{TOKEN, World},
};

/// How long the running nodes may take to form one view and to deliver their own messages when
/// nothing fails any more.
const HEALING: Duration = Duration::from_secs(TOKEN.as_secs() * 30);

/// How often each of these may happen in one run.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Budget {
    /// Frames are lost.
    pub losses: u8,
    /// Members die.
    pub crashes: u8,
    /// Time passes.
    pub passes: u8,
}

impl fmt::Display for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { losses, crashes, passes } = self;
        write!(f, "at most {losses} lost, {crashes} dead, {passes} passes of time")
    }
}

/// One view change.
#[derive(Clone, Copy, Debug)]
pub struct ViewChange {
    /// What causes the view change.
    pub start: Start,
    pub budget: Budget,
    /// A corruption of frames, with which tests show that the model can detect a violation.
    pub fault: Fault,
}

/// A state of the view change.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct State {
    /// The nodes, the network and the clock.
    pub world: World,
    pub remaining: Budget,
    /// `None` until the run ends. Then it says whether all running nodes have formed one view.
    pub healed: Option<bool>,
}

impl Describe for State {
    /// The observations of each node's clients.
    fn describe(&self) -> Vec<String> {
        self.world.nodes.iter().map(|node| format!("saw: {:?}", node.history)).collect()
    }
}

/// A possible step.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Action {
    Arrive(Packet),
    Lose(Packet),
    Crash(NodeIndex),
    /// Time passes until the nodes have something new to send.
    Pass,
    /// The run ends: the nodes go on without further failures.
    Heal,
}

impl Model for ViewChange {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let world = self.start.world(self.fault);
        vec![State { world, remaining: self.budget, healed: None }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.healed.is_some() {
            return;
        }
        let world = &state.world;
        let remaining = &state.remaining;
        actions.extend(world.packets.iter().cloned().map(Action::Arrive));
        if remaining.losses > 0 {
            actions.extend(world.packets.iter().cloned().map(Action::Lose));
        }
        if remaining.crashes > 0 {
            actions.extend(world.living().map(Action::Crash));
        }
        // A run may end only when time has passed as often as allowed, and no frame is in transit.
        if remaining.passes > 0 {
            actions.push(Action::Pass);
        } else if world.packets.is_empty() {
            actions.push(Action::Heal);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Arrive(packet) => next.world.deliver(&packet),
            Action::Lose(packet) => {
                next.remaining.losses -= 1;
                next.world.packets.remove(&packet);
            }
            Action::Crash(index) => {
                next.remaining.crashes -= 1;
                next.world.crash(index);
            }
            Action::Pass => {
                next.remaining.passes -= 1;
                next.world.pass();
            }
            Action::Heal => {
                // A message of the new view may just have been lost, and needs time to be repaired.
                next.world
                    .run_until(HEALING, |world| world.is_one_view() && world.has_own_messages());
                next.healed = Some(next.world.is_one_view());
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all()
    }
}
