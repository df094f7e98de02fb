//! The safety checks of fencing: a node that counts as fenced must be unable to write to the shared
//! disk (INV-FENCED), and the cluster must not fence a node without need.
//!
//! Each check compares what a node believes or does with the true state of the simulated machines,
//! and fails the run if they conflict. Hosts are given as indices into `world.hosts`.

use cman_replicated::fencing::{Decision, FencingStatus, NodeFencing, Standing};

use super::{Machines, observe};
use crate::{violation::Violation, world::World};

fn fail(world: &mut World, hosts: [usize; 2], invariant: &'static str, detail: &str) {
    let nodes = hosts.map(|host| world.hosts[host].node);
    world.fail(Violation::new(invariant, &nodes, detail.to_owned()));
}

/// A loss is identified by the node and its membership *period*, a number that changes with each
/// join (FR-01). The other fields depend on the moment at which a member has read them, so they can
/// differ between two fencers.
fn is_same_loss(one: &NodeFencing, other: &NodeFencing) -> bool {
    one.node == other.node && one.period == other.period
}

impl Machines {
    /// Whether a service on this host has the shared disk mounted and can reach it. This is always
    /// false while the run breaks an assumption of INV-FENCED on purpose, because the cluster is
    /// not to blame for such writes.
    fn has_writing_service(&self, host: usize) -> bool {
        self.machines[host].is_mounted && self.has_storage(host) && !self.may_be_wrong
    }

    /// Fails the run if `observer` regards a node as fenced that can still write (INV-FENCED). The
    /// observer's `status` counts only while it has quorum, and has finished exchanging its state
    /// with the other members of its view.
    pub(super) fn check_fenced(&self, world: &mut World, observer: usize, status: &FencingStatus) {
        let Some(view) = world.hosts[observer].view() else { return };
        if !status.quorate || !status.is_synced {
            return;
        }

        let can_write = |host: usize| {
            // Besides services, the simulator has plain programs that write without a lock. They
            // begin as soon as their node has quorum, without `cman wait --fenced`. Until the
            // members have stored that a fenced node is back, they forget its return if all daemons
            // that saw it restart (FR-18). So during that time, its writes count only if the
            // observer's view has one of the daemons with which it last had quorum.
            let machine = &self.machines[host];
            let is_return_known = |last_quorum: &Vec<_>| {
                machine.is_join_stored || last_quorum.iter().any(|member| view.contains(member))
            };
            self.has_writing_service(host)
                || machine.writes_with.as_ref().is_some_and(is_return_known)
        };
        let mut fenced =
            status.with(Standing::Fenced).filter_map(|entry| world.host_of(entry.node));
        if let Some(writer) = fenced.find(|&host| can_write(host)) {
            fail(world, [observer, writer], "a fenced node does not run", "its programs write");
        }
    }

    /// A node can be fenced without a device if its *guard* program has promised to end the node's
    /// writing programs within a certain time after the node loses quorum, by a watchdog reset if
    /// necessary. `fencer` has waited that long, and is about to report `victim` as fenced. Fails
    /// the run if the victim can still write (FR-09).
    pub(super) fn check_reset(&self, world: &mut World, fencer: usize, victim: usize) {
        if self.machines[victim].writes_with.is_some() || self.has_writing_service(victim) {
            fail(world, [fencer, victim], "machines are reset in time", "its programs write");
        }
    }

    /// `fencer` has been granted the claim, which is the exclusive right to fence `victim`, and
    /// begins. Fails the run if another member is already fencing it for the same loss. Only
    /// automatic fencings are checked, not those that a program has requested (FR-06, FR-07).
    pub(super) fn check_begin(
        &self,
        world: &mut World,
        fencer: usize,
        victim: usize,
        decision: &Decision,
    ) {
        world.log_world(&format!("host {fencer} begins: {decision:?}"));
        if !decision.is_automatic() {
            return;
        }

        // A claim ends when its holder leaves the view, so an attempt in another view is no
        // violation. Nor is an attempt whose daemon does not answer, or one that is about to be
        // cancelled.
        let view_of = |host: usize| world.hosts[host].view().map(|view| view.id);
        let is_duplicate = self.claims().any(|(other, other_decision)| {
            let other_may_continue = observe(world, other)
                .is_some_and(|status| other_decision.may_continue(&status).is_ok());
            other_decision.is_automatic()
                && is_same_loss(other_decision.victim(), decision.victim())
                && other_may_continue
                && view_of(other) == view_of(fencer)
        });
        if is_duplicate {
            let invariant = "each lost node is fenced once";
            fail(world, [fencer, victim], invariant, "another member does it");
        }
    }

    /// The fence agent on `fencer` is about to send its command to the device, which nothing can
    /// take back. Time has passed since the decision, so this fails the run if the reasons for an
    /// automatic fencing no longer hold. A requested fencing is not checked (FR-10).
    pub(super) fn check_command(
        &self,
        world: &mut World,
        fencer: usize,
        victim: usize,
        decision: &Decision,
    ) {
        if !decision.is_automatic() {
            return;
        }

        let host = &world.hosts[fencer];
        let victim_node = world.hosts[victim].node;
        // In a pair, the survivor may have no quorum until it has fenced its partner (FR-11).
        let needs_quorum = self.settings_of(world, fencer).pair.is_none();

        let (invariant, detail) = if needs_quorum && !host.claims_quorum(world.now) {
            ("only members with quorum fence nodes", "the member has no quorum")
        } else if host.view().is_some_and(|view| view.member_of_node(victim_node).is_some()) {
            ("only lost nodes are fenced", "the node is a member")
        } else if self.known_off.contains(&victim) {
            ("no agent hits a harmless machine", "the members have stored that it does no work")
        } else {
            return;
        };
        fail(world, [fencer, victim], invariant, detail);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node;

    #[test]
    fn a_loss_is_recognised_in_different_snapshots() {
        let earlier = NodeFencing {
            node: node(3),
            standing: Standing::Lost,
            period: 7,
            incarnation: 1,
            is_claimed: false,
            is_fenced_member: false,
            is_restarting: true,
            is_awaited: false,
            guard_ms: Some(7000),
        };
        let later = NodeFencing {
            is_claimed: true,
            is_restarting: false,
            is_awaited: true,
            guard_ms: None,
            ..earlier
        };

        assert!(is_same_loss(&earlier, &later));
        assert!(!is_same_loss(&earlier, &NodeFencing { period: 8, ..earlier }));
        assert!(!is_same_loss(&earlier, &NodeFencing { node: node(2), ..earlier }));
    }
}
