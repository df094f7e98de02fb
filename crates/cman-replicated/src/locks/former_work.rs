//! Tracks holders whose service has been changed or removed since they got the lock (LK-15).
//!
//! A lock is named after a service, but what it protects is the service's *work*, such as its
//! address and its unit. After a change of the configuration, a holder may still be running the
//! former work, which must not start a second time under another service's lock.

use super::{Entry, LockKind, LockName, LockTerms, Locks};
use cman_types::{
    NodeId,
    lock::{REQUESTS_MAX, SERVICE_PREFIX},
};
use cman_wire::{field::Item, record};

/// Identifies the work of a service: a hash of its address and its unit.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct WorkId(pub u64);

record!(WorkId(u64));

impl Item<'_> for WorkId {
    const LIST: &'static str = "services";
    const COUNT_MAX: usize = REQUESTS_MAX;
}

impl Locks {
    fn holders_of_services(&self) -> impl Iterator<Item = (u64, &Entry)> {
        self.table.entries_below(SERVICE_PREFIX).filter_map(|entry| Some((entry.token?, entry)))
    }

    fn work_of(&self, name: &LockName) -> Option<WorkId> {
        self.gate.rules.works.get(name).copied()
    }

    /// Records the work with which each holder began. Call this before the rules change.
    pub(super) fn remember_works(&mut self) {
        let work = |(token, entry): (u64, &Entry)| {
            let known = self.begun_works.get(&token).copied();
            Some((token, known.or(self.work_of(&entry.terms.name))?))
        };
        self.begun_works = self.holders_of_services().filter_map(work).collect();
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

    /// If the request is for the unit of a configured service: a node that still holds a fenced
    /// unit of a removed service. The request has to wait, because that may be the same unit.
    pub(super) fn removed_holder_before(&self, terms: &LockTerms) -> Option<NodeId> {
        self.work_of(&terms.name).filter(|_| terms.kind.is_unit())?;
        let holders = self.holders_of_services().map(|(_, entry)| entry);
        let mut fenced = holders.filter(|entry| entry.terms.kind == LockKind::FencedUnit);
        fenced.find(|entry| self.is_removed(&entry.terms.name)).map(|entry| entry.node)
    }
}
