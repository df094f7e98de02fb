//! A simulated PostgreSQL with a synchronous standby on a second host, and a client that writes to
//! it.
//!
//! It behaves as `docs/spec/postgresql.md` says. Unlike the real one, it also knows which copy
//! lacks which commit. So it can check that no acknowledged commit is ever lost (INV-COPY).
//!
//! | module | contents |
//! |---|---|
//! | `wal` | the write-ahead log, with its timelines |
//! | `instance` | the data, the record and the server of one machine |
//! | `streaming` | the connections between the two servers |
//! | `commits` | the client, and the check of its commits |
//! | `faults` | what can go wrong with a server |
//! | `driver` | the I/O of the *keeper*, `cman-services`: its tasks, and the readings after them |
//! | `operations` | the steps of those tasks |

mod commits;
mod driver;
mod faults;
mod instance;
mod operations;
mod streaming;
mod wal;

use cman_service::{
    check_result::{CheckFailure, CheckResult, FailureKind},
    postgresql::RecordState,
};
use cman_types::Instant;
use core::time::Duration;

use super::Chance;
use crate::{clock::Real, fencing::Machines, world::World};
pub(super) use driver::Driver;
pub(crate) use faults::DatabaseFault;
use instance::{Instance, Phase};
use wal::{Position, Timelines};

/// A command of the operator that the keeper of a host has yet to receive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Order {
    /// Use this copy for the service's generation with this number.
    Choose(u64),
    /// Try a repair again.
    Retry,
}

/// PostgreSQL on all machines.
#[derive(Debug)]
pub(crate) struct Database {
    /// The hosts that have a copy, in the order of the service's nodes.
    hosts: [usize; 2],
    /// Each host has an instance, but only those of `hosts` run.
    instances: Vec<Instance>,
    timelines: Timelines,
    /// The end of the last commit that was acknowledged. `None` until the service is added.
    promised: Option<Position>,
    /// Whether a fault interrupts the replication, without affecting the cluster's network.
    pub(crate) is_cut: bool,
    pub(crate) is_client_idle: bool,
    /// How much larger than usual the client's next commit is.
    bulk_bytes: u64,
    /// The host that has acknowledged the latest commit.
    last_writer: Option<usize>,
    order: Option<(usize, Order)>,
    /// How many rewinds and new copies the keepers have begun.
    pub(crate) renewals: u32,
    advanced_at: Real,
}

impl Database {
    /// Each machine has an ordinary database of its own. The first two are to become a pair.
    pub(crate) fn new(world: &World) -> Self {
        let mut timelines = Timelines::default();
        Self {
            hosts: [0, 1],
            instances: world.hosts.iter().map(|_| Instance::new(&mut timelines)).collect(),
            timelines,
            promised: None,
            is_cut: false,
            is_client_idle: false,
            bulk_bytes: 0,
            last_writer: None,
            order: None,
            renewals: 0,
            advanced_at: world.now,
        }
    }

    pub(crate) const fn hosts(&self) -> [usize; 2] {
        self.hosts
    }

    const fn partner(&self, host: usize) -> usize {
        let [first, second] = self.hosts;
        if host == first { second } else { first }
    }

    /// A new machine takes the place of a dead one, if that had a copy.
    pub(crate) fn replace_host(&mut self, dead: usize, new: usize) {
        self.hosts = self.hosts.map(|host| if host == dead { new } else { host });
    }

    /// A machine that is off is installed anew, and gets an empty database.
    pub(crate) fn replace_disk(&mut self, host: usize) {
        self.instances[host] = Instance::new(&mut self.timelines);
    }

    pub(super) fn cut_power(&mut self, host: usize) {
        self.instances[host].cut_power();
    }

