//! Tells a keeper that does not run from one that is between two requests.
//!
//! A member has no request for a moment when a service is added or moves, and when its machine
//! starts or shuts down. Only a lasting gap is a problem.

use crate::engine::Snapshot;
use cman_config::Config;
use cman_io::lock::Lock;
use cman_service::{reports, status::Place, times::REQUEST_TIME_MAX};
use cman_types::Instant;
use std::collections::{BTreeMap, BTreeSet};

/// Since when each request is missing, and whether it is overdue.
#[derive(Debug, Default)]
pub(crate) struct MissingRequests(Lock<BTreeMap<Place, (Instant, bool)>>);

impl MissingRequests {
    /// Notes which requests are missing now.
    pub(crate) fn observe(&self, config: &Config, snapshot: &Snapshot) {
        let reports = reports::all(&snapshot.service_holders.listed);
        let present: BTreeSet<_> =
            reports.map(|report| (report.service(), report.node())).collect();
        let members = snapshot.status.view.iter().flat_map(|view| view.nodes());
        let due = members.filter_map(|id| config.node(id)).flat_map(|node| {
            let services = config.services.iter().filter(|it| it.enabled && it.is_meant_for(node));
            services.map(|service| (service.name.as_str(), node.id))
        });
        let missing = due.filter(|place| !present.contains(place));
        self.update(snapshot.at, missing.map(|(name, node)| (name.to_owned(), node)));
    }

    fn update(&self, now: Instant, missing: impl IntoIterator<Item = Place>) {
        let mut known = self.0.lock();
        let entry = |place| {
            let since = known.get(&place).map_or(now, |(since, _)| *since);
            (place, (since, now.since(since) >= REQUEST_TIME_MAX))
        };
        *known = missing.into_iter().map(entry).collect();
    }

    /// The missing requests that may still come.
    pub(crate) fn expected(&self) -> BTreeSet<Place> {
        let known = self.0.lock();
        let recent = known.iter().filter(|(_, (_, is_overdue))| !is_overdue);
        recent.map(|(place, _)| place.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::NodeId;

    #[test]
    fn a_request_is_expected_for_a_while_after_each_end() {
        let requests = MissingRequests::default();
        let is_expected = |halves, is_missing: bool| {
            let missing = is_missing.then(|| ("web".to_owned(), NodeId::MIN));
            requests.update(Instant::ZERO + REQUEST_TIME_MAX / 2 * halves, missing);
            !requests.expected().is_empty()
        };
        assert!(is_expected(0, true) && is_expected(1, true) && !is_expected(2, true));
        assert!(!is_expected(3, false) && is_expected(4, true));
    }
}
