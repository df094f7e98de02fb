//! Holders whose work the configuration in force no longer gives to their service (LK-15).

use super::{Entry, LockKind, LockName, LockTerms, Locks};
use cman_types::{
    NodeId,
    lock::{REQUESTS_MAX, SERVICE_PREFIX},
};
use cman_wire::{field::Item, record};

/// A hash of the address and the unit of a service.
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

    /// Notes the work of each holder. Call it before the rules change.
    pub(super) fn remember_works(&mut self) {
        let work = |(token, entry): (u64, &Entry)| {
            let known = self.begun_works.get(&token).copied();
            Some((token, known.or(self.work_of(&entry.terms.name))?))
        };
        self.begun_works = self.holders_of_services().filter_map(work).collect();
    }

    /// The tokens of the holders whose service has got other work since they began.
    pub(super) fn redefined(&self) -> Vec<u64> {
        let differs = |(token, entry): &(u64, &Entry)| {
            let begun = self.begun_works.get(token);
            begun.is_some_and(|begun| Some(*begun) != self.work_of(&entry.terms.name))
        };
        self.holders_of_services().filter(differs).map(|(token, _)| token).collect()
    }

    /// Whether this is the lock of a service that was removed, while others remain.
    pub(super) fn is_removed(&self, name: &LockName) -> bool {
        name.is_service() && !self.gate.rules.works.is_empty() && self.work_of(name).is_none()
    }

    /// A node that holds a fenced unit of a removed service, which may be the unit of this request.
    pub(super) fn removed_holder_before(&self, terms: &LockTerms) -> Option<NodeId> {
        self.work_of(&terms.name).filter(|_| terms.kind.is_unit())?;
        let holders = self.holders_of_services().map(|(_, entry)| entry);
        let mut fenced = holders.filter(|entry| entry.terms.kind == LockKind::FencedUnit);
        fenced.find(|entry| self.is_removed(&entry.terms.name)).map(|entry| entry.node)
    }
}
