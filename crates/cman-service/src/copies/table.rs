//! How the two nodes with a copy of a service's data communicate through the cluster's lock table.
//!
//! Each node holds a *copy lock* while its copy is up to date. The partner *confirms* the fencing
//! token of that grant after it has seen the copies in sync. A node that wants to write without its
//! partner first takes the partner's copy lock away, which makes the confirmation void.
//!
//! The *keeper*, the program that runs the services of a node, also publishes a [`Report`] about
//! its copy, in a request that never wins a lock. All these locks have internal names, so users
//! neither see nor request them.

use crate::reports::Reports;
use cman_ipc::{
    copies::{CopyLink, CopyState, DataCopy},
    locks::ListedLock,
};
use cman_reports::{Content, Topic};
use cman_types::{
    NodeId,
    lock::{BadLockName, COPY_PREFIX, LockName, LockTerms},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One of the two copy locks of a service, as one node sees them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum CopyLock {
    /// The lock that this node holds while its copy is up to date.
    Own,
    /// The lock that it takes for a moment before it writes without its partner.
    Partner,
}

/// What a keeper publishes about its copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Report {
    pub copy: DataCopy,
    /// The fencing token of the partner's copy lock that this node confirms (DR-05).
    pub confirms: Option<u64>,
    /// Whether this node has stored that it wrote last, and alone. This is called the *mark*.
    pub has_mark: bool,
    /// With PostgreSQL, the generation of the service that the keeper goes by (PG-08).
    pub generation: u64,
    /// With PostgreSQL, whether this is a primary with the mark from which the partner may repair
    /// its own copy (PG-07).
    pub is_source: bool,
    /// With PostgreSQL, whether the keeper's last attempt to change the copy has failed.
    pub has_failed: bool,
}

#[derive(Serialize, Deserialize)]
struct ReportMessage {
    service: String,
    report: Report,
}

impl Content for ReportMessage {
    const TOPIC: Topic = Topic::CopyReport;
}

impl Report {
    /// A report that says nothing but the state of the copy.
    #[must_use]
    pub const fn new(copy: DataCopy) -> Self {
        Self {
            copy,
            confirms: None,
            has_mark: false,
            generation: 0,
            is_source: false,
            has_failed: false,
        }
    }

    /// The request that publishes the report.
    pub fn terms(&self, service: &str) -> Result<LockTerms, BadLockName> {
        let name = LockName::new(format!("{COPY_PREFIX}report/{service}"))?;
        Ok(ReportMessage { service: service.to_owned(), report: *self }.to_message(name))
    }

    /// The reports about a service. A node has two for a moment when it replaces its report, and
    /// the newer one is listed last.
    pub fn all(service: &str, locks: &[ListedLock]) -> BTreeMap<NodeId, Self> {
        let messages = ReportMessage::all(locks).filter(|(_, message)| message.service == service);
        messages.map(|(node, message)| (node, message.report)).collect()
    }
}

/// What the table of locks tells a keeper about the node with the other copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PartnerView {
    /// The fencing token with which the partner holds its own copy lock.
    pub(crate) token: Option<u64>,
    /// The fencing token of this node that the partner confirms.
    pub(crate) confirms: Option<u64>,
    /// The fencing token of this node, if the partner is waiting to take that lock away.
    pub(crate) wanted_token: Option<u64>,
    /// Whether the partner holds the lock of the service.
    pub(crate) has_service: bool,
    /// Whether, in addition, its copy is current and not connected to this one.
    pub(crate) runs_alone: bool,
    /// Whether the partner has the mark that it wrote last; `None` if its copy cannot be read.
    pub(crate) has_mark: Option<bool>,
    /// The generation that the partner goes by.
    pub(crate) generation: u64,
    /// Whether this node may repair its copy from that of the partner.
    pub(crate) is_source: bool,
}

impl PartnerView {
    /// The view of the node `own` for each service whose keepers report on copies.
    pub fn all(locks: &[ListedLock], own: NodeId) -> BTreeMap<String, Self> {
        let services: BTreeSet<_> =
            ReportMessage::all(locks).map(|(_, message)| message.service).collect();
        services.iter().map(|service| (service.clone(), Self::of(service, locks, own))).collect()
    }

    fn of(service: &str, locks: &[ListedLock], own: NodeId) -> Self {
        let mut view = Self::default();
        let mut own_token = None;
        let mut is_own_lock_wanted = false;
        for lock in locks {
            let copy = lock.terms.name.copy().filter(|(name, _)| *name == service);
            let Some((_, owner)) = copy else { continue };
            // `owner` is the node whose copy the lock stands for, and `lock.node` has made the
            // request. They differ if a node wants to take its partner's lock away.
            let is_from_owner = owner == lock.node;
            let is_from_this_node = lock.node == own;
            if is_from_owner && is_from_this_node {
                own_token = own_token.max(lock.token);
            } else if is_from_owner {
                view.token = view.token.max(lock.token);
            } else if !is_from_this_node && owner == own {
                is_own_lock_wanted = true;
            }
        }
        if is_own_lock_wanted {
            view.wanted_token = own_token;
        }

        let mut reports = Report::all(service, locks);
        reports.remove(&own);
        view.confirms = reports.values().find_map(|report| report.confirms);
        if let Some(report) = reports.values().next() {
            view.generation = report.generation;
            view.is_source = report.is_source;
        }
        let is_readable = |report: &&Report| {
            !matches!(report.copy.state, CopyState::Unknown | CopyState::DiskFailed)
        };
        view.has_mark = reports.values().find(is_readable).map(|report| report.has_mark);

        let holder = Reports::of(service, locks).holder();
        view.has_service = holder.is_some_and(|holder| holder.node != own);
        let is_alone = |DataCopy { state, link, .. }| {
            state == CopyState::Current && link != CopyLink::Connected
        };
        view.runs_alone = view.has_service && reports.values().any(|report| is_alone(report.copy));
        view
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// n1 holds its copy lock, which n2 confirms, and is waiting to take away (DR-05, DR-07).
    #[test]
    fn a_node_sees_the_lock_and_the_report_of_its_partner() {
        let [n1, n2] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let listed = |node, terms: Result<_, _>, token| ListedLock {
            node,
            terms: terms.unwrap(),
            token,
            hindrance: None,
        };
        let copy = DataCopy { state: CopyState::Current, ..DataCopy::unknown(n2) };
        let report = Report { confirms: Some(7), has_mark: true, ..Report::new(copy) };
        let lock_terms = |service, owner| LockName::of_copy(service, owner).map(LockTerms::new);
        let locks = [
            listed(n1, lock_terms("db", n1), Some(7)),
            listed(n2, lock_terms("db", n1), None),
            listed(n2, lock_terms("db", n2), Some(8)),
            listed(n2, lock_terms("other", n2), Some(9)),
            listed(n2, report.terms("db"), None),
        ];

        let expected = PartnerView {
            token: Some(8),
            confirms: Some(7),
            wanted_token: Some(7),
            has_mark: Some(true),
            ..PartnerView::default()
        };
        assert_eq!(PartnerView::all(&locks, n1), [("db".to_owned(), expected)].into());
    }
}
