//! How the two nodes of a DRBD service communicate through the cluster's lock table.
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
    lock::{BadLockName, LockKind, LockName, LockTerms},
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

/// The payload of a request for a copy lock: which copy the lock stands for.
#[derive(Serialize, Deserialize)]
struct LockedCopy {
    service: String,
    /// The id of the node that has the copy.
    owner: u32,
}

impl Content for LockedCopy {
    const TOPIC: Topic = Topic::CopyLock;
}

/// The request for the copy lock of the node `owner`.
pub(super) fn lock_terms(service: &str, owner: NodeId) -> Result<LockTerms, BadLockName> {
    let name = LockName::internal(&format!("drbd/lock/{service}/{owner}"))?;
    let payload = LockedCopy { service: service.to_owned(), owner: owner.get() }.to_payload();
    // The kind of a lock decides how long the next holder waits for a former one that was lost. No
    // work runs under this lock, so it has the kind with the shortest wait, `Address`. In
    // particular, frozen writes do not have to wait until a dead standby has been fenced.
    Ok(LockTerms { kind: LockKind::Address, payload, ..LockTerms::new(name) })
}

/// What a keeper publishes about its copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Report {
    pub copy: DataCopy,
    /// The fencing token of the partner's copy lock that this node confirms (DR-05).
    pub confirms: Option<u64>,
    /// Whether DRBD has stored on this node that the peer is outdated, so that this node wrote
    /// last. This is called the *mark*.
    pub has_mark: bool,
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
    /// The request that publishes the report.
    pub fn terms(&self, service: &str) -> Result<LockTerms, BadLockName> {
        let name = LockName::internal(&format!("drbd/report/{service}"))?;
        Ok(ReportMessage { service: service.to_owned(), report: *self }.to_message(name))
    }

    /// The reports about a service. A node has two for a moment when it replaces its report, and
    /// the newer one is listed last.
    pub(super) fn all(service: &str, locks: &[ListedLock]) -> BTreeMap<NodeId, Self> {
        let messages = ReportMessage::all(locks).filter(|(_, message)| message.service == service);
        messages.map(|(node, message)| (node, message.report)).collect()
    }
}

/// What the table of locks tells a keeper about the other node of a DRBD service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PartnerView {
    /// The fencing token with which the partner holds its own copy lock.
    pub(super) token: Option<u64>,
    /// The fencing token of this node that the partner confirms.
    pub(super) confirms: Option<u64>,
    /// The fencing token of this node, if the partner is waiting to take that lock away.
    pub(super) wanted_token: Option<u64>,
    /// Whether the partner holds the lock of the service.
    pub(super) has_service: bool,
    /// Whether, in addition, its copy is current and not connected to this one.
    pub(super) runs_alone: bool,
    /// Whether the partner has the mark that it wrote last; `None` if its copy cannot be read.
    pub(super) has_mark: Option<bool>,
}

impl PartnerView {
    /// The view of the node `own` for each service whose keepers report on DRBD.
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
            let copy = LockedCopy::of(&lock.terms).filter(|copy| copy.service == service);
            let Some(LockedCopy { owner, .. }) = copy else { continue };
            // `owner` is the node whose copy the lock stands for, and `lock.node` has made the
            // request. They differ if a node wants to take its partner's lock away.
            let is_from_owner = owner == lock.node.get();
            let is_from_this_node = lock.node == own;
            if is_from_owner && is_from_this_node {
                own_token = own_token.max(lock.token);
            } else if is_from_owner {
                view.token = view.token.max(lock.token);
            } else if !is_from_this_node && owner == own.get() {
                is_own_lock_wanted = true;
            }
        }
        if is_own_lock_wanted {
            view.wanted_token = own_token;
        }

        let mut reports = Report::all(service, locks);
        reports.remove(&own);
        view.confirms = reports.values().find_map(|report| report.confirms);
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
        let report = Report { copy, confirms: Some(7), has_mark: true };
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
