//! The part of the daemon that leaves when its state directory blocks the others (FR-20).

use cman_node::Command;
use cman_types::NodeId;

use crate::{locks::leave, scenarios::helpers::status, world::World};

/// Hands over and leaves if that is due. Afterwards systemd tries to start the daemon again.
pub(super) fn run(world: &mut World, index: usize) {
    let host = &world.hosts[index];
    let Some(running) = &host.running else {
        if host.has_given_way {
            world.start(index);
        }
        return;
    };
    let survivor_acts = host.in_force().parsed().is_some_and(|parsed| parsed.config.survivor_acts);
    if host.has_given_way {
        if running.leaving || running.node.held_locks().count() > 0 || world.is_stalled(index) {
            return;
        }
        if survivor_acts {
            world.kill_daemon(index);
        } else {
            leave(world, index);
        }
        return;
    }
    let Some(blockade) = running.node.blockade(host.clock.local(world.now)) else { return };
    if blockade.leaving_helps(survivor_acts, |node| has_device_vote(world, node)) {
        world.hosts[index].has_given_way = world.command(index, Command::HandOverLocks).is_ok();
    }
}

fn has_device_vote(world: &World, node: NodeId) -> bool {
    let status = world.host_of(node).and_then(|host| status(world, host));
    status.and_then(|status| status.device).is_some_and(|device| device.alive)
}
