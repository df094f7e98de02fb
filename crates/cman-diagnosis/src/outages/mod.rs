//! Keeps one record for each time in which a service did not work, the same on all nodes.
//! `docs/spec/outages.md` has the rules.
//!
//! No node can be the only author, because the outage may be that node's death. So every node with
//! quorum writes the records that it sees, and the nodes show each other what they have written.
//! The outages of a service are numbered, so two records with the same number are two *versions* of
//! one outage. Of two versions, every node keeps the same one, so all logs become equal.
//!
//! | module | content |
//! |---|---|
//! | `follower` | when an outage of one service begins and ends |
//! | `cause` | why it has begun |

mod cause;
mod follower;
#[cfg(test)]
mod tests;

use crate::{Observations, encode};
use cman_ipc::{
    fencing::Standing,
    outages::{ServiceOutage, Sight},
    services::{InterruptionEvent, ServiceState, ServiceStatus},
};
use core::cmp::Reverse;
use follower::{Follower, Moment, Run};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// This number of records is divided evenly among the services, within the two limits below.
const TOTAL_MAX: usize = 2000;
const PER_SERVICE_MAX: usize = 100;
const PER_SERVICE_MIN: usize = 2;
/// A service may be added again under its name, so the records of the latest removed ones stay.
const REMOVED_SERVICES_MAX: usize = 5;
/// A node sends its records to the others in its *announcement*, one page of about this size at a
/// time.
const PAGE_BYTES: usize = 2000;

/// The records of one service, by their numbers.
type Records = BTreeMap<u64, ServiceOutage>;

/// The outages that one node knows of.
#[derive(Debug)]
pub struct OutageLog {
    records: BTreeMap<String, Records>,
    followers: BTreeMap<String, Follower>,
    /// When this node last saw the services, in nanoseconds since 1970.
    observed_at: u64,
    /// Whether it has observed the services without a gap since then.
    sight: Sight,
    /// Whether it has lost quorum since then, because another node failed.
    was_quorum_lost_by_failure: bool,
    /// Whether the daemon was stopped in an orderly way after it had last seen the services.
    was_shut_down: bool,
    /// The records are announced to the other members in pages. This is the number of the next
    /// page.
    next_page: usize,
}

/// What a node announces to the other members (OU-04).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SharedOutages {
    /// A checksum of all its records.
    pub digest: u32,
    /// Some of them; none while all members have the same digest.
    pub page: Vec<ServiceOutage>,
}

impl SharedOutages {
    /// The bytes in an announcement.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    /// `None` if the bytes are damaged.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

/// What survives a restart (OU-05).
#[derive(Serialize, Deserialize)]
struct Stored {
    records: Vec<ServiceOutage>,
    runs: Vec<(String, Run)>,
}

impl Default for OutageLog {
    fn default() -> Self {
        Self {
            records: BTreeMap::new(),
            followers: BTreeMap::new(),
            observed_at: 0,
            sight: Sight::AfterRestart,
            was_quorum_lost_by_failure: false,
            was_shut_down: false,
            next_page: 0,
        }
    }
}

impl OutageLog {
    /// Continues the log of an earlier daemon, which last saw the services at `observed_at`. `None`
    /// if the bytes are damaged.
    #[must_use]
    pub fn restore(bytes: &[u8], observed_at: u64) -> Option<Self> {
        let Stored { records, runs } = postcard::from_bytes(bytes).ok()?;
        let followers = runs.into_iter().map(|(name, run)| (name, Follower::after(run))).collect();
        let mut log = Self { followers, observed_at, ..Self::default() };
        log.merge(records);
        Some(log)
    }

    /// Tells a restored log that its daemon was stopped in an orderly way, and has not crashed
    /// since. If the services turn out to have stopped too, that was no power cut (OU-05).
    pub const fn note_orderly_shutdown(&mut self) {
        self.was_shut_down = true;
    }

    /// The bytes for [`Self::restore`].
    #[must_use]
    pub fn stored(&self) -> Vec<u8> {
        let runs = self
            .followers
            .iter()
            .filter_map(|(name, follower)| Some((name.clone(), follower.run()?)));
        encode(&Stored { records: self.all().cloned().collect(), runs: runs.collect() })
    }

    /// When this node last saw the services, in nanoseconds since 1970.
    #[must_use]
    pub const fn observed_at(&self) -> u64 {
        self.observed_at
    }

    /// All records, by service, and then oldest first.
    pub fn all(&self) -> impl Iterator<Item = &ServiceOutage> {
        self.records.values().flat_map(Records::values)
    }

    /// Whether [`Self::update`] has to be called again soon, even if nothing changes.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.followers.values().any(Follower::is_pending)
    }

    /// Adds the records of another node. The next [`Self::update`] needs observations that are
    /// newer than these records. With older ones, the service could still seem to be running, and
    /// an outage that has just begun would be closed.
    pub fn merge(&mut self, records: impl IntoIterator<Item = ServiceOutage>) {
        for record in records {
            insert(self.records.entry(record.service.clone()).or_default(), record);
        }
    }

    /// Notes that an alert has reported this outage.
    pub fn mark_reported(&mut self, service: &str, number: u64) {
        if let Some(record) = self.records.get_mut(service).and_then(|all| all.get_mut(&number)) {
            record.is_reported = true;
            self.next_page = 0;
        }
    }

