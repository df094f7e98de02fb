//! Connects the node to the cluster-wide locks, under which services and jobs run.
//!
//! The table of locks is part of the replicated state. This module gives it what it needs to know
//! about the configuration and the votes, and offers its answers to the daemon. It also keeps the
//! node from leaving the cluster while a service is still running here.
//!
//! A *unit* is a systemd unit that runs under a lock. Unlike a *job*, which is a command under
//! `cman run`, it keeps running when the daemon ends. A *keeper* is the program that requests a
//! lock, and starts and stops the work under it. With each lock comes a *fencing token*, a number
//! that must be greater for each new holder. It consists of the epoch (the number) of the view, and
//! a counter.

use crate::{input::CommandError, node::Node};
use cman_replicated::locks::{Contact, DepartureNotice, ListedLock, LockTerms, ServiceHolders};
use cman_types::{Instant, View};

impl Node {
    pub(crate) fn start_locks(&mut self) {
        self.replicated.set_lock_rules(self.setup.config.lock_rules());
        // Units that the previous daemon has left running keep their locks (LK-07).
        for name in &self.setup.inherited_locks {
            self.replicated.inherit_lock(name.clone());
        }
    }

    /// Tells the lock table whether the members of a new view share a node with every earlier
    /// quorum (LK-14).
    ///
    /// Suppose that n1 had quorum alone while n2 was off, and that n2 has quorum alone now. n2 has
    /// never seen the fencing tokens that n1 issued, so its own have to skip ahead.
    pub(crate) fn note_majority(&mut self, view: &View) {
        // With the option `two_node`, each node can have quorum alone. An operator can also force
        // quorum on a minority, by declaring that the other nodes are off.
        let may_quorums_be_disjoint =
            self.setup.config.cluster.rules.two_node || self.engine.has_declaration();
        let is_majority = self.is_majority_without_device(view);
        let has_tie_breaker = self.setup.config.has_tie_breaker;
        self.replicated.set_is_majority(is_majority && !may_quorums_be_disjoint, has_tie_breaker);
    }

    /// Whether the members are a majority without the help of a quorum device, a voter that is not
    /// a node.
    pub(crate) fn is_majority_without_device(&self, view: &View) -> bool {
        let device_votes = 0;
        self.engine.votes().is_majority(&view.nodes().collect(), device_votes)
    }

    /// Starts a view change if the fencing tokens need a higher epoch, because their counter is
    /// running out (LK-02) or they have to skip ahead (LK-14). Returns whether it started one.
    pub(crate) fn renew_tokens(&mut self, now: Instant) -> bool {
        self.replicated.needed_epoch().is_some_and(|lowest| self.engine.renew_view(now, lowest))
    }

    /// Prepares to leave: asks the holders on this node to release their locks, and tells the other
    /// members that the departure has begun.
    pub(crate) fn hand_over_locks(&mut self) {
        self.is_handing_over = true;
        self.replicated.hand_over_locks();
        let is_given = true;
        self.replicated.set_departure_notice(DepartureNotice::HasBegun, is_given);
    }

    /// Leaves the cluster, and gives up this node's votes if `remove` is set.
    ///
    /// This is refused while a unit runs here. A node that has left cleanly is not fenced, so
    /// another node would start a second instance of the unit (LK-09).
    pub(crate) fn leave(&mut self, now: Instant, remove: bool) -> Result<(), CommandError> {
        if let Some(unit) = self.held_locks().find(|terms| terms.kind.is_unit()) {
            let name = unit.name.service().unwrap_or(unit.name.as_str());
            return Err(CommandError::Refused(format!("the service {name} has not stopped here")));
        }

        self.replicated.hand_over_locks();
        self.engine.leave(now, remove);
        Ok(())
    }

    /// The requests of all members for the locks whose names begin with `prefix`.
    #[must_use]
    pub fn locks(&self, now: Instant, prefix: &str) -> Vec<ListedLock> {
        self.replicated.locks(now, prefix)
    }

    /// The locks under which work may run on this node.
    pub fn held_locks(&self) -> impl Iterator<Item = &LockTerms> {
        self.replicated.held_locks()
    }

    /// The nodes on which services may be running.
    #[must_use]
    pub fn service_holders(&self, now: Instant) -> ServiceHolders {
        self.replicated.service_holders(now)
    }

    /// Whether a unit may run on this node, and a connected keeper is responsible for it (LK-09).
    #[must_use]
    pub fn has_attended_unit(&self) -> bool {
        self.replicated.has_attended_unit()
    }

    /// The *tenure*, which identifies this node's current uninterrupted stretch of quorum. It is
    /// `None` without quorum. A lock is valid only during the tenure in which it was granted.
    ///
    /// Keepers read the tenure from shared memory. The caller must publish it there before it
    /// publishes [`Node::lease_deadline`], the time until which this node may act. Otherwise a lock
    /// of the last tenure would seem to be valid until the new deadline (LK-03).
    #[must_use]
    pub fn tenure(&self) -> Option<u64> {
        self.replicated.tenure()
    }

    /// When this node last renewed its lease in a view whose members had exchanged their state.
    /// Only a lock that this node still held after that time can have been granted to another node
    /// behind its back (LK-18).
    #[must_use]
    pub const fn last_contact(&self) -> Contact {
        self.replicated.last_contact()
    }

    /// A number that changes whenever the locks of services may have changed.
    #[must_use]
    pub const fn service_changes(&self) -> u64 {
        self.replicated.service_changes()
    }

    /// A number that changes whenever any lock may have changed.
    #[must_use]
    pub const fn lock_changes(&self) -> u64 {
        self.replicated.lock_changes()
    }
}
