//! What the daemon asks a node about locks, and how they hold back its departure.

use crate::{input::CommandError, node::Node};
use cman_replicated::locks::{Contact, DepartureNotice, ListedLock, LockTerms, ServiceHolders};
use cman_types::{Instant, View};

impl Node {
    pub(crate) fn start_locks(&mut self) {
        self.replicated.set_lock_rules(self.setup.config.lock_rules());
        self.replicated.set_last_seen(self.setup.last_seen.clone());
        for name in &self.setup.inherited_locks {
            self.replicated.inherit_lock(name.clone());
        }
    }

    /// Tells the locks whether the members of a new view can have missed a grant (LK-14).
    pub(crate) fn note_majority(&mut self, view: &View) {
        let has_rivals = self.setup.config.cluster.rules.two_node || self.engine.has_declaration();
        let has_votes = self.engine.votes().is_majority(&view.nodes().collect(), 0);
        self.replicated.set_is_majority(has_votes && !has_rivals);
    }

    /// Starts the view that the tokens need, and returns whether it did (LK-02, LK-14).
    pub(crate) fn renew_tokens(&mut self, now: Instant) -> bool {
        self.replicated.needed_epoch().is_some_and(|lowest| self.engine.renew_view(now, lowest))
    }

    pub(crate) fn hand_over_locks(&mut self) {
        self.is_handing_over = true;
        self.replicated.hand_over_locks();
        self.replicated.set_departure_notice(DepartureNotice::HasBegun, true);
    }

    /// Nobody fences a node that has left in order, so no unit may run on it (LK-09).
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

    /// Where the work of services may run.
    #[must_use]
    pub fn service_holders(&self, now: Instant) -> ServiceHolders {
        self.replicated.service_holders(now)
    }

    /// Whether a unit may run on this node, and a connected keeper is responsible for it (LK-09).
    #[must_use]
    pub fn has_attended_unit(&self) -> bool {
        self.replicated.has_attended_unit()
    }

    /// The tenure of this node's grants, for the published page; `None` without quorum. The caller
    /// publishes it before [`Node::lease_deadline`] (LK-03).
    #[must_use]
    pub fn tenure(&self) -> Option<u64> {
        self.replicated.tenure()
    }

    /// The last renewal of this node's lease in a synced view (LK-18).
    #[must_use]
    pub const fn last_contact(&self) -> Contact {
        self.replicated.last_contact()
    }

    /// A number that changes whenever the locks of services may have changed.
    #[must_use]
    pub const fn service_changes(&self) -> u64 {
        self.replicated.service_changes()
    }
}
