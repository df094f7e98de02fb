//! Tracks for how long members have not requested the locks of their services.
//!
//! On each member, a program called the *keeper* requests the lock of every service that may run
//! there. A request is missing for a moment when a service is added or moves, and when the machine
//! starts or shuts down. Only a lasting gap shows that the keeper is not running.

use crate::engine::Snapshot;
use cman_config::Config;
use cman_io::lock::Lock;
use cman_service::{reports, status::Place, times::REQUEST_TIME_MAX};
use cman_types::Instant;
use std::collections::{BTreeMap, BTreeSet};

/// The missing requests. A `Place` is the name of a service and the id of a node.
#[derive(Debug, Default)]
pub(crate) struct MissingRequests(Lock<BTreeMap<Place, Gap>>);

#[derive(Debug)]
struct Gap {
    since: Instant,
    is_overdue: bool,
}

impl MissingRequests {
    /// Notes which requests are missing now.
    pub(crate) fn observe(&self, config: &Config, snapshot: &Snapshot) {
        // Each request carries the keeper's report about the service, so a report shows that the
        // request exists.
        let reports = reports::all(&snapshot.service_holders.listed);
        let present: BTreeSet<_> =
            reports.map(|report| (report.service(), report.node())).collect();

        let members = snapshot.status.view.iter().flat_map(|view| view.nodes());
        let due = members.filter_map(|id| config.node(id)).flat_map(|node| {
            let services = config
                .services
                .iter()
                .filter(|service| service.enabled && service.is_meant_for(node));
            services.map(|service| (service.name.as_str(), node.id))
        });
        let missing = due.filter(|place| !present.contains(place));
        self.update(snapshot.at, missing.map(|(name, node)| (name.to_owned(), node)));
    }

    fn update(&self, now: Instant, missing: impl IntoIterator<Item = Place>) {
        let mut known = self.0.lock();
        let entry = |place| {
            let since = known.get(&place).map_or(now, |gap| gap.since);
            (place, Gap { since, is_overdue: now.since(since) >= REQUEST_TIME_MAX })
        };
        *known = missing.into_iter().map(entry).collect();
    }

    /// The missing requests that may still come.
    pub(crate) fn expected(&self) -> BTreeSet<Place> {
        let known = self.0.lock();
        let recent = known.iter().filter(|(_, gap)| !gap.is_overdue);
        recent.map(|(place, _)| place.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::NodeId;

    #[test]
    fn a_missing_request_is_expected_until_it_is_overdue() {
        let requests = MissingRequests::default();
        // Updates at a time that is given in halves of `REQUEST_TIME_MAX`.
        let is_expected = |half_limits, missing: Option<Place>| {
            requests.update(Instant::ZERO + REQUEST_TIME_MAX / 2 * half_limits, missing);
            !requests.expected().is_empty()
        };
        let web = || Some(("web".to_owned(), NodeId::MIN));

        assert!(is_expected(0, web()));
        assert!(is_expected(1, web()));
        assert!(!is_expected(2, web()));

        // The request arrives. When it is missing again, the time starts anew.
        assert!(!is_expected(3, None));
        assert!(is_expected(4, web()));
    }
}
