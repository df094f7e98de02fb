//! The states from which the model explores a view change. In each of them a view has formed, two
//! messages are in transit, and the view is about to change.
//!
//! `TOKEN` is the time after which a silent member counts as dead. `world.send(sender, content)`
//! sends a message of one byte, which is 1 or 2.

use cman_wire::Frame;
use core::{fmt, time::Duration};

use crate::{
    fault::Fault,
    packet::NodeIndex,
    world::{NODES, TOKEN, World, node_id},
};

const COORDINATOR: NodeIndex = 0;
const SECOND: NodeIndex = 1;
const LAST: NodeIndex = NODES - 1;

/// The cause of the view change.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Start {
    /// The last node has been silent for `TOKEN`, and the coordinator is about to notice.
    MemberDead,
    /// The coordinator has been silent for `TOKEN`, and another node is about to take over.
    CoordinatorDead,
    /// A member has asked to leave.
    MemberLeaves,
    /// The coordinator has asked to leave.
    CoordinatorLeaves,
    /// The coordinator has proposed to evict a running member.
    MemberEvicted,
    /// The last node has come, and a view with it is proposed.
    NodeJoins,
}

impl Start {
    /// Every start.
    pub const ALL: [Self; 6] = [
        Self::MemberDead,
        Self::CoordinatorDead,
        Self::MemberLeaves,
        Self::CoordinatorLeaves,
        Self::MemberEvicted,
        Self::NodeJoins,
    ];

    /// The world at this start.
    ///
    /// # Panics
    /// If the engines do not behave as expected on the way to this state.
    #[must_use]
    pub fn world(self, fault: Fault) -> World {
        match self {
            Self::MemberDead => about_to_lose(LAST, [COORDINATOR, SECOND], fault),
            Self::CoordinatorDead => about_to_lose(COORDINATOR, [SECOND, LAST], fault),
            Self::NodeJoins => about_to_join(fault),
            Self::MemberLeaves => about_to_leave(LAST, fault),
            Self::CoordinatorLeaves => about_to_leave(COORDINATOR, fault),
            Self::MemberEvicted => about_to_evict(fault),
        }
    }
}

impl fmt::Display for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::MemberDead => "member dead",
            Self::CoordinatorDead => "coordinator dead",
            Self::MemberLeaves => "member leaves",
            Self::CoordinatorLeaves => "coordinator leaves",
            Self::MemberEvicted => "member evicted",
            Self::NodeJoins => "node joins",
        })
    }
}

/// Starts this number of nodes one after the other, and lets their view become idle. The histories
/// then begin with that view, and `fault` applies from then on.
fn formed(nodes: usize, fault: Fault) -> World {
    let mut world = World::new();
    for index in 0..nodes {
        world.start(index);
        assert!(world.run_until(TOKEN * 10, World::is_one_view), "no view forms");
    }

    let idle_at = world.now + TOKEN * 5;
    world.run_until(TOKEN * 6, |world| world.now >= idle_at);
    world.reset_histories();
    world.fault = fault;

    let view = world.engine(COORDINATOR).and_then(|engine| engine.view());
    let coordinator = view.map(|view| view.id.coordinator.node);
    assert_eq!(coordinator, Some(node_id(COORDINATOR)), "starts mean the first node");
    world
}

/// The node `leaving` has asked to leave, and its request has arrived.
fn about_to_leave(leaving: NodeIndex, fault: Fault) -> World {
    let mut world = formed(NODES, fault);
    send_messages(&mut world);
    let gives_up_votes = false;
    world.command(leaving, |engine, now| engine.leave(now, gives_up_votes));
    world.deliver_all(|frame| matches!(frame, Frame::Leave(_)));
    world
}

/// Puts two messages in transit, at different stages. The first one has reached all nodes, but its
/// sequence number from the coordinator has not. The second one has reached nobody.
fn send_messages(world: &mut World) {
    world.send(SECOND, 1);
    world.deliver_all(|frame| matches!(frame, Frame::Data(_)));
    world.send(LAST, 2);
}

/// The coordinator is told that the last node is too slow, and has just proposed a view without it.
fn about_to_evict(fault: Fault) -> World {
    let mut world = formed(NODES, fault);
    world.command(COORDINATOR, |engine, now| {
        engine.evict_unsynced(now, &[node_id(LAST)].into_iter().collect())
    });
    run_until_just_before_proposal(&mut world, TOKEN);
    send_messages(&mut world);
    assert!(world.pass(), "the proposal is not sent");
    world
}

/// The node `dead` has crashed, and another one is about to propose a view without it. Each of the
/// `senders` has a message in transit.
fn about_to_lose(dead: NodeIndex, senders: [NodeIndex; 2], fault: Fault) -> World {
    let mut world = formed(NODES, fault);
    world.crash(dead);
    run_until_just_before_proposal(&mut world, TOKEN * 3);
    for (content, sender) in (1..).zip(senders) {
        world.send(sender, content);
    }
    world
}

/// Two nodes have messages in transit, as in [`send_messages`], when the third one starts. Only the
/// coordinator gets its first announcement, so that no other node forwards a copy.
fn about_to_join(fault: Fault) -> World {
    let mut world = formed(NODES - 1, fault);
    world.send(COORDINATOR, 1);
    world.deliver_all(|frame| matches!(frame, Frame::Data(_)));
    world.send(SECOND, 2);
    world.start_unrelayed(LAST, COORDINATOR);
    world
}

fn run_until_just_before_proposal(world: &mut World, limit: Duration) {
    assert!(world.run_to_proposal(limit), "nobody proposes a view");
}
