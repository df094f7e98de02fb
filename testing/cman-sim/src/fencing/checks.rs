//! INV-FENCED, and who may fence whom.

use cman_services::fencing::{Decision, FencingStatus, Standing};

use super::{Machines, observe};
use crate::{violation::Violation, world::World};

fn fail(world: &mut World, hosts: [usize; 2], invariant: &'static str, what: &str) {
    let nodes = hosts.map(|host| world.hosts[host].node);
    world.fail(Violation::new(invariant, &nodes, what.to_owned()));
}

impl Machines {
    /// INV-FENCED. The record is in memory, so the members cannot know of a return if all that have
    /// seen it are absent or have restarted.
    pub(super) fn check_fenced(&self, world: &mut World, on: usize, status: &FencingStatus) {
        let view = world.hosts[on].view().filter(|_| status.quorate && status.is_synced);
        let Some(view) = view else { return };
        let writer = status.nodes.iter().zip(&self.machines).position(|(node, machine)| {
            let mut witnesses = machine.writes_with.iter().flatten();
            node.standing == Standing::Fenced && witnesses.any(|witness| view.contains(witness))
        });
        if let Some(writer) = writer {
            fail(world, [on, writer], "a fenced node does not run", "its programs write");
        }
    }

    /// FR-09.
    pub(super) fn check_reset(&self, world: &mut World, on: usize, victim: usize) {
        if self.machines[victim].writes_with.is_some() {
            fail(world, [on, victim], "machines are reset in time", "its programs write");
        }
    }

    /// A member has got the claim (FR-06, FR-07).
    pub(super) fn check_begin(
        &self,
        world: &mut World,
        on: usize,
        victim: usize,
        decision: &Decision,
    ) {
        world.log_world(&format!("host {on} begins: {decision:?}"));
        if !decision.is_automatic() {
            return;
        }
        let view_of = |host: usize| world.hosts[host].view().map(|view| view.id);
        let is_doubled = self.claims().any(|(other, its)| {
            let holds = observe(world, other).is_some_and(|it| its.may_continue(&it).is_ok());
            its == decision && holds && view_of(other) == view_of(on)
        });
        if is_doubled {
            fail(world, [on, victim], "each lost node is fenced once", "another member does it");
        }
    }

    /// An agent sends its command to the device (FR-10).
    pub(super) fn check_command(
        &self,
        world: &mut World,
        on: usize,
        victim: usize,
        decision: &Decision,
    ) {
        let (host, node) = (&world.hosts[on], world.hosts[victim].node);
        let (invariant, what) = if !decision.is_automatic() {
            return;
        } else if !self.is_pair() && !host.claims_quorum(world.now) {
            ("only members with quorum fence nodes", "the member has no quorum")
        } else if host.view().is_some_and(|view| view.member_of_node(node).is_some()) {
            ("only lost nodes are fenced", "the node is a member")
        } else {
            return;
        };
        fail(world, [on, victim], invariant, what);
    }
}