    /// Compares the services with what this node saw last. Returns an event for each one that it
    /// has seen stop working. `is_syncing` tells whether the locks of new members may be missing.
    pub fn update(
        &mut self,
        seen: &Observations<'_>,
        services: &[ServiceStatus],
        is_syncing: bool,
    ) -> Vec<InterruptionEvent> {
        if !seen.status.quorate {
            // `min` keeps the worse evidence: a daemon that has had no quorum since its start stays
            // at `AfterRestart`.
            self.sight = self.sight.min(Sight::AfterQuorumLoss);

            // Right after a restart, a lost node proves no failure, because a node that has stopped
            // cleanly may be stored as lost.
            self.was_quorum_lost_by_failure |= self.sight == Sight::AfterQuorumLoss
                && seen.status.fencing.with(Standing::Lost).next().is_some();
        }
        if !seen.status.quorate || is_syncing {
            return Vec::new();
        }

        let configured = &seen.config.services;
        let is_configured = |name: &str| configured.iter().any(|service| service.name == name);
        let removed = self.removed_services(services, is_configured);

        let moment = Moment {
            seen,
            sight: self.sight,
            observed_at: self.observed_at,
            was_shut_down: self.was_shut_down,
            was_quorum_lost_by_failure: core::mem::take(&mut self.was_quorum_lost_by_failure),
        };
        let service_count = (configured.len() + removed.len()).max(1);
        let records_max = (TOTAL_MAX / service_count).clamp(PER_SERVICE_MIN, PER_SERVICE_MAX);

        let mut events = Vec::new();
        for service in
            services.iter().filter(|service| is_configured(&service.name)).chain(&removed)
        {
            let records = self.records.entry(service.name.clone()).or_default();
            let latest = records.values().next_back().cloned();
            let follower = self.followers.entry(service.name.clone()).or_default();
            events.extend(follower.update(&moment, service, records));
            // The first page has the latest records, so a change is announced at once.
            if records.values().next_back() != latest.as_ref() {
                self.next_page = 0;
            }
            while records.len() > records_max {
                records.pop_first();
            }
        }

        self.observed_at = seen.wall_ns(seen.at);
        self.sight = Sight::Direct;
        events
    }

    /// Forgets the services that are no longer configured, except for those that were removed most
    /// recently. Returns these with the state "stopped", so that their removal is recorded.
    fn removed_services(
        &mut self,
        listed: &[ServiceStatus],
        is_configured: impl Fn(&str) -> bool,
    ) -> Vec<ServiceStatus> {
        // A removed service without records must not count towards the limit. The other nodes may
        // not know of it, and would then keep different services than this node.
        let has_run = |name: &str| self.followers.get(name).and_then(Follower::run).is_some();
        self.records.retain(|name, records| !records.is_empty() || has_run(name));
        self.followers.retain(|name, _| is_configured(name) || self.records.contains_key(name));

        let mut removed: Vec<_> =
            self.records.keys().filter(|name| !is_configured(name)).cloned().collect();
        // The latest removal comes first. A service that has just been removed has no open record
        // yet.
        removed.sort_by_key(|name| {
            let open = self.records[name].values().next_back().filter(|last| last.until.is_none());
            Reverse(open.map_or(u64::MAX, |open| open.since))
        });
        for name in removed.split_off(REMOVED_SERVICES_MAX.min(removed.len())) {
            self.records.remove(&name);
            self.followers.remove(&name);
        }

        let stopped = |name: String| ServiceStatus {
            node: listed
                .iter()
                .find(|service| service.name == name)
                .and_then(|service| service.node),
            reason: "it was removed".to_owned(),
            ..ServiceStatus::new(&name, ServiceState::Stopped)
        };
        removed.into_iter().map(stopped).collect()
    }

    /// What this node announces next. While another member has other records, each call gives
    /// another page, beginning with the latest records.
    pub fn share(&mut self, seen: &Observations<'_>) -> SharedOutages {
        let mut records: Vec<_> = self.all().collect();
        let digest = crc32fast::hash(&encode(&records));
        let others = seen.announced.iter().filter(|(node, _)| **node != seen.status.me.node);
        if others.filter_map(|(_, announced)| announced.outage_digest).all(|other| other == digest)
        {
            self.next_page = 0;
            return SharedOutages { digest, page: Vec::new() };
        }

        // Open records come first, and then those that have ended last.
        records.sort_by_key(|record| Reverse(record.until.unwrap_or(u64::MAX)));
        let mut pages = BTreeMap::<usize, Vec<_>>::new();
        let mut bytes = 0;
        for record in records {
            pages.entry(bytes / PAGE_BYTES).or_default().push(record.clone());
            bytes += encode(record).len();
        }
        let page = pages.remove(&(self.next_page % pages.len().max(1))).unwrap_or_default();
        self.next_page += 1;
        SharedOutages { digest, page }
    }
}

/// Adds a record, unless there is a better version of it (OU-03).
fn insert(records: &mut Records, mut record: ServiceOutage) {
    if let Some(mut known) = records.remove(&record.number) {
        let is_reported = known.is_reported || record.is_reported;
        known.is_reported = is_reported;
        record.is_reported = is_reported;

        // A closed version is better than an open one, and an observed one is better than an
        // inferred one. By kind, a failure beats a stop, which beats a planned interruption. Each
        // version spans from the last sign of health that its author knows to the next one. So it
        // contains the real outage, and the shortest is the most accurate. The last two criteria
        // only break ties, so that all nodes choose alike.
        let quality = |version: &ServiceOutage| {
            let ServiceOutage { until, sight, kind, since, .. } = *version;
            (until.is_some(), sight, kind, Reverse(version.length()), since, version.clone())
        };
        record = core::cmp::max_by_key(known, record, quality);
    }
    records.insert(record.number, record);
}