    /// Runs both servers and the client.
    pub(super) fn advance(&mut self, world: &mut World, machines: &Machines, chance: &mut Chance) {
        let elapsed = Duration::from_nanos(world.now - self.advanced_at);
        self.advanced_at = world.now;

        let has_path = self.has_path(world, machines);
        for host in self.hosts {
            self.stream_to(host, elapsed, world, has_path);
        }
        for host in self.hosts {
            if !machines.runs(world, host) {
                continue;
            }
            let now = world.hosts[host].clock.local(world.now);
            if self.instances[host].advance(now, elapsed, &mut self.timelines, chance) {
                self.check_promotion(world, host);
            }
            self.serve_client(world, host);
        }
        self.check_copies(world);
    }

    /// The result of the package's health check on a host.
    pub(super) fn check_health(&self, host: usize, now: Instant) -> CheckResult {
        let instance = &self.instances[host];
        let kind = match &instance.server {
            None => FailureKind::NodeFault,
            Some(_) if instance.is_hanging(now) => FailureKind::TimedOut,
            Some(server) if server.is_standby || server.phase != Phase::Ready => FailureKind::Busy,
            // Commits have to wait for a standby that is not there.
            Some(server) if server.replicates_in.is_some() && server.downstream.is_none() => {
                FailureKind::Busy
            }
            Some(_) => return Ok(()),
        };
        Err(CheckFailure::new(kind, format!("{kind:?}")))
    }

    pub(crate) fn is_primary(&self, host: usize) -> bool {
        self.instances[host].server.as_ref().is_some_and(|server| !server.is_standby)
    }

    /// The state of a host's record, unless that is of another generation.
    pub(crate) fn record_state(&self, host: usize, generation: u64) -> Option<RecordState> {
        self.instances[host].state_in(generation)
    }

    /// Whether the copy of a host could serve without its partner, at worst after an operator has
    /// accepted a loss.
    pub(crate) fn has_intact_copy(&self, host: usize) -> bool {
        let Instance { data, record, .. } = &self.instances[host];
        record.is_some_and(|record| record.state != RecordState::Copying)
            && data.is_some_and(|data| !data.is_damaged && data.end.offset >= data.consistent_at)
    }

    /// Whether one server is a primary whose commits wait for the other, which streams from it.
    pub(crate) fn is_synchronous(&self) -> bool {
        self.hosts.into_iter().any(|host| {
            let [own, other] =
                [host, self.partner(host)].map(|host| self.instances[host].server.as_ref());
            own.is_some_and(|server| !server.is_standby && server.makes_commits_wait)
                && other.is_some_and(|server| server.upstream.is_some())
        })
    }

    pub(crate) fn are_copies_equal(&self) -> bool {
        let [first, second] = self.hosts.map(|host| self.instances[host].data.map(|data| data.end));
        first.is_some() && first == second
    }

    /// Whether the copy of a host cannot follow only because its partner has recycled its WAL.
    pub(crate) fn has_fallen_behind(&self, host: usize) -> bool {
        let [own, other] = [host, self.partner(host)].map(|host| self.instances[host].data);
        own.zip(other).is_some_and(|(own, other)| {
            self.timelines.contains(other.end, own.end) && own.end.offset < other.oldest
        })
    }

    /// The host that has acknowledged the latest commit, if there was one since the last call.
    pub(crate) const fn take_last_writer(&mut self) -> Option<usize> {
        self.last_writer.take()
    }

    /// The operator chooses the copy of a host for a new generation of the service, and gives up
    /// what it lacks. The keeper learns of that once it has the configuration.
    pub(crate) fn choose_copy(&mut self, host: usize, generation: u64) {
        self.forget_other_commits(host);
        self.order = Some((host, Order::Choose(generation)));
    }

    /// The operator tells the keeper of a host to try its repair again.
    pub(crate) const fn ask_for_retry(&mut self, host: usize) {
        self.order = Some((host, Order::Retry));
    }

    /// The two instances, for the report of a failure.
    pub(crate) fn describe(&self) -> String {
        format!("{:?}", self.hosts.map(|host| &self.instances[host]))
    }
}
