//! Steps of scenarios that select hosts and network paths. A *path* is a pair of hosts
//! `(from, to)`, so each direction between two hosts can be cut on its own.

use crate::world::{World, action::Paths};

/// All hosts, including those whose daemon is not running.
pub(super) fn all_hosts(world: &World) -> Vec<usize> {
    (0..world.hosts.len()).collect()
}

/// The paths on which `host` sends. Cutting them makes it mute.
pub(super) fn paths_from(world: &World, host: usize) -> Paths {
    world.paths_of(host, /* out */ true, /* into */ false)
}

/// The paths on which `host` receives. Cutting them makes it deaf.
pub(super) fn paths_to(world: &World, host: usize) -> Paths {
    world.paths_of(host, /* out */ false, /* into */ true)
}

/// The paths of `host` in both directions. Cutting them isolates it.
pub(super) fn all_paths_of(world: &World, host: usize) -> Paths {
    world.paths_of(host, /* out */ true, /* into */ true)
}

/// Ends all losses of frames that `lose_frames` has set up.
pub(super) fn stop_losing_frames(world: &mut World) {
    world.script = None;
}
