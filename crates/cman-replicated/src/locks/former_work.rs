//! Tracks holders whose service has been changed or removed since they got the lock (LK-15).
//!
//! A lock is named after a service, but what it protects is the service's *work*: its addresses,
//! mounts and systemd units. After a change of the configuration, a holder may still be running the
//! former work, which must not start a second time under another service's lock.
//!
//! For example, n1 runs `db.service` under the lock of the service `a`. The operator takes the unit
//! away from `a`, and then wants to give it to the service `b`. The members refuse the second
//! change until n1 has released the lock of `a`. They recognize that case by [`Locks::redefined`].
//!
//! A node that has missed a change can still get quorum later, and start a service that the others
//! have removed. [`Locks::blocking_removed_holder`] makes other units wait for such a holder.

use super::{Entry, LockKind, LockName, LockTerms, Locks};
use cman_types::{
    NodeId,
    lock::{REQUESTS_MAX, SERVICE_PREFIX},
};
use cman_wire::{field::Item, record};
use std::collections::BTreeMap;

/// Identifies the work of a service: a hash of its addresses, and of its steps, such as mounts and
/// units.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct WorkId(pub u64);

record!(WorkId(u64));

impl Item<'_> for WorkId {
    const LIST: &'static str = "services";
    const COUNT_MAX: usize = REQUESTS_MAX;
}

impl Locks {
    /// The holders of the locks of services, each with its fencing token, which identifies it.
    fn holders_of_services(&self) -> impl Iterator<Item = (u64, &Entry)> {
        self.table.entries_below(SERVICE_PREFIX).filter_map(|entry| Some((entry.token?, entry)))
    }

    /// The work that the present configuration assigns to a lock.
    fn work_of(&self, name: &LockName) -> Option<WorkId> {
        self.gate.rules.works.get(name).copied()
    }

    /// Records which work each holder has started. Call this before the configuration changes.
    pub(super) fn remember_works(&mut self) {
        let mut begun_works = BTreeMap::new();
        for (token, entry) in self.holders_of_services() {
            // A holder that is not recorded yet got its lock under the present configuration.
            let recorded = self.begun_works.get(&token).copied();
            if let Some(work) = recorded.or(self.work_of(&entry.terms.name)) {
                begun_works.insert(token, work);
            }
        }
        self.begun_works = begun_works;
    }

    /// The tokens of the holders whose service has been given different work since they began.
    pub(super) fn redefined(&self) -> Vec<u64> {
        let differs = |(token, entry): &(u64, &Entry)| {
            let begun = self.begun_works.get(token);
            begun.is_some_and(|begun| Some(*begun) != self.work_of(&entry.terms.name))
        };
        self.holders_of_services().filter(differs).map(|(token, _)| token).collect()
    }

    /// Whether this is the lock of a service that is no longer configured. Always false if no
    /// services are configured at all.
    pub(super) fn is_removed(&self, name: &LockName) -> bool {
        name.is_service() && !self.gate.rules.works.is_empty() && self.work_of(name).is_none()
    }

    /// Returns a node for which this request has to wait, because that node still runs a unit with
    /// fencing for a removed service. It is unknown which unit that is, so the units of all
    /// configured services wait.
    pub(super) fn blocking_removed_holder(&self, terms: &LockTerms) -> Option<NodeId> {
        let is_configured_unit = terms.kind.is_unit() && self.work_of(&terms.name).is_some();
        if !is_configured_unit {
            return None;
        }

        let (_, holder) = self.holders_of_services().find(|(_, entry)| {
            entry.terms.kind == LockKind::FencedUnit && self.is_removed(&entry.terms.name)
        })?;
        Some(holder.node)
    }
}
