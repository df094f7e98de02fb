//! Where exploration starts: a view has formed, two messages are on their way, and the view is
//! about to change.

use cman_wire::Frame;
use core::{fmt, time::Duration};

use crate::{
    fault::Fault,
    packet::NodeIndex,
    world::{NODES, TOKEN, World, node_id},
};

/// The cause of the view change.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Start {
    /// The last node has been silent for a token, and the coordinator is about to notice.
    MemberDead,
    /// The coordinator has been silent for a token, and another node is about to take over.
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
    /// All.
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
    /// The course of events that leads there does not happen.
    #[must_use]
    pub fn world(self, fault: Fault) -> World {
        match self {
            Self::MemberDead => about_to_lose(2, [0, 1], fault),
            Self::CoordinatorDead => about_to_lose(0, [1, 2], fault),
            Self::NodeJoins => about_to_join(fault),
            Self::MemberLeaves => {
                let mut world = with_messages(fault);
                world.command(2, |engine, now| engine.leave(now, false));
                world.deliver_all(|frame| matches!(frame, Frame::Leave(_)));
                world
            }
            Self::CoordinatorLeaves => {
                let mut world = with_messages(fault);
                world.command(0, |engine, now| engine.leave(now, false));
                world.deliver_all(|frame| matches!(frame, Frame::Leave(_)));
                world
            }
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

/// The first nodes have come together, one after the other, and it has become quiet.
fn formed(nodes: usize, fault: Fault) -> World {
    let mut world = World::new();
    for index in 0..nodes {
        world.start(index);
        assert!(world.run_until(TOKEN * 10, World::is_one_view), "no view forms");
    }
    let over = world.now + TOKEN * 5;
    world.run_until(TOKEN * 6, |world| world.now >= over);
    world.forget();
    world.fault = fault;
    let view = world.engine(0).and_then(|engine| engine.view());
    let coordinator = view.map(|view| view.id.coordinator.node);
    assert_eq!(coordinator, Some(node_id(0)), "starts mean the first node");
    world
}

/// A view of three. The order record of one message is in transit to the other members. The last
/// node has sent another message, which is itself in transit.
fn with_messages(fault: Fault) -> World {
    let mut world = formed(NODES, fault);
    send_messages(&mut world);
    world
}

fn send_messages(world: &mut World) {
    world.send(1, 1);
    world.deliver_all(|frame| matches!(frame, Frame::Data(_)));
    world.send(2, 2);
}

fn about_to_evict(fault: Fault) -> World {
    let mut world = formed(NODES, fault);
    world.command(0, |engine, now| engine.evict_unsynced(now, &[node_id(2)].into_iter().collect()));
    to_proposal(&mut world, TOKEN);
    send_messages(&mut world);
    assert!(world.pass(), "the proposal is not sent");
    world
}

fn about_to_lose(dead: NodeIndex, senders: [NodeIndex; 2], fault: Fault) -> World {
    let mut world = formed(NODES, fault);
    world.crash(dead);
    to_proposal(&mut world, TOKEN * 3);
    (1..).zip(senders).for_each(|(content, sender)| world.send(sender, content));
    world
}

fn about_to_join(fault: Fault) -> World {
    let mut world = formed(NODES - 1, fault);
    world.send(0, 1);
    world.deliver_all(|frame| matches!(frame, Frame::Data(_)));
    world.send(1, 2);
    world.start_unrelayed(NODES - 1, 0);
    world
}

fn to_proposal(world: &mut World, limit: Duration) {
    assert!(world.run_to_proposal(limit), "nobody proposes a view");
}
