//! INV-FENCED, and who may fence whom.

use cman_replicated::fencing::{Decision, FencingStatus, Standing};

use super::{Machines, observe};
use crate::{violation::Violation, world::World};

fn fail(world: &mut World, hosts: [usize; 2], invariant: &'static str, what: &str) {
    let nodes = hosts.map(|host| world.hosts[host].node);
    world.fail(Violation::new(invariant, &nodes, what.to_owned()));
}

impl Machines {
    /// Whether a service of a machine can write to the shared disk, and the cluster is to blame.
    fn has_writing_service(&self, host: usize) -> bool {
        self.machines[host].is_mounted && self.has_storage(host) && !self.may_be_wrong
    }

    /// INV-FENCED. Programs without a lock run in clusters below feature level 3, which have the
    /// limit of FR-13.
    pub(super) fn check_fenced(&self, world: &mut World, on: usize, status: &FencingStatus) {
        let view = world.hosts[on].view().filter(|_| status.quorate && status.is_synced);
        let Some(view) = view else { return };
        let mut fenced = status.with(Standing::Fenced).filter_map(|it| world.host_of(it.node));
        let writer = fenced.find(|host| {
            let mut witnesses = self.machines[*host].writes_with.iter().flatten();
            self.has_writing_service(*host) || witnesses.any(|witness| view.contains(witness))
        });
        if let Some(writer) = writer {
            fail(world, [on, writer], "a fenced node does not run", "its programs write");
        }
    }

    /// FR-09.
    pub(super) fn check_reset(&self, world: &mut World, on: usize, victim: usize) {
        if self.machines[victim].writes_with.is_some() || self.has_writing_service(victim) {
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
        } else if self.settings_of(world, on).pair.is_none() && !host.claims_quorum(world.now) {
            ("only members with quorum fence nodes", "the member has no quorum")
        } else if host.view().is_some_and(|view| view.member_of_node(node).is_some()) {
            ("only lost nodes are fenced", "the node is a member")
        } else if self.known_off.contains(&victim) {
            ("no agent hits a harmless machine", "the members have stored that it does no work")
        } else {
            return;
        };
        fail(world, [on, victim], invariant, what);
    }
}
