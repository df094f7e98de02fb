//! How the two nodes of a DRBD service communicate through the cluster's lock table.
//!
//! Each node holds a *copy lock* while its copy is up to date. The partner *confirms* the fencing
//! token of that grant after it has seen the copies in sync. A node that wants to write without its
//! partner first takes the partner's copy lock away, which makes the confirmation void.
//!
//! The *keeper*, the program that runs the services of a node, also publishes a [`Report`] about
//! its copy, in a request that never wins a lock. All these locks have internal names, so users
//! neither see nor request them.

use crate::{inquiry, reports::Reports};
use cman_ipc::{
    copies::{CopyLink, CopyState, DataCopy},
    locks::ListedLock,
};
use cman_types::{
    NodeId,
    lock::{BadLockName, LockKind, LockTerms},
    lock_message::{LockMessage, rank},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const LOCK_PREFIX: &str = "drbd/lock/";

/// One of the two copy locks of a service, as one node sees them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum CopyLock {
    /// The lock that this node holds while its copy is up to date.
    Own,
    /// The lock that it takes for a moment before it writes without its partner.
    Partner,
}

/// The request for the copy lock of the node `owner`.
pub(super) fn lock_terms(service: &str, owner: NodeId) -> Result<LockTerms, BadLockName> {
    let name = inquiry::name(&format!("{LOCK_PREFIX}{service}/{owner}"))?;
    // The kind of a lock decides how long the next holder waits for a former one that was lost. No
    // work runs under this lock, so it has the kind with the shortest wait, `Address`. In
    // particular, frozen writes do not have to wait until a dead standby has been fenced.
    Ok(LockTerms { kind: LockKind::Address, rank: rank::DRBD, ..LockTerms::new(name) })
}

/// What a keeper publishes about its copy. It travels as JSON in the note of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) copy: DataCopy,
    /// The fencing token of the partner's copy lock that this node confirms (DR-05).
    pub(super) confirms: Option<u64>,
    /// Whether DRBD has stored on this node that the peer is outdated, so that this node wrote
    /// last. This is called the *mark*. Release 0.5.0 does not report it.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub(super) has_mark: bool,
}

impl Report {
    pub(super) fn terms(&self, service: &str) -> Result<LockTerms, BadLockName> {
        let json = serde_json::to_string(self).unwrap_or_default();
        LockMessage::DrbdReport { service, json: &json }.encode()
    }

    /// The reports about a service. A node has two for a moment when it replaces its report, and
    /// the newer one is listed last.
    pub(super) fn all(service: &str, locks: &[ListedLock]) -> BTreeMap<NodeId, Self> {
        let mut reports = BTreeMap::new();
        for lock in locks {
            if let Some(LockMessage::DrbdReport { service: subject, json }) =
                LockMessage::decode(&lock.terms)
                && subject == service
                && let Ok(report) = serde_json::from_str(json)
            {
                reports.insert(lock.node, report);
            }
        }
        reports
    }
}

/// The service and the owner that the name of a copy lock states; `None` for any other lock.
fn service_and_owner(lock: &ListedLock) -> Option<(&str, &str)> {
    let id = lock.terms.name.as_str().strip_prefix(inquiry::PREFIX)?;
    id.strip_prefix(LOCK_PREFIX)?.rsplit_once('/')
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
        let services = locks.iter().filter_map(|lock| match LockMessage::decode(&lock.terms)? {
            LockMessage::DrbdReport { service, .. } => Some(service),
            _ => None,
        });
        services.map(|service| (service.to_owned(), Self::of(service, locks, own))).collect()
    }

    fn of(service: &str, locks: &[ListedLock], own: NodeId) -> Self {
        let mut view = Self::default();
        let mut own_token = None;
        let mut is_own_lock_wanted = false;
        for lock in locks {
            let parts = service_and_owner(lock);
            let Some((_, owner)) = parts.filter(|(name, _)| *name == service) else { continue };
            // `owner` is the node whose copy the lock stands for, and `lock.node` has made the
            // request. They differ if a node wants to take its partner's lock away.
            let is_from_owner = owner == lock.node.to_string();
            let is_from_this_node = lock.node == own;
            if is_from_owner && is_from_this_node {
                own_token = own_token.max(lock.token);
            } else if is_from_owner {
                view.token = view.token.max(lock.token);
            } else if !is_from_this_node && owner == own.to_string() {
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
